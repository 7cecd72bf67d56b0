package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// At the memory limit, new transactional IDs are rejected, also after a restart. Existing producers
// keep working.
func TestFullServer(t *testing.T) {
	const limit = 100_000
	withHarness(t, func(o *Options) {
		o.Memory, o.IDRetention = memory.NewAccount(limit, nil), time.Hour
	}, func(w *harness) {
		old := w.mustInit("old")
		made := 0
		for made < limit {
			if err := w.init(fmt.Sprint("greedy-", made), NoProducer).Get().Err; err != nil {
				wantErr(t, err, coordinator.ErrLimit)
				break
			}
			made++
			w.checkMemory()
		}
		if used := w.o.Memory.Metrics().Used.Total(); used > limit || made < 100 {
			t.Errorf("%d IDs use %d bytes, with a limit of %d", made, used, limit)
		}
		transact := func() {
			t.Helper()
			wantErr(t, w.add("old", old, tp(0), tp(1)).Get(), nil)
			ended := w.end("old", old, true, true).Get()
			wantErr(t, ended.Err, nil)
			old = ended.Producer
			w.WaitIdle()
		}
		transact()

		w.o.Memory = memory.NewAccount(limit/2, nil)
		w.Restart()
		w.checkMemory()
		if all, _, err := w.C.List(ListFilter{}); err != nil || len(all) != made+1 {
			t.Errorf("%d ids after a start with a lower limit, there were %d: %v", len(all), made+1, err)
		}
		transact()
		wantErr(t, w.init("new", NoProducer).Get().Err, coordinator.ErrLimit)

		w.Advance(w.o.IDRetention) // the IDs expire
		w.Advance(CheckDefault)
		w.mustInit("new")
		w.checkMemory()
	})
}
