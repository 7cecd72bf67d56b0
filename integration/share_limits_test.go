package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

func TestShareLimits(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{
		Args: []string{"--group-share-max-size", "3", "--group-share-max-share-sessions", "2"},
	})
	a, b := twoHolders(t, s.Addr())
	c, d := a.join("c"), a.stranger("d")
	a.is("a fourth member", codeWord(d.beat(d.heartbeat(0)).ErrorCode), "GROUP_MAX_SIZE_REACHED")
	a.is("a third session", c.take(5), "request SHARE_SESSION_LIMIT_REACHED")
	awaitLog(t, s, "--group-share-max-size")
	awaitLog(t, s, "--group-share-max-share-sessions")
	wantUntouched(a, b)
	a.leave()
	a.is("a member in its place", codeWord(d.beat(d.heartbeat(0)).ErrorCode), "ok")
	a.is("a session in its place", c.take(5), "0-4#2")
}

// TestShareLocksAreLimited by what is held: one slow record does not stop those behind it.
func TestShareLocksAreLimited(t *testing.T) {
	t.Parallel()
	q := newRawQueue(t, sharedAddr(t), "share.partition.max.record.locks", "100")
	q.put(300)
	a := q.join("a")
	q.is("all locks", a.take(500), "0-99#1")
	q.is("no more", a.do(a.fetch(500)), "ok")
	q.is("as many as were accepted", a.do(a.fetch(500, ofOffsets(1, 30, saysAccept))), "100-129#1")
}

func TestShareConfigsAreBounded(t *testing.T) {
	t.Parallel()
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
		q.is(c[0]+"="+c[1], q.set(kmsg.ConfigResourceTypeGroupConfig, q.name, c[:]...), "INVALID_CONFIG")
	}
	q.configure("share.heartbeat.interval.ms", "7000", "share.record.lock.duration.ms", "20000")
	a := q.join("a")
	q.is("the interval", fmt.Sprint(a.beat(a.heartbeat(a.epoch)).HeartbeatIntervalMillis), "7000")
	out := rawAnswer[*kmsg.ShareFetchResponse](t, a.conn, a.fetch(1))
	q.is("the lock", fmt.Sprint(out.AcquisitionLockTimeoutMillis), "20000")
}

// renew does so by a ShareAcknowledge, or by a ShareFetch.
func (m *rawSharer) renew(byFetch bool, first, last int64) string {
	m.t.Helper()
	r, f := m.acknowledge(ofOffsets(first, last, saysRenew)), m.fetch(0, ofOffsets(first, last, saysRenew))
	if r.IsRenewAck, f.IsRenewAck, f.MaxBytes = true, true, 0; byFetch {
		return m.do(f)
	}
	return m.do(r)
}

// TestShareLocksRunOut but for those that are renewed.
func TestShareLocksRunOut(t *testing.T) {
	t.Parallel()
	stretched(t, renewSomeLocks)
}

func renewSomeLocks(t *testing.T, stretch time.Duration) (tooLate error) {
	lock := 2 * stretch * time.Second
	s := harness.Start(t, harness.Options{Args: []string{"--group-share-min-record-lock-duration", "1s"}})
	q := newRawQueue(t, s.Addr(), "share.record.lock.duration.ms", fmt.Sprint(lock.Milliseconds()))
	q.put(6)
	a, b := q.join("a"), q.join("b")
	// The locks that are to hold were given or renewed in this round, or in the one before.
	round, before := time.Now(), time.Now()
	is := func(what, got, want string) {
		t.Helper()
		if took := time.Since(before); got != want && took >= lock {
			tooLate = fmt.Errorf("%s: %s, after two rounds of %v", what, got, took)
		} else if tooLate == nil {
			q.is(what, got, want)
		}
	}
	q.is("a takes", a.take(6), "0-5#1")
	got := "ok"
	for deadline := time.Now().Add(testMax); got == "ok" && time.Now().Before(deadline); {
		round, before = time.Now(), round
		is("renewing", a.renew(false, 0, 1)+a.renew(true, 2, 3), "okok")
		r := b.waiting(6)
		r.MaxWaitMillis = 200
		got = b.do(r)
	}
	is("b gets", got, "4-5#2")
	is("accepting too late", a.says(ofOffsets(4, 5, saysAccept)), notHeld)
	is("renewing too late", a.renew(false, 4, 5), notHeld)
	is("accepting in time", a.says(ofOffsets(0, 3, saysAccept))+b.says(ofOffsets(4, 5, saysAccept)), "okok")
	return tooLate
}

