package worker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// TestSlotsAreBusyAndFair gives some of three brokers a backlog.
func TestSlotsAreBusyAndFair(t *testing.T) {
	const jobTime, rounds = 50 * time.Millisecond, 60
	for _, concurrency := range []int{1, 2, 3, 4, 32} {
		for backlogs := 1; backlogs <= 3; backlogs++ {
			simulate(t, 3, concurrency, func(s *simulation) {
				for p := range backlogs {
					s.put(p, concurrency*rounds)
				}
				s.start(s.takes(jobTime))
				s.wait(rounds * jobTime)
				s.stop()
				if done := s.count(-1, isDone); done < concurrency*rounds*85/100 {
					t.Errorf("%d slots and %d backlogs: %d jobs are done", concurrency, backlogs, done)
				}
				// A slot cannot be divided, so a broker may have one less than its equal part.
				equal := float64(concurrency) / float64(backlogs)
				for p := range backlogs {
					if done := s.count(p, isDone); float64(done) < 0.8*rounds*max(equal-1, min(equal, 1)) {
						t.Errorf("%d slots and %d backlogs: broker %d has %d jobs done", concurrency, backlogs, p, done)
					}
				}
				s.wantLogged("\n", strings.Count(s.logged.String(), "stopping after"))
			})
		}
	}
}

// TestJobAtAnotherBrokerIsFoundSoon puts one job at a broker while the worker is idle or busy.
func TestJobAtAnotherBrokerIsFoundSoon(t *testing.T) {
	for _, c := range []struct {
		concurrency, backlog int
		within               time.Duration
	}{
		{1, 0, 110 * time.Millisecond},
		{3, 0, 10 * time.Millisecond},
		{1, 5000, probeInterval + 20*time.Millisecond},
		{8, 5000, probeInterval + 20*time.Millisecond},
	} {
		simulate(t, 3, c.concurrency, func(s *simulation) {
			s.put(0, c.backlog)
			s.start(s.takes(time.Millisecond))
			for i := range 20 {
				s.wait(time.Duration(i+1) * 3 * time.Millisecond)
				s.put(1, 1)
				s.wait(c.within)
				if s.count(1, isDone) != i+1 {
					t.Errorf("%+v: job %d is not done", c, i)
				}
			}
			s.stop()
		})
	}
}

// TestLongJobsStarveNoBroker leaves one slot for two brokers with short jobs.
func TestLongJobsStarveNoBroker(t *testing.T) {
	for _, backlog := range []int{0, 100} {
		simulate(t, 3, 6, func(s *simulation) {
			s.put(0, 5)
			s.start(func(ctx context.Context, j *Job) Result {
				if j.Partition == 0 && j.Offset < 5 {
					return s.takes(time.Minute)(ctx, j)
				}
				return Result{Status: kgo.AckAccept}
			})
			s.wait(time.Second)
			s.put(0, backlog)
			s.put(1, 1000)
			s.put(2, 1000)
			s.wait(time.Second)
			if min(s.count(1, isDone), s.count(2, isDone)) < 50 {
				t.Errorf("the brokers have %d and %d jobs done", s.count(1, isDone), s.count(2, isDone))
			}
			s.stop()
		})
	}
}

func TestBurstFillsTheSlotsAtOnce(t *testing.T) {
	simulate(t, 3, 30, func(s *simulation) {
		s.start(s.takes(time.Minute))
		s.wait(time.Second + 10*time.Millisecond)
		s.put(2, 100)
		s.wait(10 * time.Millisecond)
		if s.count(-1, isRunning) < 28 {
			t.Errorf("%d jobs are running at first", s.count(-1, isRunning))
		}
		s.wait(idleRound / 3)
		if s.count(-1, isRunning) != 30 {
			t.Errorf("%d jobs are running after the other fetches have ended", s.count(-1, isRunning))
		}
		s.stop()
		s.wantLogged("stopping after the 30 running jobs", 1)
		if s.count(-1, isDone) != 30 || len(s.jobs()) != 30 {
			t.Errorf("%d jobs are done, and %d have started", s.count(-1, isDone), len(s.jobs()))
		}
	})
}

