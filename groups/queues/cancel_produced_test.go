package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestAFailedCancellationIsExpectedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, by, ended := &canceller{}, clock.NewManual(time.Unix(1, 0)), make(chan int, 3)
		fail := func(ids int) {
			c.expectRetry(by, cancellingBatch{
				ids: make([]string, ids), swept: func() { ended <- ids },
			})
		}
		fail(awaitedIDsMax)
		fail(1)
		by.Advance(retryAwaitedFor - time.Second)
		synctest.Wait()
		if len(ended) != 1 || <-ended != 1 {
			t.Fatal("only the batch above the limit should have ended")
		}
		by.Advance(time.Second)
		synctest.Wait()
		if len(ended) != 1 || c.awaitedIDs.Load() != 0 {
			t.Errorf("%d IDs are still expected", c.awaitedIDs.Load())
		}
	})
}
