package api_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSessionLimitIsReturnedAfterTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		r := populated(t, kmsg.ShareFetch.Int16(), 1, b.topic("t", 2)).(*kmsg.ShareFetchRequest)
		r.MaxWaitMillis = 2000
		refusedAfter := func(want time.Duration) {
			began := time.Now()
			code := firstError(b.do(r))
			if took := time.Since(began); code != kerr.ShareSessionLimitReached.Code || took != want {
				t.Errorf("error %d after %v, want the session limit after %v", code, took, want)
			}
		}
		refusedAfter(2 * time.Second)
		close(b.drain) // A draining server responds immediately.
		refusedAfter(0)
	})
}
