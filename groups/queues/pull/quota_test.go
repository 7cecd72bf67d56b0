package pull_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestARevokedLoginEndsAWaitingPoll(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		r, isRevoked := long(1), new(atomic.Bool)
		r.IsRevoked = isRevoked.Load
		revoked := start(n, r)
		advance(time.Second)
		isRevoked.Store(true)
		c.enqueue(0, 1)
		c.await(revoked, 0)
		c.await(start(n, long(1)), 1).Finish(true)
	})
}

// The quota stays exceeded, as beside a busy consumer of the same user.
func TestWaitingPollsTakeTurnsOverTheQuota(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		r, wait := long(1), new(atomic.Int64)
		r.Charge = func(int) time.Duration { return time.Duration(wait.Load()) }
		p := start(n, r)
		advance(time.Second)
		wait.Store(int64(10 * time.Second))
		for i := range 2 {
			c.do(func() { c.jobs[0] = append(c.jobs[0], job{bytes: 100}) })
			advance(9500 * time.Millisecond)
			c.want(1, i, i)
			c.await(p, 1).Finish(true)
			p = start(n, r)
		}
		p.hangUp()
	})
}

func TestNoUserTakesAllPolls(t *testing.T) {
	for _, hasUsers := range []bool{false, true} {
		withCluster(t, func(c *cluster) {
			n := pull.New(pull.Options{
				Backend: c, Clock: clock.Real(), PollsMax: 32, PollsOf: func(string) int64 { return 0 }, HasUsers: hasUsers,
			})
			defer n.Close()
			r := long(1)
			for range 33 {
				start(n, r)
			}
			if got, want := n.PollsByUser()[""], map[bool]int64{false: 32, true: 30}[hasUsers]; got != want {
				t.Errorf("the user has %d polls, want %d", got, want)
			}
			r.Principal = "User:other"
			if p := start(n, r); errors.Is(p.err, pull.ErrBusy) == hasUsers {
				t.Errorf("another user's poll: %v", p.err)
			}
		})
	}
}
