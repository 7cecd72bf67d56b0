package dispatch_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

func exactly(records int) dispatch.Limits {
	return dispatch.Limits{Records: records, IsExact: true, MaxBytes: 1 << 20}
}

// joined returns members whose sessions are open at the first node, which has claimed both partitions.
func (w *harness) joined(n int) (all []*member) {
	for i := range n {
		m := w.member(fmt.Sprint("member ", i), w.nodes[0])
		m.want(m.do(request{limits: exactly(1)}), "")
		all = append(all, m)
	}
	return all
}

// want checks a response against offset ranges of partition 0 and their delivery counts, such as
// "0-4:1 7-7:2".
func (m *member) want(r result, want string) {
	m.w.t.Helper()
	got := ""
	for all := r.deliveries; len(all) > 0; {
		n := 1
		for n < len(all) && all[n] == (delivery{all[0].part, all[0].offset + batch.Offset(n), all[0].count}) {
			n++
		}
		got, all = got+fmt.Sprintf(" %d-%d:%d", all[0].offset, all[n-1].offset, all[0].count), all[n:]
	}
	if err := errors.Join(r.err, r.errs[0], r.ackErrs[0]); err != nil || got != " "+want && got != want {
		m.w.t.Fatalf("%s got %q, %v; want %q", m.id, got, err, want)
	}
}

func (m *member) fetch(records int, want string) {
	m.w.t.Helper()
	m.want(m.do(request{limits: exactly(records)}), want)
}

func ackRequest(t ledger.AckType, first, last batch.Offset) request {
	return request{acks: [2][]ledger.Ack{{{First: first, Last: last, Types: []ledger.AckType{t}}}}}
}

func (m *member) ack(t ledger.AckType, first, last batch.Offset) {
	m.w.t.Helper()
	m.want(m.do(ackRequest(t, first, last)), "")
}

// park starts a fetch that waits. The results are filled in with the response and its time when it
// arrives.
func (m *member) park(l dispatch.Limits) (r *result, at *time.Time) {
	r, at = new(result), new(time.Time)
	m.begin(request{limits: l, parks: true}, func(got result) { *r, *at = got, time.Now() })
	return r, at
}

func TestRetryBackoffDoesNotBlockOtherRecords(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 1000, Factor: 10, MaxMs: 60_000}
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		for i, wait := range []time.Duration{time.Second, 10 * time.Second, time.Minute, time.Minute} {
			m.ack(ledger.Release, 0, 0)
			released, next := time.Now(), batch.Offset(i+1)
			w.parts[0].produce(1)
			m.fetch(5, fmt.Sprintf("%d-%d:1", next, next))
			m.ack(ledger.Accept, next, next)
			r, at := m.park(exactly(5))
			w.advance(wait + time.Second)
			m.want(*r, fmt.Sprint("0-0:", i+2))
			if at.Sub(released) != wait+time.Millisecond {
				t.Errorf("delivery %d arrived after %v, want %v", i+2, at.Sub(released), wait)
			}
		}
		m.ack(ledger.Release, 0, 0)
		if got := w.state(w.parts[0]); got.Start() != 5 {
			t.Errorf("at the limit the state is %+v", got)
		}
	})
}

func TestLockExpiresUnlessRenewed(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(2)
		w.parts[0].produce(2)
		m[0].fetch(1, "0-0:1")
		sent := time.Now()
		w.advance(5 * time.Second)
		m[0].fetch(1, "1-1:1") // Renewing this record does not keep the older one.
		w.advance(15 * time.Second)
		m[0].ack(ledger.Renew, 1, 1)
		for i, after := range []time.Duration{30 * time.Second, 50 * time.Second} {
			r, at := m[1].park(exactly(5))
			w.advance(20 * time.Second)
			m[1].want(*r, fmt.Sprintf("%d-%d:2", i, i))
			if at.Sub(sent) != after {
				t.Errorf("record %d was redelivered after %v, want %v", i, at.Sub(sent), after)
			}
		}
		if err := m[0].do(ackRequest(ledger.Accept, 1, 1)).ackErrs[0]; !errors.Is(err, ledger.ErrNotHeld) {
			t.Errorf("a late acknowledgement returned %v", err)
		}
	})
}