func TestRequestsAreFew(t *testing.T) {
	simulate(t, 3, 192, func(s *simulation) {
		s.start(s.takes(time.Millisecond))
		s.wait(10 * time.Second)
		if s.sent() > 310 {
			t.Errorf("%d requests in 10 idle seconds", s.sent())
		}
		idle := s.sent()
		for p := range 3 {
			s.put(p, 3000)
		}
		s.wait(300 * time.Millisecond)
		if s.count(-1, isDone) != 9000 || s.sent()-idle > 9000/20 {
			t.Errorf("%d jobs are done with %d requests", s.count(-1, isDone), s.sent()-idle)
		}
		s.stop()
	})
}

func TestCountIsExact(t *testing.T) {
	for count := 1; count < 20; count += 3 {
		simulate(t, 3, 8, func(s *simulation) {
			s.put(0, 20)
			s.put(2, 2)
			s.Count = int64(count)
			s.start(s.takes(time.Second))
			err := <-s.ended
			delivered := s.count(-1, func(r *simRecord) bool { return r.deliveries > 0 })
			if err != nil || delivered != count || s.count(-1, isDone) != count {
				t.Errorf("count %d: %v after %d deliveries", count, err, delivered)
			}
		})
	}
}

// TestOneLostLockCostsOneJob takes one lock away, so that the broker refuses the renewal or the
// results of the whole partition.
func TestOneLostLockCostsOneJob(t *testing.T) {
	for jobTime, message := range map[time.Duration]string{
		10 * time.Second: "killed and not accepted", 200 * time.Millisecond: "the acknowledgement was refused",
	} {
		simulate(t, 1, 8, func(s *simulation) {
			s.put(0, 8)
			s.Count = 8
			s.start(s.takes(jobTime))
			s.wait(100 * time.Millisecond)
			s.locked(func() { s.partitions[0].records[5].lockEnd = 0 })
			if err := <-s.ended; err != nil || s.count(0, isDone) != 7 {
				t.Errorf("%v; %d jobs are done", err, s.count(0, isDone))
			}
			s.wantLogged("\n", 1)
			s.wantLogged(message, 1)
		})
	}
}

// TestRedeliveryReplacesItsRunningJob redelivers a record before a renewal has shown that its lock
// is lost. The first job ignores the abort for a while, and then succeeds.
func TestRedeliveryReplacesItsRunningJob(t *testing.T) {
	simulate(t, 1, 2, func(s *simulation) {
		s.put(0, 1)
		s.start(func(ctx context.Context, j *Job) Result {
			if j.Delivery == 1 {
				<-ctx.Done()
				ctx = context.Background()
			}
			return s.takes(time.Second)(ctx, j)
		})
		s.wait(50 * time.Millisecond)
		s.locked(func() { s.moveLocked(s.partitions[0], 0) })
		s.wait(2100 * time.Millisecond)
		s.stop()
		s.wantLogged("delivery 1: finished, but probably not accepted", 1)
		if s.count(0, isDone) != 1 {
			t.Errorf("the record is not done after %q", s.jobs())
		}
	})
}

func TestFrozenLeader(t *testing.T) {
	simulate(t, 3, 4, func(s *simulation) {
		s.put(0, 2)
		s.put(1, 1)
		s.start(s.takes(5 * time.Second))
		s.wait(time.Second)
		s.locked(func() {
			s.brokers[0].isFrozen = true
			s.moveLocked(s.partitions[0], 2)
		})
		s.wait(time.Second)
		s.wantLogged("the lock is lost: broker 2 has become the partition's leader", 2)
		s.wait(5 * time.Second)
		if s.count(-1, isDone) != 3 || len(s.jobs()) != 5 {
			t.Errorf("%d jobs are done after %q", s.count(-1, isDone), s.jobs())
		}
		s.stop()
	})
}

func TestJobEndsBeforeItsLock(t *testing.T) {
	simulate(t, 1, 1, func(s *simulation) {
		s.put(0, 1)
		s.Count = 1
		s.start(s.takes(time.Hour))
		s.wait(time.Minute + 100*time.Millisecond)
		var lockEnd time.Duration
		s.locked(func() { s.brokers[0].isFrozen, lockEnd = true, s.partitions[0].records[0].lockEnd })
		s.wait(lockEnd - s.Clock.Elapsed() - time.Millisecond)
		if s.count(-1, isRunning) != 0 {
			t.Error("the job is still running")
		}
		s.wantLogged("killed and not accepted, because the lock is lost: it was not renewed in time", 1)
		if err := <-s.ended; err != nil {
			t.Error(err)
		}
	})
}

