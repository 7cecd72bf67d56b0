package pull_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestIdlePollsShareOnePeekAndAreServedInOrder(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(1000)
		var polls []*pending
		for range 200 {
			polls = append(polls, start(n, long(5)))
		}
		advance(29 * time.Second)
		c.do(func() {
			if c.takes > partitions || c.peeks > 10*partitions {
				t.Errorf("idle polls have caused %d takes and %d peeks", c.takes, c.peeks)
			}
		})
		c.enqueue(1, 2)
		c.await(polls[0], 1).Finish(true)
		c.await(polls[1], 1).Finish(true)
		c.enqueue(2, 1)
		c.await(polls[2], 1).Finish(true)
		advance(30*time.Second + time.Second/2)
		c.await(polls[3], 0)
	})
}

func TestAPollWithoutAWaitAsksEveryLeader(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		for index := range partitions {
			c.await(start(n, pull.Request{Caller: anyone(), Max: 9}), 0)
			c.enqueue(index, 2)
			c.await(start(n, pull.Request{Caller: anyone(), Max: 9}), 2).Finish(true)
		}
		c.do(func() { c.leaders = [partitions]int32{-1, -1, -1} })
		p := start(n, pull.Request{Caller: anyone(), Max: 1})
		<-p.done
		if !errors.Is(p.err, errNotLeader) {
			t.Errorf("without leaders: %v", p.err)
		}
	})
}

func TestNoLeaderStarves(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		seen := map[int32]bool{}
		for index := range partitions {
			c.enqueue(index, 100)
		}
		for range partitions {
			p := c.await(start(n, long(1)), 1)
			seen[p.Jobs[0].Receipt.Partition.Index] = true
			p.Finish(true)
		}
		if len(seen) != partitions {
			t.Errorf("the jobs came from %v", seen)
		}
	})
}

func TestAJobThatReachesNoWorkerLosesNoAttempt(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		p := start(n, long(1))
		c.enqueue(0, 1)
		synctest.Wait()
		c.want(0, 1, 1)
		p.hangUp() // in the middle of the take
		advance(time.Second)
		c.want(1, 0, 0)
		c.await(start(n, long(1)), 1).Finish(false)
		c.want(1, 0, 0)
	})
}

func TestAPollThatIsDueDuringItsTakeGetsTheJobs(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		const wait = 9 * time.Second // A longer one has no exact end.
		p := start(n, pull.Request{Caller: anyone(), Max: 1, Wait: wait})
		advance(wait - commitTime/2)
		c.enqueue(0, 1)
		c.await(p, 1).Finish(true)
	})
}

func TestARevocationReachesAWaitingPoll(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		var isRevoked atomic.Bool
		r := long(1)
		r.MayRead = func(string) bool { return !isRevoked.Load() }
		revoked, other := start(n, r), start(n, long(1))
		isRevoked.Store(true)
		c.enqueue(0, 1)
		c.await(other, 1).Finish(true)
		_, err := n.Settle("g", &r.Caller, accept(other.Jobs...))
		<-revoked.done
		if !errors.Is(revoked.err, pull.ErrNotAuthorized) || !errors.Is(err, pull.ErrNotAuthorized) {
			t.Errorf("the poll has ended with %v, and the settlement with %v", revoked.err, err)
		}
		c.want(0, 1, 1)
	})
}

func TestSettlementsShareRequestsAndOutlastAnElection(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		c.enqueue(0, 101)
		p := c.await(start(n, long(101)), 101)
		p.Finish(true)
		complete := func(j pull.Job) {
			if s, err := n.Settle("g", new(anyone()), accept(j)); err != nil || s.Results[0] != dispatch.Applied {
				t.Errorf("got %v, %v", s, err)
			}
		}
		var workers sync.WaitGroup
		for _, j := range p.Jobs[:99] {
			workers.Go(func() { complete(j) })
		}
		workers.Wait()
		if c.settles > 4 {
			t.Errorf("99 completions took %d requests", c.settles)
		}
		c.do(func() { c.losesResponses = 1 })
		complete(p.Jobs[99])
		c.do(func() { c.leaders[0] = -1 })
		if _, err := n.Settle("g", new(anyone()), accept(p.Jobs[100])); !errors.Is(err, pull.ErrUnavailable) {
			t.Errorf("without a leader: %v", err)
		}
		time.AfterFunc(5*time.Second, func() { c.do(func() { c.leaders[0] = 2 }) })
		complete(p.Jobs[100])
		c.want(0, 0, 101)
	})
}

func TestAPollCompletesJobsBeforeItEnds(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		c.enqueue(0, 1)
		first, r := c.await(start(n, long(1)), 1), long(1)
		first.Finish(true)
		r.Settle, r.Charge = accept(first.Jobs...), func(int) time.Duration { return 10 * time.Second }
		second := start(n, r)
		c.enqueue(1, 1)
		advance(r.Charge(0) - time.Millisecond)
		c.want(1, 0, 1)
		c.await(second, 1).Finish(true)
		if !slices.Equal(second.Settled.Results, []dispatch.Settled{dispatch.Applied}) {
			t.Errorf("got %v", second.Settled)
		}
	})
}