func TestALeaderThatWasReplacedRenewsNothing(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		w.lead(w.parts[0], w.nodes[1])
		other := w.member("other", w.nodes[1])
		other.do(request{limits: exactly(1)})
		other.fetch(1, "0-0:2")
		if err := m.do(ackRequest(ledger.Renew, 0, 0)).ackErrs[0]; !errors.Is(err, dispatch.ErrFenced) {
			t.Errorf("the renewal returned %v", err)
		}
	})
}

func TestASlowMemberHasOnlyItsShare(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(3)
		w.parts[0].produce(500)
		m[0].want(m[0].do(request{limits: dispatch.Limits{Records: 1, MaxBytes: 1 << 20}}), "0-32:1")
		m[0].fetch(500, "")
		m[1].fetch(500, "33-65:1")
		for first := batch.Offset(66); first < 400; first += 33 {
			m[2].fetch(500, fmt.Sprintf("%d-%d:1", first, first+32))
			m[2].ack(ledger.Accept, first, first+32)
		}
	})
}

// The records of an ended session are redelivered at once, except the record that may have crashed
// the member.
func TestSessionEndRedeliversRecords(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	for name, leave := range map[string]func(m *member){
		"its connection breaks": (*member).disconnect,
		"it closes":             func(m *member) { m.want(m.do(request{closes: true}), "") },
		"it opens a session elsewhere": func(m *member) {
			again := m.w.member(m.id, m.n)
			again.do(request{limits: exactly(1)})
			again.ack(ledger.Accept, 1, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHarness(t, s, func(w *harness) {
				m := w.joined(2)
				w.parts[0].produce(3)
				m[0].fetch(3, "0-2:1")
				leave(m[0])
				w.flush()
				m[1].fetch(3, map[string]string{
					"its connection breaks": "1-2:2", "it closes": "0-2:2", "it opens a session elsewhere": "2-2:2",
				}[name])
			})
		})
	}
}

// A server shutdown closes the connection during the record's final attempt, which must not count
// as a failure.
func TestShutdownIsNotAFailedAttempt(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 1
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		w.nodes[0].d.Drain()
		m.disconnect()
		w.flush()
		w.nodes[0].crash()
		w.joined(1)[0].fetch(1, "0-0:1")
	})
}

// A reconnect makes the broker claim the partitions again, as after a crash. The record gains no
// extra attempt.
func TestReconnectAddsNoAttempt(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		m.ack(ledger.Release, 0, 0)
		m.disconnect()
		w.flush()
		m.want(m.do(request{limits: exactly(1), parks: true}), "0-0:2")
		w.advance(s.Lock)
		m.fetch(1, "")
	})
}

// The first record crashes every worker that processes it. The records that the worker has
// prefetched must not be dead-lettered with it.
func TestOnlyPoisonRecordIsDeadLettered(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.DeliveryLimit = true, 2
	withHarness(t, s, func(w *harness) {
		w.nodes[0].isSingle = true // A single node does not delay the final attempt.
		w.nodes[0].crash()
		m := w.joined(1)[0]
		w.parts[0].produce(4)
		fetch := func(want int) []delivery {
			t.Helper()
			w.advance(time.Millisecond)
			got := m.do(request{limits: exactly(10), parks: true}).deliveries
			if len(got) != want {
				t.Fatalf("the member gets %v, want %d records", got, want)
			}
			return got
		}
		fetch(4)
		m.disconnect()
		poison := fetch(1)[0]
		fetch(3)
		m.disconnect()
		for range 3 {
			if got := fetch(1)[0]; got.count != 2 || got == poison {
				t.Errorf("after poison record %v, got %v", poison, got)
			}
		}
		if l := w.letters; len(l) != 1 || poison != (delivery{l[0].Partition, l[0].Offset, l[0].Count}) ||
			l[0].Message != deadletter.Exhausted {
			t.Errorf("the poison record is %v, but the dead letters are %+v", poison, l)
		}
	})
}

