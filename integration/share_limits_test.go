package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestShareLimits(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{
		Args: []string{"--group-share-max-size", "3", "--group-share-max-share-sessions", "2"},
	})
	a, b := twoOwners(t, s.Addr())
	c, d := a.join("c"), a.newMember("d")
	a.expect("a fourth member", codeName(d.beat(d.heartbeat(0)).ErrorCode), "GROUP_MAX_SIZE_REACHED")
	third := c.waitingFetch(5)
	third.MaxWaitMillis = 100 // The refusal comes after the wait.
	a.expect("a third session", c.do(third), "request SHARE_SESSION_LIMIT_REACHED")
	awaitLog(t, s, "--group-share-max-size")
	awaitLog(t, s, "--group-share-max-share-sessions")
	wantUntouched(a, b)
	a.leave()
	a.expect("a member in its place", codeName(d.beat(d.heartbeat(0)).ErrorCode), "ok")
	a.expect("a session in its place", c.acquire(5), "0-4#2")
}

// TestShareLocksAreLimited checks that the lock limit counts only acquired records, so that one
// slow record does not block later ones.
func TestShareLocksAreLimited(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t), "share.partition.max.record.locks", "100")
	q.put(300)
	a := q.join("a")
	q.expect("all locks", a.acquire(500), "0-99#1")
	q.expect("no more", a.do(a.fetch(500)), "ok")
	q.expect("as many as were accepted", a.do(a.fetch(500, ackRange(1, 30, ackAccept))), "100-129#1")
}

func TestShareConfigsAreBounded(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t))
	for _, c := range [][2]string{
		{"share.record.lock.duration.ms", "999"},
		{"share.record.lock.duration.ms", "60001"},
		{"share.delivery.count.limit", "1"},
		{"share.delivery.count.limit", "11"},
		{"share.partition.max.record.locks", "99"},
		{"share.session.timeout.ms", "44999"},
		{"share.heartbeat.interval.ms", "15001"},
		{"share.auto.offset.reset", "none"},
		{"share.auto.offset.reset", "by_duration:-PT1H"},
		{"share.isolation.level", "committed"},
		{"errors.deadletterqueue.topic.name", "__dead"},
		{"errors.deadletterqueue.topic.name", "dead"},
	} {
		q.expect(c[0]+"="+c[1], q.set(kmsg.ConfigResourceTypeGroupConfig, q.name, c[:]...), "INVALID_CONFIG")
	}
	q.configure("share.heartbeat.interval.ms", "7000", "share.record.lock.duration.ms", "20000")
	a := q.join("a")
	q.expect("the interval", fmt.Sprint(a.beat(a.heartbeat(a.epoch)).HeartbeatIntervalMillis), "7000")
	out := rawRequest[*kmsg.ShareFetchResponse](t, a.conn, a.fetch(1))
	q.expect("the lock", fmt.Sprint(out.AcquisitionLockTimeoutMillis), "20000")
}

// renew renews the locks of an offset range with ShareAcknowledge, or with ShareFetch if byFetch is
// set.
func (m *rawMember) renew(byFetch bool, first, last int64) string {
	m.t.Helper()
	r, f := m.acknowledge(ackRange(first, last, ackRenew)), m.fetch(0, ackRange(first, last, ackRenew))
	r.IsRenewAck, f.IsRenewAck, f.MaxBytes = true, true, 0
	if byFetch {
		return m.do(f)
	}
	return m.do(r)
}

// TestShareLocksExpire checks that locks expire unless they are renewed. A renewal also keeps the records of
// the same fetch, but not those that were fetched more than a second earlier.
func TestShareLocksExpire(t *testing.T) {
	harness.Parallel(t)
	harness.Stretched(t, renewSomeLocks)
}

func renewSomeLocks(t *testing.T, stretch time.Duration) (tooLate error) {
	lock := 4 * stretch * time.Second
	s := harness.Start(t, harness.Options{Args: []string{"--group-share-min-record-lock-duration", "1s"}})
	q := newRawQueue(t, s.Addr(), "share.record.lock.duration.ms", fmt.Sprint(lock.Milliseconds()))
	q.put(2)
	a, b := q.join("a"), q.join("b")
	// The locks that must still hold were acquired or renewed in this round or the previous one.
	round, before := time.Now(), time.Now()
	expect := func(what, got, want string) {
		t.Helper()
		if took := time.Since(before); got != want && took >= lock {
			tooLate = fmt.Errorf("%s: %s, after two rounds of %v", what, got, took)
		} else if tooLate == nil {
			q.expect(what, got, want)
		}
	}
	q.expect("a takes", a.acquire(2), "0-1#1")
	idle := b.waitingFetch(6)
	idle.MaxWaitMillis = 1200
	expect("b waits while the locks hold", b.do(idle), "ok")
	q.put(6)
	expect("a takes more", a.acquire(6), "2-7#1")
	got := "ok"
	for deadline := time.Now().Add(testenv.Patience); got == "ok" && time.Now().Before(deadline); {
		round, before = time.Now(), round
		expect("renewing", a.renew(false, 2, 3)+a.renew(true, 4, 5), "okok")
		r := b.waitingFetch(6)
		r.MaxWaitMillis = 200
		got = b.do(r)
	}
	expect("b gets", got, "0-1#2")
	expect("accepting too late", a.ack(ackRange(0, 1, ackAccept)), notOwned)
	expect("renewing too late", a.renew(false, 0, 1), notOwned)
	expect("accepting in time", a.ack(ackRange(2, 7, ackAccept))+b.ack(ackRange(0, 1, ackAccept)), "okok")
	return tooLate
}

