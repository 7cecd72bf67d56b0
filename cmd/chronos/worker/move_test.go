package worker

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// restart stops a broker in an orderly way. Its partitions go to next, which may be the broker itself.
func (s *simulation) restart(node, next int32, downtime time.Duration) {
	b := s.brokers[node]
	s.locked(func() { b.isStopping = true })
	s.wait(2 * renewInterval)
	handOver := func() {
		for _, p := range s.partitions {
			if p.node == node {
				s.moveLocked(p, next)
			}
		}
	}
	s.locked(func() { b.isDown = true })
	s.wait(renewInterval + downtime)
	s.locked(func() {
		handOver()
		b.isStopping, b.isDown = false, false
	})
}

// TestPlannedOperationsRepeatNoJob moves leaders, also to the same broker, and restarts brokers.
func TestPlannedOperationsRepeatNoJob(t *testing.T) {
	for seed := range seeds.First(uint64(seeds.Count(40))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			brokers := 1 + 2*rng.IntN(2)
			simulate(t, brokers, 1+rng.IntN(12), func(s *simulation) {
				s.keepLeases()
				s.start(func(ctx context.Context, j *Job) Result {
					own := rand.New(rand.NewPCG(seed, uint64(j.Offset)<<16|uint64(j.Partition)))
					return s.takes(time.Duration(own.ExpFloat64()*float64(simLock/2)))(ctx, j)
				})
				jobs := 0
				for range 15 {
					n, p, next := rng.IntN(4), rng.IntN(brokers), rng.Int32N(int32(brokers))
					s.put(rng.IntN(brokers), n)
					s.wait(time.Duration(rng.Int64N(int64(time.Second))))
					jobs += n
					if rng.IntN(3) == 0 {
						s.restart(int32(p), next, time.Duration(rng.Int64N(int64(simLock/4))))
						s.wait(time.Second)
					} else {
						s.locked(func() { s.moveLocked(s.partitions[p], next) })
						s.wait(2 * renewInterval)
					}
				}
				for i := 0; i < 120 && s.count(-1, isDone) < jobs; i++ {
					s.wait(time.Second)
				}
				s.stop()
				if s.count(-1, isDone) != jobs || len(s.jobs()) != jobs {
					t.Errorf("%d of %d jobs are done after %q:\n%s", s.count(-1, isDone), jobs, s.jobs(), &s.logged)
				}
			})
		})
	}
}

// withLongJob runs test while the only job is running at the first of three brokers.
func withLongJob(t *testing.T, test func(s *simulation)) {
	simulate(t, 3, 2, func(s *simulation) {
		s.keepLeases()
		s.put(0, 1)
		s.start(s.takes(4 * simLock))
		s.wait(time.Second)
		test(s)
	})
}

func TestAStoppingWorkerFollowsItsJob(t *testing.T) {
	withLongJob(t, func(s *simulation) {
		s.signals <- syscall.SIGTERM
		s.restart(0, 1, 0)
		if err := <-s.ended; err != nil || s.count(0, isDone) != 1 {
			t.Errorf("%v:\n%s", err, &s.logged)
		}
	})
}

func TestAJobLeavesAFrozenLeader(t *testing.T) {
	withLongJob(t, func(s *simulation) {
		s.locked(func() {
			s.brokers[0].isFrozen = true
			s.moveLocked(s.partitions[0], 2)
		})
		s.wait(4 * simLock)
		s.stop()
		if s.count(0, isDone) != 1 || len(s.jobs()) != 1 {
			t.Errorf("the jobs are %q:\n%s", s.jobs(), &s.logged)
		}
	})
}

