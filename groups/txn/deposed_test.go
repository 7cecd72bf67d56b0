package txn

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// The successor of a paused coordinator may have opened a transaction, raised an epoch or added an ID.
func TestDeposedCoordinatorFailsNoProducer(t *testing.T) {
	withHarness(t, func(o *Options) { o.Clustered = true }, func(w *harness) {
		log := &replaceableLog{Log: w.log}
		w.C.Lead(0, log)
		w.WaitIdle()
		p := w.mustInit("a")
		later := Producer{ID: p.ID, Epoch: p.Epoch + 1}
		for _, c := range []struct {
			request func() error
			want    error
		}{
			{func() error { return w.end("a", p, true, true).Get().Err }, ErrInvalidState},
			{func() error { return w.end("b", p, true, true).Get().Err }, ErrInvalidProducerIDMapping},
			{func() error { return w.add("a", later, tp(0)).Get() }, ErrProducerFenced},
			{func() error { return w.init("a", later).Get().Err }, ErrProducerFenced},
		} {
			log.isReplaced.Store(false)
			wantErr(w.T, c.request(), c.want)
			log.isReplaced.Store(true)
			wantErr(w.T, c.request(), coordinator.ErrNotCoordinator)
		}
	})
}
