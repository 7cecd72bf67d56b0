package dispatch_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

func (w *harness) dropJobs(marksRunning bool, offsets ...batch.Offset) (c ledger.Changed) {
	p := w.parts[0]
	must(0, w.run(func() (err error) {
		c, err = p.leader.d.DropJobs(w.t.Context(), groupID, p.key, offsets, marksRunning)
		return err
	}))
	return c
}

func TestRetryAndDropManyJobs(t *testing.T) {
	withHarness(t, ordered(), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(keyed("abcdab")...)
		m.fetch(9, "0-3:1")
		m.ack(ledger.Release, 0, 1)
		p.deliver(keyed("efg")...)
		var retried ledger.Changed
		must(0, w.run(func() (err error) {
			retried, err = p.leader.d.RetryJobs(w.t.Context(), groupID, p.key, []batch.Offset{1, 2, 4, 8})
			return err
		}))
		spared, marked := w.dropJobs(false, 0, 2, 5, 7), w.dropJobs(true, 0, 3)
		if retried != (ledger.Changed{Jobs: 1}) || spared != (ledger.Changed{Jobs: 3}) ||
			marked != (ledger.Changed{Running: 1}) {
			t.Errorf("retried %+v, and dropped %+v and %+v", retried, spared, marked)
		}
		m.ack(ledger.Release, 2, 3)
		m.fetch(9, "1-1:2 4-4:1 6-6:1 8-8:1")
		if got := w.progress(p); got.Totals.Dropped != 4 || got.State.Stats(0).Waiting != 1 {
			t.Errorf("the stored progress is %+v", got)
		}
	})
}

func TestPurgeIsNotLimitedByTheLedger(t *testing.T) {
	s := defaults()
	s.WaitingMax = 50
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(301)
		offsets := make([]batch.Offset, 300)
		for i := range offsets {
			offsets[i] = batch.Offset(i)
		}
		if c := w.dropJobs(true, offsets...); c.Jobs != 300 || w.progress(w.parts[0]).Totals.Dropped != 300 {
			t.Errorf("dropped %+v", c)
		}
		m.fetch(99, "300-300:1")
	})
}
