package index

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

func TestAPauseOfCompactionsEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactions()
		ix, began := &Pebble{database: &database{compactions: c}}, time.Now()
		goesOnAfter := func(want time.Duration) {
			t.Helper()
			c.CumulativeStats(pebble.CompactionGrantHandleStats{})
			if got := time.Since(began); got < want || got > want+pausePoll {
				t.Errorf("the compaction goes on after %v, want %v", got, want)
			}
		}
		goesOnAfter(0)
		time.AfterFunc(time.Second, ix.PauseCompactions())
		time.AfterFunc(2*time.Second, ix.PauseCompactions())
		goesOnAfter(2 * time.Second)
		ix.PauseCompactions()
		goesOnAfter(pausesEnd)
	})
}