func TestCloseEndsPollsAtOnceAndPutsJobsBack(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, stop := c.broker(9)
		p := start(n, long(1))
		c.enqueue(0, 1)
		synctest.Wait()
		began := time.Now()
		stop()
		if time.Since(began) > 2*commitTime {
			t.Errorf("Close took %v", time.Since(began))
		}
		c.await(p, 0)
		c.want(1, 0, 0)
		if late := start(n, long(1)); !errors.Is(late.err, pull.ErrUnavailable) {
			t.Errorf("after Close: %v", late.err)
		}
	})
}

func TestLimits(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(2)
		if _, err := n.Receive(c.t.Context(), "other", new(long(1))); !errors.Is(err, errNoGroup) {
			t.Errorf("an unknown group: %v", err)
		}
		limited := long(1)
		limited.Principal, limited.Worker = "User:limited", 7
		first := start(n, limited)
		if p := start(n, limited); !errors.Is(p.err, pull.ErrUserLimit) {
			t.Errorf("beyond the user's limit: %v", p.err)
		}
		second := start(n, long(1))
		if p := start(n, long(1)); !errors.Is(p.err, pull.ErrBusy) {
			t.Errorf("beyond the broker's limit: %v", p.err)
		}
		second.hangUp()
		advance(2*pull.RefreshEvery + time.Second)
		c.do(func() {
			if !slices.Equal(c.workers, []pull.WorkerID{7}) {
				t.Errorf("the reported workers are %v", c.workers)
			}
		})
		first.hangUp()
	})
}

func TestUnsentJobsAreBounded(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		c.do(func() { c.jobs[0] = []job{{bytes: 32 << 20}, {}} })
		slow := c.await(start(n, long(1)), 1)
		next := start(n, long(1))
		advance(time.Second)
		c.want(1, 1, 1)
		slow.Finish(true)
		c.await(next, 1).Finish(true)
	})
}

// TestHistories runs workers that hang up and lose responses at three brokers, while leaders change. Each job must be
// completed with one attempt, and soon after the last fault, although the polls would wait for a minute.
func TestHistories(t *testing.T) {
	for seed := range uint64(seeds.Count(100)) {
		withCluster(t, func(c *cluster) {
			ctx, cancel := context.WithCancel(c.t.Context())
			var workers sync.WaitGroup
			defer workers.Wait()
			defer cancel()
			for broker := range uint64(3) {
				n, _ := c.broker(9)
				for i := range uint64(3) {
					workers.Go(func() { c.work(ctx, n, rand.New(rand.NewPCG(seed, 1+3*broker+i))) })
				}
			}
			rng, jobs := rand.New(rand.NewPCG(seed, 0)), 0
			for range 60 {
				more, index, node := rng.IntN(5), rng.IntN(partitions), int32(rng.IntN(4))
				c.enqueue(rng.IntN(partitions), more)
				if rng.IntN(4) == 0 {
					c.do(func() { c.leaders[index], c.losesResponses = []int32{-1, 1, 2, 3}[node], more%2 })
				}
				jobs += more
				advance(time.Duration(rng.IntN(100)) * time.Millisecond)
			}
			c.do(func() { c.leaders = [partitions]int32{3, 1, 1} })
			advance(pull.RefreshEvery + 3*time.Second)
			if ready, locked, attempts := c.count(); ready+locked > 0 || attempts != jobs {
				t.Errorf("seed %d: %d jobs are ready and %d locked; %d jobs had %d attempts", seed, ready, locked, jobs, attempts)
			}
		})
	}
}

func (c *cluster) work(ctx context.Context, n *pull.Node, rng *rand.Rand) {
	for ctx.Err() == nil {
		r, patience := long(1+rng.IntN(3)), time.Hour
		switch rng.IntN(4) {
		case 0:
			r.Wait = time.Duration(rng.IntN(2)) * commitTime
		case 1:
			patience = time.Duration(rng.IntN(3*int(commitTime)) + 1)
		}
		own, hangUp := context.WithTimeout(ctx, patience)
		d, err := n.Receive(own, "g", &r)
		hangUp()
		if err != nil {
			continue
		}
		isSent := rng.IntN(5) > 0
		d.Finish(isSent)
		if !isSent {
			continue
		}
		s, err := n.Settle("g", &r.Caller, accept(d.Jobs...))
		if ctx.Err() == nil && (err != nil || len(d.Jobs) > r.Max || slices.Contains(s.Results, dispatch.Lost)) {
			c.t.Errorf("completing %d of at most %d jobs: %v, %v", len(d.Jobs), r.Max, s.Results, err)
		}
	}
}