func TestLateClaimPreservesLocks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.member("early", w.nodes[0])
		m.begin(request{limits: exactly(1)}, func(result) {})
		w.timeOut(0)
		late := w.network[0]
		w.network = nil
		w.advance(time.Second)
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		w.network = append(w.network, late)
		w.advance(10 * time.Second)
		w.joined(1)[0].fetch(1, "")
		m.ack(ledger.Accept, 0, 0)
	})
}

// A claim is still looking up the initial offset when its member leaves and another member acquires
// a record.
func TestSlowClaimPreservesLocks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		found := make(chan struct{})
		w.parts[0].onFirst = func() { <-found }
		early := w.member("early", w.nodes[0])
		early.begin(request{limits: exactly(1)}, func(result) {})
		early.disconnect()
		w.parts[0].onFirst = nil
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		close(found)
		w.advance(time.Second)
		m.ack(ledger.Accept, 0, 0)
	})
}

// With a fixed first partition, a poison record in the second partition would always arrive as a
// prefetch.
func TestSessionsBeginWithAnyPartition(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.joined(1)
		w.parts[0].produce(64)
		w.parts[1].produce(64)
		var first [2]int
		for i := range 64 {
			m := w.member(fmt.Sprint("new ", i), w.nodes[0])
			first[m.do(request{limits: exactly(1), parks: true}).deliveries[0].part]++
			m.disconnect()
		}
		if first[0] == 0 || first[1] == 0 {
			t.Errorf("sessions by first partition: %v, want some for both", first)
		}
	})
}

// A member with few free locks receives part of a large batch only after a short delay.
func TestALargeBatchIsNotReadAgainAtOnce(t *testing.T) {
	s := defaults()
	s.LocksMax = 100
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		for range 2 {
			p.add(p.build(90, 1000, batch.BuilderOptions{}.NoProducer()))
		}
		fetch := request{limits: dispatch.Limits{Records: 50, MaxBytes: 1 << 20}}
		m.want(m.do(fetch), "0-89:1")
		m.want(m.do(fetch), "")
		w.advance(20 * time.Millisecond)
		m.want(m.do(fetch), "90-99:1")
	})
}

func TestDeadLetterIsRetriedAfterMemberLeaves(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		w.rejectLetters = func(batch.Batch) error { return errNotLeader }
		m.ack(ledger.Reject, 0, 0)
		m.disconnect()
		w.advance(5 * time.Second)
		w.rejectLetters = nil
		w.advance(10 * time.Second)
		if len(w.letters) != 1 {
			t.Errorf("the letters are %+v", w.letters)
		}
	})
}

func TestUnstoredAcquisitionIsRolledBack(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(4)
		m.fetch(2, "0-1:1")
		w.log.Reject(errors.New("the disk is full"))
		a := ackRequest(ledger.Accept, 0, 0)
		a.limits = exactly(2)
		if r := m.do(a); !errors.Is(r.ackErrs[0], dispatch.ErrNotStored) || len(r.deliveries) > 0 {
			t.Errorf("on a full disk the response is %+v", r)
		}
		w.log.Heal()
		m.ack(ledger.Accept, 0, 1)
		m.fetch(2, "2-3:1")
	})
}

func TestDeadLettersWaitForTheirTopic(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(4)
		w.rejectLetters = func(batch.Batch) error { return errors.New("there is no such topic") }
		m.fetch(4, "0-3:1")
		m.ack(ledger.Reject, 0, 3)
		w.advance(time.Minute)
		m.disconnect()
		w.nodes[0].crash()
		if got := w.state(w.parts[0]).Stats(0); got != (share.Stats{Dead: 4}) {
			t.Fatalf("without the topic the state is %+v", got)
		}
		w.parts[0].compact(3)
		w.rejectLetters = func(letters batch.Batch) (err error) {
			_ = dispatch.EachRecord(letters, func(_ batch.Offset, r batch.Record) {
				if string(r.Value) == valueOf(1) {
					err = dispatch.ErrLetterRejected
				}
			})
			return err
		}
		w.joined(1)
		var values []string
		for _, l := range w.letters {
			if values = append(values, l.value); (l.value == "") != (l.Omitted != "") {
				t.Errorf("unexpected dead letter %+v", l)
			}
		}
		if !slices.Equal(values, []string{"job 0", "", "job 2", ""}) || w.state(w.parts[0]).Start() != 4 {
			t.Errorf("the letters have %q, and the state is %+v", values, w.state(w.parts[0]))
		}
	})
}