func TestStaleDelivery(t *testing.T) {
	for delay, want := range map[time.Duration]string{
		simLock * 9 / 10: "jobs-0 offset 0, delivery 1", simLock: "jobs-0 offset 0, delivery 2",
	} {
		simulate(t, 1, 1, func(s *simulation) {
			s.put(0, 1)
			s.responseDelay, s.hasLostLocks = delay, true
			s.start(s.takes(time.Second))
			s.wait(2 * simLock)
			s.stop()
			if !slices.Equal(s.jobs(), []string{want}) || s.count(0, isDone) != 1 {
				t.Errorf("after a delay of %v, these jobs have started: %q", delay, s.jobs())
			}
		})
	}
}

func TestTimeoutAndSecondSignal(t *testing.T) {
	simulate(t, 1, 2, func(s *simulation) {
		s.put(0, 2)
		s.Timeout = time.Minute
		s.start(s.takes(time.Hour))
		s.wait(90 * time.Second)
		s.wantLogged("delivery 1: released (timed out after 1m)", 2)
		s.signals <- syscall.SIGTERM
		s.stop()
		s.wantLogged("delivery 2: released (aborted)", 2)
	})
}

func TestTheQueueSetsTheTimeout(t *testing.T) {
	for _, c := range []struct {
		queue   *time.Duration
		follows bool
		want    string
	}{
		{new(2 * time.Minute), true, "delivery 1: released (timed out after 2m)"},
		{new(time.Duration(0)), true, "delivery 1: released (aborted)"},
		{new(2 * time.Minute), false, "delivery 1: released (timed out after 1m)"},
		{nil, true, "delivery 1: released (timed out after 1m)"},
	} {
		simulate(t, 1, 1, func(s *simulation) {
			s.keepLeases()
			for _, b := range s.brokers {
				b.timeLimit = c.queue
			}
			s.put(0, 1)
			s.Timeout, s.FollowsQueue = time.Minute, c.follows
			s.start(s.takes(time.Hour))
			s.wait(150 * time.Second)
			s.signals <- syscall.SIGTERM
			s.stop()
			s.wantLogged(c.want, 1)
		})
	}
}

func TestAJobIsPutOffForDays(t *testing.T) {
	const delay = 72 * time.Hour
	simulate(t, 1, 1, func(s *simulation) {
		s.keepLeases()
		s.put(0, 1)
		s.Count = 1
		s.start(func(context.Context, *Job) Result {
			return Result{Status: kgo.AckRelease, Summary: "later", IsPutOff: true, RetryAfter: delay}
		})
		if err := <-s.ended; err != nil {
			t.Error(err)
		}
		s.wantLogged("put off (later)", 1)
	})
}

func TestFatalResultStopsAfterTheRunningJobs(t *testing.T) {
	simulate(t, 1, 4, func(s *simulation) {
		s.put(0, 100)
		broken := errors.New("broken")
		s.start(func(ctx context.Context, j *Job) Result {
			if j.Offset == 2 {
				task.Sleep(s.Clock, time.Second, nil)
				return Result{Status: kgo.AckRelease, Summary: "no", Fatal: broken}
			}
			return s.takes(time.Minute)(ctx, j)
		})
		if err := <-s.ended; !errors.Is(err, broken) || len(s.jobs()) != 4 || s.count(0, isDone) != 3 {
			t.Errorf("%v after %q", err, s.jobs())
		}
	})
}

