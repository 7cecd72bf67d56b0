package simulation

import "testing"

// TestCutsBetweenTheTwoLogs cuts the power at each sync of a checkpoint, after a chance to deliver
// uncommitted records. A commit makes both logs durable atomically, but a checkpoint syncs them in
// sequence. A delivery could then outlive its staged record, and few random histories reach that
// case.
func TestCutsBetweenTheTwoLogs(t *testing.T) {
	const syncsMax, batches = 200, 20
	for nth := 1; nth <= syncsMax; nth++ {
		tr, cut := newTraffic(1, false), false
		tr.quiet = true
		err := tr.run(func() {
			tr.begin()
			tr.refill()
			for i := range 2 * batches {
				if i == batches {
					tr.idle()
				}
				tr.produce()
			}
			tr.deliver()
			tr.cutAt(nth, otherPath, 0)
			tr.checkpoint()
			cut = tr.totals[powerCuts] > 0
			tr.finish()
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
