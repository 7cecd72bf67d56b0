package txn

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Clock steps affect neither the transaction timeout nor the retention of a transactional ID.
func TestTransactionsAndAWrongClock(t *testing.T) {
	guarded := func(o *Options) {
		o.Clock = clock.NewGuard(o.Clock, clock.GuardOptions{Jump: time.Minute})
		o.IDRetention = 24 * time.Hour
	}
	for _, by := range []time.Duration{720 * time.Hour, -720 * time.Hour} {
		t.Run(by.String(), func(t *testing.T) {
			withHarness(t, guarded, func(w *harness) {
				set := func(by time.Duration) { w.Clock.Set(w.Clock.Now().Add(by)) }
				wantErr(t, w.add("x", w.mustInit("x"), tp(0)).Get(), nil)
				set(by)
				w.Advance(timeout / 2)
				w.wantState("x", Ongoing)
				w.Advance(timeout)
				w.wantState("x", CompleteAbort)
				wantErr(t, w.add("y", w.mustInit("y"), tp(0)).Get(), nil)
				set(-by)
				w.Advance(timeout / 2)
				w.wantState("y", Ongoing)
				w.Advance(timeout)
				w.wantState("y", CompleteAbort)
				w.Advance(23 * time.Hour)
				w.wantState("x", CompleteAbort)
				w.wantState("y", CompleteAbort)
				w.Advance(2 * time.Hour)
				if _, err := w.C.Describe("x"); err == nil {
					t.Error("the transactional ID did not expire")
				}
			})
		})
	}
}