func TestRecordsThatHaveLeftTheLogAreArchived(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		for range 4 {
			p.produce(3)
		}
		m.fetch(9, "0-8:1")
		m.ack(ledger.Release, 1, 8)
		p.start = 2
		p.compact(3, 4, 5, 7, 9, 10, 11)
		m.fetch(20, "2-2:2 6-6:2 8-8:2")
		m.ack(ledger.Accept, 0, 0)
		if got := w.state(p); got.Next != 12 || got.Stats(0) != (share.Stats{Acquired: 3}) {
			t.Errorf("the state is %+v", got)
		}
		if got := w.nodes[0].d.Metrics().Groups[groupID]; got.Archived != 5 || got.Acquired != 3 || got.Redelivered != 3 {
			t.Errorf("the metrics are %+v", got)
		}
	})
}

// A crash truncates the log, and new records reuse the offsets before any member fetches again.
func TestOffsetsReusedAfterTruncationAreNew(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(5)
		p.produce(5)
		m.fetch(10, "0-9:1")
		m.ack(ledger.Accept, 0, 3)
		m.ack(ledger.Reject, 6, 6)
		p.truncate(5)
		w.nodes[0].crash()
		p.produce(7)
		m.disconnect()
		m.want(m.do(request{limits: exactly(20), parks: true}), "4-4:2 5-11:1")
		m.ack(ledger.Reject, 6, 6)
		if len(w.letters) != 2 {
			t.Errorf("two records were rejected at the same offset, but the dead letters are %+v", w.letters)
		}
	})
}

// On a replica that copied a compacted log, an epoch ends at its last remaining record. The gap
// after that record must not count as truncation.
func TestCompactionGapIsNotTruncation(t *testing.T) {
	t.Run("before a record", func(t *testing.T) { claimOverGap(t, true) })
	t.Run("at the end", func(t *testing.T) { claimOverGap(t, false) })
}

func claimOverGap(t *testing.T, hasRecordAfter bool) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(2)
		p.produce(2)
		m.fetch(4, "0-3:1")
		m.ack(ledger.Accept, 0, 3)
		p.compact(2, 3)
		w.nodes[0].crash()
		p.epochEnds[1] = 2
		if hasRecordAfter {
			p.produce(1)
		}
		w.onExchange = func(_ *node, q *share.Exchange) func(share.ExchangeResponse) {
			return func(a share.ExchangeResponse) {
				if slices.ContainsFunc(a.Claims, func(g share.Grant) bool { return g.Lost > 0 }) {
					t.Errorf("claims %+v returned %+v", q.Claims, a.Claims)
				}
			}
		}
		m.disconnect()
		if !hasRecordAfter {
			m.fetch(9, "")
			w.advance(time.Second)
			p.produce(1)
		}
		m.want(m.do(request{limits: exactly(9), parks: true}), "4-4:1")
	})
}

// A claim that has to be retried delays no other partition, and is eventually granted.
func TestAClaimThatWaitsHoldsUpNoOtherPartition(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		later := share.Exchange{Claims: []share.Claim{{Partition: w.parts[1].key, LeaderEpoch: 1, Number: 30}}}
		w.coordinator.ExchangeShares(groupID, &later, func(share.ExchangeResponse, error) {})
		w.waitIdle()
		m := w.joined(1)[0]
		w.advance(time.Second)
		w.parts[0].produce(10)
		began := time.Now()
		for offset := range batch.Offset(10) {
			m.fetch(1, fmt.Sprintf("%d-%d:1", offset, offset))
			m.ack(ledger.Accept, offset, offset)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("ten jobs have taken %v", took)
		}
		w.parts[1].produce(1)
		m.fetch(1, "")
		w.advance(10 * time.Second)
		m.fetch(1, "0-0:1")
	})
}

