package dispatch_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

func TestSessionBelongsToItsPrincipal(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		owner := w.joined(1)[0]
		w.parts[0].produce(2)
		owner.fetch(2, "0-1:1")
		other := w.member(owner.id, w.nodes[0])
		other.principal = "User:other"
		for _, epoch := range []int32{dispatch.OpenEpoch, owner.epoch, owner.epoch + 1, dispatch.CloseEpoch} {
			other.epoch = epoch
			if r := other.do(request{limits: exactly(1)}); !errors.Is(r.err, dispatch.ErrNoSession) {
				t.Errorf("epoch %d: got %+v", epoch, r)
			}
		}
		owner.ack(ledger.Accept, 0, 1)
	})
}

func TestRevocationReachesOpenSession(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, errDenied := w.joined(1)[0], errors.New("denied")
		var isRevoked atomic.Bool
		m.authorize = func(p share.Partition) error {
			if p.Index == 0 && isRevoked.Load() {
				return errDenied
			}
			return nil
		}
		w.parts[0].produce(2)
		m.fetch(2, "0-1:1")
		parked, _ := m.park(exactly(10))
		isRevoked.Store(true)
		w.parts[0].produce(2)
		w.flush()
		if !errors.Is(parked.errs[0], errDenied) || len(parked.deliveries) > 0 {
			t.Errorf("the parked fetch got %+v", *parked)
		}

		w.parts[1].produce(2)
		both := ackRequest(ledger.Accept, 0, 1)
		both.limits = exactly(10)
		if r := m.do(both); !errors.Is(r.errs[0], errDenied) || !errors.Is(r.ackErrs[0], errDenied) ||
			!slices.Equal(r.deliveries, []delivery{{1, 0, 1}, {1, 1, 1}}) {
			t.Errorf("want only the records of the allowed partition, got %+v", r)
		}
		if r := m.do(ackRequest(ledger.Accept, 0, 1)); !errors.Is(r.ackErrs[0], errDenied) {
			t.Errorf("the acknowledgement got %+v", r)
		}

		isRevoked.Store(false)
		m.fetch(2, "2-3:1")
		m.ack(ledger.Release, 0, 0) // The denied acknowledgements had no effect.
		m.fetch(1, "0-0:2")
	})
}
