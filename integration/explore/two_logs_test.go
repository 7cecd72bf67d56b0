package explore

import "testing"

// TestCutsBetweenTheTwoLogs cuts the power at each sync of a checkpoint, after a chance to deliver
// what is not committed. A commit makes both logs of a partition durable in one record, a checkpoint
// one after the other: there a delivery could outlive its staged record, and few random
// histories get there.
func TestCutsBetweenTheTwoLogs(t *testing.T) {
	const syncsMax, batches = 200, 20
	for nth := 1; nth <= syncsMax; nth++ {
		w, cut := newWorld(1), false
		w.quiet = true
		err := w.run(func() {
			w.begin()
			w.producers = make([]*producer, 5)
			w.refill()
			for i := range 2 * batches {
				if i == batches {
					w.idle()
				}
				w.produce()
			}
			w.deliver()
			w.arm(nth, 0, otherPath)
			cut = w.call("checkpoint", w.m.CheckpointAll)
			w.rest()
			w.finish()
		})
		switch {
		case err != nil:
			t.Fatalf("power cut at sync %d: %v", nth, err)
		case !cut && nth <= 2*partitionCount:
			t.Fatalf("the checkpoint has %d syncs, fewer than there are logs", nth-1)
		case !cut:
			return
		}
	}
	t.Fatalf("the checkpoint has more than %d syncs", syncsMax)
}
