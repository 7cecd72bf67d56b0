package dispatch_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// wantLogged compares the offsets and reasons of the log lines that contain a text.
func (w *harness) wantLogged(text string, want ...string) {
	w.t.Helper()
	var got []string
	for _, line := range w.logs.FilterMessageSnippet(text).All() {
		if f := line.ContextMap(); f["group"] == groupID && f["topic"] == topicName {
			got = append(got, fmt.Sprint(f["offsets"], " ", f["reason"]))
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the log has %q about %q, want %q", got, text, want)
	}
}

func TestDroppedJobsAreCountedAndLogged(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(7)
		m.fetch(7, "0-6:1")
		for _, offset := range []batch.Offset{0, 1, 2, 4} {
			m.ack(ledger.Reject, offset, offset)
		}
		m.ack(ledger.Release, 5, 6)
		p.compact(5)
		m.fetch(7, "6-6:2")
		m.ack(ledger.Release, 6, 6)
		w.wantLogged("dropped", "0 rejected")
		w.advance(time.Second)
		w.wantLogged("dropped", "0 rejected", "1-2,4 rejected", "6 delivery_limit", "5 compaction")
		counted, stored := w.nodes[0].d.Metrics().Groups[groupID], w.progress(p).Totals
		if counted.Dropped != [share.DropReasons]int64{4, 1, 0, 1} || stored.Dropped != 6 || stored.LastDrop.Offset != 6 {
			t.Errorf("the metrics are %+v, and the totals %+v", counted, stored)
		}
	})
}

func TestAVisitDoesTheWorkThatNeedsNoMember(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.Backoff = true, ledger.Backoff{FirstMs: 3_600_000, Factor: 1}
	withHarness(t, s, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(10)
		p.produce(10)
		m.fetch(4, "0-3:1")
		w.rejectLetters = func(batch.Batch) error { return errNotLeader }
		m.ack(ledger.Reject, 0, 0)
		m.ack(ledger.Release, 1, 2)
		w.nodes[0].crash()
		w.rejectLetters, p.start = nil, 10
		must(0, w.nodes[0].d.Visit(groupID, p.key))
		w.advance(time.Second)
		got := w.progress(p)
		if len(w.letters) != 1 || got.State.Start() != 10 || got.Totals.Dropped != 9 || got.Totals.DeadLettered != 1 {
			t.Errorf("the partition is at %+v, and the dead letters are %+v", got, w.letters)
		}
		w.wantLogged("dropped", "1-9 retention")
	})
}

func TestALateAcceptIsCountedAndLogged(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters, s.DeliveryLimit = true, 2
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		for range 2 { // The first acceptance fails. The second is below the start offset and returns no error.
			m.await(1)
			w.advance(s.Lock)
			m.do(ackRequest(ledger.Accept, 0, 0))
		}
		w.wantLogged("accepted after", "0 <nil>", "0 <nil>")
		if got := w.nodes[0].d.Metrics().Groups[groupID]; got.Late != 2 || got.Accepted != 0 || got.DeadLettered != 1 {
			t.Errorf("the metrics are %+v", got)
		}
	})
}

func TestAReachedLimitIsReported(t *testing.T) {
	s := defaults()
	s.WaitingMax, s.Backoff = 50, ledger.Backoff{FirstMs: 1000, Factor: 1}
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(200)
		m.fetch(100, "0-99:1")
		m.ack(ledger.Release, 0, 99)
		m.fetch(100, "100-149:1")
		m.fetch(100, "")
		w.wantLogged("no new jobs", "<nil> <nil>")
		if got := w.nodes[0].d.Metrics().Groups[groupID].Full; got != 1 {
			t.Errorf("%d partitions are full", got)
		}
	})
}

func TestJobsThatARestartRepeatsAreLogged(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.produce(4)
		m.fetch(4, "0-3:1")
		m.ack(ledger.Accept, 0, 1)
		w.wantLogged("jobs run again")
		w.nodes[0].crash()
		must(0, w.nodes[0].d.Visit(groupID, p.key))
		w.advance(time.Second)
		w.wantLogged("jobs run again", "2-3 <nil>")
	})
}