func TestShareRenewalIsSwitchedOff(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t), "share.renew.acknowledge.enable", "false")
	a.expect("ShareAcknowledge", a.renew(false, 0, 4), notOwned)
	a.expect("ShareFetch", a.renew(true, 0, 4), notOwned)
	wantUntouched(a, b)
}

// fetchOffsets sends r and returns the summary of the response and the offsets in its batches. It
// verifies the checksums, and that each record has its original offset.
func (m *rawMember) fetchOffsets(r *kmsg.ShareFetchRequest) (words string, offsets []int64) {
	m.t.Helper()
	out := rawRequest[*kmsg.ShareFetchResponse](m.t, m.conn, r)
	if words = m.summarize(out); len(out.Topics) == 0 {
		return words, nil
	}
	batches, err := harness.SplitBatches(out.Topics[0].Partitions[0].Records)
	if err != nil {
		m.t.Fatal(err)
	}
	for _, b := range batches {
		records, err := harness.Records(b)
		if err != nil {
			m.t.Fatal(err)
		}
		for _, r := range records {
			offset := b.FirstOffset + int64(r.OffsetDelta)
			if offsets = append(offsets, offset); !strings.HasPrefix(string(r.Value), fmt.Sprint(offset, ":")) {
				m.t.Fatalf("at offset %d is %.20q", offset, r.Value)
			}
		}
	}
	return words, offsets
}

func TestShareLargeBatchesAreCutDown(t *testing.T) {
	harness.Parallel(t)
	for _, codec := range codecs {
		t.Run(codec.name, func(t *testing.T) {
			q := newRawQueue(t, sharedAddr(t))
			for range 2 {
				b := q.batchOf(200, 500)
				b.Codec = codec.code
				q.append(b)
			}
			a := q.join("a")
			q.expect("the first", fmt.Sprint(a.fetchOffsets(a.waitingFetch(2))), "0-1#1[0 1]")
			q.expect("in the middle", fmt.Sprint(a.fetchOffsets(a.waitingFetch(3))), "2-4#1[2 3 4]")
			q.expect("most of it", a.acquire(193), "5-197#1")
			q.expect("releasing", a.ack(ackRange(1, 1, ackRelease), ackRange(77, 77, ackRelease)), "ok")
			q.expect("here and there", fmt.Sprint(a.fetchOffsets(a.waitingFetch(5))),
				"1-1#2 77-77#2 198-200#1[1 77 198 199 200]")
			r := a.waitingFetch(1)
			r.Version = 1
			q.expect("the rest of a batch", a.do(r), "201-399#1")
		})
	}
}

func TestShareFetchBytes(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t))
	for range 8 {
		q.append(q.batchOf(1, 1000))
	}
	size, a := int32(len(encode(t, harness.PlainBatch(0, harness.Record("0:"+strings.Repeat("x", 1000)))))), q.join("a")
	for _, c := range []struct {
		maxBytes int32
		want     string
	}{{1, "0-0#1[0]"}, {0, "1-1#1[1]"}, {-1, "2-2#1[2]"}, {2*size + size/2, "3-4#1[3 4]"}, {2 * size, "5-6#1[5 6]"}} {
		r := a.waitingFetch(100)
		r.MaxBytes = c.maxBytes
		q.expect(fmt.Sprint("at most ", c.maxBytes), fmt.Sprint(a.fetchOffsets(r)), c.want)
	}
	q.expect("accept all, so that the next fetch may wait long", a.ack(ackRange(0, 6, ackAccept)), "ok")
	r, began := a.waitingFetch(100), time.Now()
	r.MinBytes, r.MaxWaitMillis = 2*size, 200
	q.expect("too little", a.do(r), "7-7#1")
	if time.Since(began) < 200*time.Millisecond {
		t.Errorf("a fetch below MinBytes returned after only %v", time.Since(began))
	}
	q.expect("accepting it", a.ack(ackRange(7, 7, ackAccept)), "ok")
	r, began = a.waitingFetch(100), time.Now()
	r.MinBytes = 2*size + size/2
	a.send(r)
	for range 3 {
		q.append(q.batchOf(1, 1000))
	}
	q.expect("enough", a.receive(), "8-10#1")
	if time.Since(began) >= testenv.Patience {
		t.Error("a fetch that reached MinBytes returned only at its timeout")
	}
}