func TestShareRenewalIsSwitchedOff(t *testing.T) {
	t.Parallel()
	a, b := twoHolders(t, sharedAddr(t), "share.renew.acknowledge.enable", "false")
	a.is("ShareAcknowledge", a.renew(false, 0, 4), notHeld)
	a.is("ShareFetch", a.renew(true, 0, 4), notHeld)
	wantUntouched(a, b)
}

// sent returns an answer in words, and the offsets in its batches. It checks their checksums, and
// that each record is at its own offset.
func (m *rawSharer) sent(r *kmsg.ShareFetchRequest) (words string, offsets []int64) {
	m.t.Helper()
	out := rawAnswer[*kmsg.ShareFetchResponse](m.t, m.conn, r)
	if words = m.heard(out); len(out.Topics) == 0 {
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
	t.Parallel()
	for _, codec := range codecs {
		t.Run(codec.name, func(t *testing.T) {
			q := newRawQueue(t, sharedAddr(t))
			for range 2 {
				b := q.batchOf(200, 500)
				b.Codec = codec.code
				q.append(b)
			}
			a := q.join("a")
			q.is("the first", fmt.Sprint(a.sent(a.waiting(2))), "0-1#1[0 1]")
			q.is("in the middle", fmt.Sprint(a.sent(a.waiting(3))), "2-4#1[2 3 4]")
			q.is("most of it", a.take(193), "5-197#1")
			q.is("releasing", a.says(ofOffsets(1, 1, saysRelease), ofOffsets(77, 77, saysRelease)), "ok")
			q.is("here and there", fmt.Sprint(a.sent(a.waiting(5))), "1-1#2 77-77#2 198-200#1[1 77 198 199 200]")
			r := a.waiting(1)
			r.Version = 1
			q.is("the rest of a batch", a.do(r), "201-399#1")
		})
	}
}

func TestShareFetchBytes(t *testing.T) {
	t.Parallel()
	q := newRawQueue(t, sharedAddr(t))
	for range 8 {
		q.append(q.batchOf(1, 1000))
	}
	size, a := int32(len(encode(t, harness.PlainBatch(0, harness.Record("0:"+strings.Repeat("x", 1000)))))), q.join("a")
	for _, c := range []struct {
		maxBytes int32
		want     string
	}{{1, "0-0#1[0]"}, {0, "1-1#1[1]"}, {-1, "2-2#1[2]"}, {2*size + size/2, "3-4#1[3 4]"}, {2 * size, "5-6#1[5 6]"}} {
		r := a.waiting(100)
		r.MaxBytes = c.maxBytes
		q.is(fmt.Sprint("at most ", c.maxBytes), fmt.Sprint(a.sent(r)), c.want)
	}
	q.is("only who holds nothing is parked for long", a.says(ofOffsets(0, 6, saysAccept)), "ok")
	r, began := a.waiting(100), time.Now()
	r.MinBytes, r.MaxWaitMillis = 2*size, 200
	if q.is("too little", a.do(r), "7-7#1"); time.Since(began) < 200*time.Millisecond {
		t.Errorf("too little has come after %v already", time.Since(began))
	}
	q.is("accepting it", a.says(ofOffsets(7, 7, saysAccept)), "ok")
	r, began = a.waiting(100), time.Now()
	r.MinBytes = 2*size + size/2
	a.send(r)
	for range 3 {
		q.append(q.batchOf(1, 1000))
	}
	if q.is("enough", a.receive(), "8-10#1"); time.Since(began) >= 10*time.Second {
		t.Error("enough has come only at the end of the wait")
	}
}
