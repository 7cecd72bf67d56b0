package txn

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

func TestTransactionalIDsCountTowardTheirUser(t *testing.T) {
	withHarness(t, func(o *Options) { o.Memory.LimitUsers(func(string) int64 { return 5000 }) }, func(w *harness) {
		initAs := func(principal string, id int) error {
			return coordinatortest.Send(t, w.C.Init, InitRequest{
				TransactionalID: fmt.Sprint(principal, id), Timeout: time.Minute, Expected: NoProducer, Principal: principal,
			}).Get().Err
		}
		made := 0
		for made < 100 && initAs("User:a", made) == nil {
			made++
		}
		w.Restart()
		if err := initAs("User:a", made); made == 0 || !errors.Is(err, coordinator.ErrLimit) {
			t.Errorf("after %d IDs: %v", made, err)
		}
		if err := errors.Join(initAs("User:a", 0), initAs("User:b", 0)); err != nil {
			t.Error(err)
		}
	})
}