func TestReceipts(t *testing.T) {
	mails := pull.ReceiptsOf("mails")
	r := pull.Receipt{Partition: share.Partition{Topic: [16]byte{1, 15: 2}, Index: 3}, Offset: 4}
	r.Lease = ledger.NewLease(5)
	const text = "AQEAAAAAAAAAAAAAAAAAAAIAAAADAAAAAAAAAASAAAAF8_r_6WkJX7jpw-e0" // Receipts outlast an upgrade.
	if got, err := mails.Parse(text + "\r\n"); got != r || err != nil || mails.Format(r) != text {
		t.Fatalf("got %v, %v from %s", got, err, mails.Format(r))
	}
	if _, err := pull.ReceiptsOf("Mails").Parse(text); !errors.Is(err, pull.ErrForeignReceipt) {
		t.Errorf("in another group: %v", err)
	}
	r.Lease = ledger.Departed
	forged := []string{"undefined", text + "A", text + "AAAA", mails.Format(r)}
	for i := range text {
		forged = append(forged, text[:i], text[:i]+map[bool]string{true: "B", false: "A"}[text[i] == 'A']+text[i+1:])
	}
	for _, one := range forged {
		if _, err := mails.Parse(one); !errors.Is(err, pull.ErrInvalidReceipt) {
			t.Errorf("%q: %v", one, err)
		}
	}
}

func TestLongPollsEndTogetherAndNeverLate(t *testing.T) {
	for wait, early := range map[time.Duration]time.Duration{time.Minute: time.Second, 9 * time.Second: 0} {
		withCluster(t, func(c *cluster) {
			n, _ := c.broker(99)
			var all sync.WaitGroup
			ends := make([]time.Duration, 10)
			for i := range ends {
				_, began := clock.Real().Read()
				p := start(n, pull.Request{Caller: anyone(), Max: 1, Wait: wait})
				all.Go(func() {
					<-p.done
					_, ends[i] = clock.Real().Read()
					if ends[i] > began+wait || ends[i] < began+wait-early {
						t.Errorf("a wait of %s has taken %s", wait, ends[i]-began)
					}
				})
				advance(100 * time.Millisecond)
			}
			all.Wait()
			if early > 0 && len(slices.Compact(ends)) > 2 {
				t.Errorf("the polls of one second have ended at %v", ends)
			}
		})
	}
}

func TestARefusedPollStillCompletesItsJobs(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(1)
		c.enqueue(0, 1)
		p := c.await(start(n, long(1)), 1)
		p.Finish(true)
		start(n, long(1))
		r := long(1)
		r.Settle = accept(p.Jobs...)
		refused := start(n, r)
		<-refused.done
		if !errors.Is(refused.err, pull.ErrBusy) {
			t.Errorf("a poll beyond the limit: %v", refused.err)
		}
		c.want(0, 0, 1)
	})
}

func TestJobsDoNotWaitLongForTheSettlementsOfTheirPoll(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(9)
		c.enqueue(0, 1)
		p := c.await(start(n, long(1)), 1)
		p.Finish(true)
		c.do(func() { c.leaders[0] = -1 })
		c.enqueue(1, 1)
		r := long(1)
		r.Settle = accept(p.Jobs...)
		slow := start(n, r)
		advance(2 * time.Second)
		c.want(0, 2, 2)
		c.do(func() { c.leaders[0] = 1 })
		c.await(slow, 0)
		c.want(1, 0, 1)
	})
}

func TestAPollGetsOneFinalAttemptEvenIfAnotherPollLeaves(t *testing.T) {
	withCluster(t, func(c *cluster) {
		c.isOnePerPoll = true
		n, _ := c.broker(9)
		polls := []*pending{start(n, long(5)), start(n, long(5)), start(n, long(5))}
		c.enqueue(0, 9)
		advance(commitTime / 2)
		c.want(6, 3, 3)
		polls[0].hangUp()
		c.await(polls[1], 1).Finish(true)
		c.await(polls[2], 1).Finish(true)
		advance(2 * commitTime)
		c.want(7, 2, 2)
	})
}

func TestAnIsolatedBrokerSendsWorkersAwayUnlessItHasJobs(t *testing.T) {
	withCluster(t, func(c *cluster) {
		n, _ := c.broker(10)
		c.enqueue(1, 1)
		running := c.await(start(n, long(1)), 1)
		running.Finish(true)
		waiting, began := start(n, long(1)), time.Now()
		c.do(func() { c.leaders[1] = -1 })
		advance(4 * time.Second)
		c.isIsolated.Store(true)
		<-waiting.done
		_, err := n.Settle("g", new(anyone()), accept(running.Jobs...))
		if !errors.Is(waiting.err, pull.ErrUnavailable) || err == nil || time.Since(began) > 6*time.Second {
			t.Errorf("after %s, the poll has got %v, and the settlement %v", time.Since(began), waiting.err, err)
		}
		c.enqueue(0, 1)
		c.await(start(n, long(1)), 1).Finish(true)
	})
}
