package dispatch

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestIdleGroupCountersAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Options{Clock: bubble{clock.Real(), time.Now()}})
		defer d.Close()
		wantAfter := func(wait time.Duration, want int) {
			t.Helper()
			<-time.After(wait)
			if len(d.Metrics().Groups) != want {
				t.Fatalf("%d groups are counted, want %d", len(d.Metrics().Groups), want)
			}
		}
		for i := range evictAbove {
			d.countsOf(fmt.Sprint(i))
		}
		wantAfter(time.Hour, evictAbove)
		d.find("0")
		d.countsOf("new")
		wantAfter(evictAfter-1, 2)
	})
}

// bubble is a clock whose elapsed time follows the fake time of synctest.
type bubble struct {
	clock.Clock
	began time.Time
}

func (b bubble) Elapsed() time.Duration { return time.Since(b.began) }