// TestAJobEndsWithItsLock has the cases in which another worker may get the job.
func TestAJobEndsWithItsLock(t *testing.T) {
	for name, lose := range map[string]func(*simulation){
		"the connection breaks without a warning": func(s *simulation) {
			s.locked(func() { s.brokers[0].isDown = true })
			s.wait(renewInterval + 10*time.Millisecond)
		},
		"the connection to the next leader breaks": func(s *simulation) {
			s.restart(0, 1, 0)
			s.wait(time.Second)
			s.locked(func() { s.brokers[1].isDown = true })
			s.wait(renewInterval + 10*time.Millisecond)
		},
		"the next leader ignores leases": func(s *simulation) {
			s.locked(func() {
				s.brokers[1].keepsLeases = false
				s.moveLocked(s.partitions[0], 1)
			})
			s.wait(2 * renewInterval)
		},
		"the broker stays down": func(s *simulation) {
			s.locked(func() { s.brokers[0].isStopping = true })
			s.wait(time.Second)
			s.locked(func() { s.brokers[0].isDown = true })
			s.wait(simLock - time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLongJob(t, func(s *simulation) {
				lose(s)
				s.wantLogged("delivery 1: killed and not accepted", 1)
				s.stop()
			})
		})
	}
}

// The worker has neither a session with the next leader, nor a free slot with which to open one.
func TestAJobEndsAtALeaderThatIgnoresLeases(t *testing.T) {
	simulate(t, 2, 1, func(s *simulation) {
		s.brokers[0].keepsLeases, s.partitions[1].node = true, 0
		s.put(0, 1)
		s.start(s.takes(4 * simLock))
		s.wait(time.Second)
		s.locked(func() { s.moveLocked(s.partitions[0], 1) })
		s.wait(2 * renewInterval)
		s.wantLogged("the lock is lost: INVALID_SHARE_SESSION_EPOCH", 1)
		s.stop()
	})
}

// TestAnUnreceivedLockIsGivenUp changes the leader after an acquisition that the worker never gets.
func TestAnUnreceivedLockIsGivenUp(t *testing.T) {
	simulate(t, 3, 2, func(s *simulation) {
		s.keepLeases()
		s.put(0, 1)
		s.afterAcquire = func(a *response) {
			s.moveLocked(s.partitions[0], 1)
			a.err = io.ErrUnexpectedEOF
		}
		s.start(s.takes(time.Millisecond))
		s.wait(simLock / 3)
		if s.count(0, isDone) != 1 || s.partitions[0].records[0].attempts != 0 {
			t.Errorf("the record is %+v", s.partitions[0].records[0])
		}
		s.stop()
	})
}

// TestALockWhoseDeliveryIsOnItsWayIsKept delays the response of a leader until its successor has
// reported the lock.
func TestALockWhoseDeliveryIsOnItsWayIsKept(t *testing.T) {
	simulate(t, 3, 4, func(s *simulation) {
		s.keepLeases()
		s.put(0, 1)
		s.partitions[2].node = 0 // Otherwise the worker would cancel the request.
		s.afterAcquire, s.responseDelay = func(*response) { s.moveLocked(s.partitions[0], 1) }, simLock/3
		s.start(s.takes(simLock))
		s.wait(3 * simLock)
		s.stop()
		if s.count(0, isDone) != 1 || s.partitions[0].records[0].deliveries != 1 {
			t.Errorf("the jobs are %q", s.jobs())
		}
	})
}

// TestAReleaseInDoubtIsNotRepeated lets one fetch release a record and acquire it again, and its
// leader lose the partition before it can confirm either.
func TestAReleaseInDoubtIsNotRepeated(t *testing.T) {
	simulate(t, 1, 1, func(s *simulation) {
		s.keepLeases()
		s.put(0, 1)
		s.start(func(_ context.Context, j *Job) Result {
			if j.Delivery > 1 {
				return Result{Status: kgo.AckAccept}
			}
			s.locked(func() {
				s.afterAcquire = func(a *response) {
					s.moveLocked(s.partitions[0], 0)
					a.deliveries, a.ackErrs[partition{}] = nil, kerr.RequestTimedOut
				}
			})
			return Result{Status: kgo.AckRelease, Summary: "failed"}
		})
		s.wait(simLock / 3)
		if s.count(0, isDone) != 1 || s.partitions[0].records[0].attempts != 1 {
			t.Errorf("the record is %+v", s.partitions[0].records[0])
		}
		s.stop()
	})
}