// TestLongReasonsAreSplit fails more jobs at once than one request can explain.
func TestLongReasonsAreSplit(t *testing.T) {
	const jobs = 1000
	simulate(t, 1, jobs, func(s *simulation) {
		s.put(0, jobs)
		s.Count = jobs
		s.start(func(_ context.Context, j *Job) Result {
			r := Result{Status: kgo.AckRelease, Summary: "failed", RetryAfter: time.Hour}
			fmt.Fprintf(&r.Output, "%3000d", j.Offset)
			fmt.Fprint(&r.Output, strings.Repeat(" .", 1000))
			return r
		})
		if err := <-s.ended; err != nil {
			t.Error(err)
		}
		for offset, r := range s.partitions[0].records {
			want := fmt.Sprint("failed: ", offset, " .")
			if f := r.failure; f == nil || f.RetryAfter != time.Hour || !strings.HasPrefix(f.Reason, want) {
				t.Fatalf("offset %d has %+v", offset, f)
			}
		}
	})
}

func TestOutageCostsFewAttempts(t *testing.T) {
	const concurrency, outage = 16, 10 * time.Minute
	simulate(t, 3, concurrency, func(s *simulation) {
		for p := range 3 {
			s.put(p, 500)
		}
		end := s.Clock.Elapsed() + outage
		s.start(func(ctx context.Context, j *Job) Result {
			if result := s.takes(10*time.Millisecond)(ctx, j); s.Clock.Elapsed() >= end {
				return result
			}
			return Result{Status: kgo.AckRelease, Summary: "down", Outage: Unavailable}
		})
		s.wait(outage)
		if len(s.jobs()) > concurrency+unavailableJobs+6+int(outage/loneBackoff.Max) {
			t.Errorf("the outage has cost %d attempts", len(s.jobs()))
		}
		s.wait(loneBackoff.Max + 2*time.Second)
		if s.count(-1, isDone) != 1500 {
			t.Errorf("%d jobs are done after the outage", s.count(-1, isDone))
		}
		s.stop()
	})
}

// TestRandomFaults checks that every job gets done, and that the worker keeps its rules, while
// locks, connections and leaders are lost.
func TestRandomFaults(t *testing.T) {
	for seed := range seeds.First(uint64(seeds.Count(80))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			simulate(t, 1+2*rng.IntN(2), 1+rng.IntN(12), func(s *simulation) {
				s.Timeout = 2 * time.Second
				for _, b := range s.brokers { // No broker keeps leases, or all do, or some.
					b.keepsLeases = seed%4 >= 2 || seed%4 == 1 && rng.IntN(2) == 0
				}
				s.start(func(ctx context.Context, j *Job) Result {
					own := rand.New(rand.NewPCG(seed, uint64(j.Offset)<<32|uint64(j.Partition)<<16|uint64(j.Delivery)))
					if own.IntN(5) == 0 {
						ctx = context.Background() // The job ends by itself, however late.
					}
					result := s.takes(time.Duration(own.ExpFloat64()*float64(300*time.Millisecond)))(ctx, j)
					if own.IntN(5) == 0 {
						result.Status, result.Summary = kgo.AckRelease, "failed"
					}
					return result
				})
				for range 40 {
					s.put(rng.IntN(len(s.partitions)), rng.IntN(4))
					s.wait(time.Duration(rng.Int64N(int64(300 * time.Millisecond))))
					s.locked(func() { s.breakSomethingLocked(rng) })
				}
				s.locked(func() {
					for _, b := range s.brokers {
						b.isFrozen = false
					}
				})
				isLeft := func(r *simRecord) bool { return !r.isDone }
				for i := 0; i < 120 && s.count(-1, isLeft) > 0; i++ {
					s.wait(time.Second)
				}
				s.stop()
				if s.count(-1, isLeft) > 0 {
					t.Errorf("%d jobs are left:\n%s", s.count(-1, isLeft), &s.logged)
				}
			})
		})
	}
}

func (s *simulation) breakSomethingLocked(rng *rand.Rand) {
	node, p := rng.IntN(len(s.brokers)), s.partitions[rng.IntN(len(s.partitions))]
	switch b := s.brokers[node]; rng.IntN(10) {
	case 0:
		b.isBreaking = true
	case 1:
		b.isFrozen, s.hasLostLocks = true, true
	case 2, 3, 4:
		b.isFrozen = false
	case 5:
		s.moveLocked(p, int32(node))
	case 6:
		if p.start < len(p.records) {
			p.records[p.start].lockEnd, s.hasLostLocks = 0, true
		}
	}
}