// A session outlives its member's removal from the group, so its queue has to detect the offset
// reset.
func TestAResetReachesAQueueThatHasNothingToStore(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(2)
		m.fetch(2, "0-1:1")
		m.ack(ledger.Accept, 0, 1)
		w.heartbeat(share.LeaveEpoch)
		w.coordinator.ResetSharesAs("", groupID,
			[]groups.ShareStart{{Partition: w.parts[0].key, Offset: 1, LeaderEpoch: 1}},
			func(err error) { must(0, err) })
		w.advance(time.Minute)
		r, _ := m.park(exactly(5))
		w.flush()
		m.want(*r, "1-1:1")
	})
}

func TestOneRecordOfALargeBatchComesWithoutTheOthers(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.add(p.build(100, 1000, batch.BuilderOptions{}.NoProducer()))
		m.fetch(1, "0-0:1")
		r := m.do(request{limits: exactly(2)})
		m.want(r, "1-2:1")
		if r.bytes > 2200 {
			t.Errorf("the response with two records has %d bytes", r.bytes)
		}
	})
}

func TestAFetchWaitsForItsMinimumAndKeepsToItsMaximum(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		large := func() { p.add(p.build(1, 1000, batch.BuilderOptions{}.NoProducer())) }
		large()
		m.want(m.do(request{limits: dispatch.Limits{Records: 9, MaxBytes: 1}}), "0-0:1")
		r, at := m.park(dispatch.Limits{Records: 9, MinBytes: 2500, MaxBytes: 2500})
		for range 3 {
			w.flush()
			if !at.IsZero() {
				t.Fatalf("the fetch returned early with %+v", *r)
			}
			large()
		}
		w.flush()
		m.want(*r, "1-2:1")
	})
}

// A prefetch must return soon, because the client cannot send acknowledgements while it is
// outstanding.
func TestPrefetchHasShortTimeout(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		wantTimeout := func(want time.Duration) {
			t.Helper()
			call := must(m.n.d.Begin(&dispatch.Request{
				Group: groupID, Member: m.id, Epoch: m.epoch, Connection: m.connection, IsFetch: true,
			}))
			if got := call.Poll(exactly(1)).Timeout; got != want {
				t.Errorf("the fetch may wait for %v, want %v", got, want)
			}
			m.epoch++
			must(call.Finish(t.Context()))
		}
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		wantTimeout(time.Millisecond)
		w.advance(100 * time.Millisecond)
		wantTimeout(50 * time.Millisecond)
		w.advance(10 * time.Second)
		wantTimeout(500 * time.Millisecond)
		m.ack(ledger.Accept, 0, 0)
		wantTimeout(0)
	})
}

func TestSessions(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		all := w.joined(sessionsMax)
		m, late := all[0], w.member("late", w.nodes[0])
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		wantErr := func(m *member, epoch int32, a request, want error) {
			t.Helper()
			m.epoch = epoch
			if !errors.Is(m.do(a).err, want) {
				t.Errorf("%s in epoch %d with %+v does not get %v", m.id, epoch, a, want)
			}
		}
		accept := ackRequest(ledger.Accept, 0, 0)
		wantErr(late, 0, request{limits: exactly(1)}, dispatch.ErrSessionLimit)
		wantErr(late, 1, accept, dispatch.ErrNoSession)
		wantErr(m, 1, accept, dispatch.ErrSessionEpoch)
		wantErr(m, 0, accept, dispatch.ErrSessionEpoch)
		wantErr(m, 0, request{acks: accept.acks, limits: exactly(1)}, dispatch.ErrInvalidRequest)
		m.fetch(1, "") // The member reopens its session on the same connection and keeps its record.
		m.ack(ledger.Accept, 0, 0)
		for _, m := range all {
			m.disconnect()
		}
		w.flush()
		if got := w.nodes[0].d.Metrics(); got.Sessions != 0 || got.Groups[groupID].Accepted != 1 {
			t.Errorf("without connections the metrics are %+v", got)
		}
		late.fetch(1, "")
	})
}
