package worker

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func isDead(r *simRecord) bool { return r.isDead }

func isAccepted(r *simRecord) bool { return r.isDone && !r.isDead }

var (
	serverError = Result{Status: kgo.AckRelease, Summary: "500", Outage: Suspected}
	unavailable = Result{Status: kgo.AckRelease, Summary: "503", Outage: Unavailable}
	refused     = Result{Status: kgo.AckRelease, Summary: "refused", Outage: Unreachable}
)

// startFailing starts a worker whose jobs take 10 ms, and end with failure if fails says so.
func (s *simulation) startFailing(failure Result, fails func(*Job) bool) {
	s.keepLeases()
	s.attemptsMax = 3
	s.start(func(ctx context.Context, j *Job) Result {
		if result := s.takes(10*time.Millisecond)(ctx, j); !fails(j) {
			return result
		}
		return failure
	})
}

func TestFailingJobsStallNoSoundOnes(t *testing.T) {
	for _, c := range []struct {
		failure     Result
		concurrency int
		within      time.Duration
	}{
		{serverError, 16, time.Second},
		{serverError, 1, 10 * time.Second},
		{unavailable, 16, 30 * time.Second},
		{unavailable, 1, 30 * time.Second},
	} {
		t.Run(fmt.Sprint(c.failure.Summary, " ", c.concurrency), func(t *testing.T) {
			simulate(t, 1, c.concurrency, func(s *simulation) {
				s.put(0, 200)
				s.startFailing(c.failure, func(j *Job) bool { return j.Offset < 100 })
				s.wait(c.within)
				if s.count(0, isAccepted) != 100 {
					t.Errorf("%d sound jobs are done", s.count(0, isAccepted))
				}
				s.wait(20 * time.Second)
				if s.count(0, isDead) != 100 || s.braking() {
					t.Errorf("%d failing jobs are dead; braking: %t", s.count(0, isDead), s.braking())
				}
				s.stop()
			})
		})
	}
}

func TestAnOutageBuriesNoQueue(t *testing.T) {
	const jobs, outage = 60, 20 * time.Second
	for _, c := range []struct {
		failure  Result
		requests int
	}{
		{serverError, 15 * jobs},
		{unavailable, 3 * jobs},
		{refused, 30},
	} {
		t.Run(c.failure.Summary, func(t *testing.T) {
			simulate(t, 1, 16, func(s *simulation) {
				s.put(0, jobs)
				end := s.Clock.Elapsed() + outage
				s.startFailing(c.failure, func(*Job) bool { return s.Clock.Elapsed() < end })
				s.wait(outage - time.Second)
				if !s.braking() || len(s.jobs()) > c.requests {
					t.Errorf("braking: %t, after %d requests", s.braking(), len(s.jobs()))
				}
				s.wait(outage)
				if s.count(0, isAccepted) != jobs || s.braking() {
					t.Errorf("%d jobs are accepted; braking: %t", s.count(0, isAccepted), s.braking())
				}
				s.stop()
				s.wantLogged("seems to be down", 1)
				s.wantLogged("works again", 1)
			})
		})
	}
}

func TestAQueueOfFailingJobsEndsInTheDeadLetters(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		failure Result
		jobs    int
		within  time.Duration
	}{
		{serverError, 30, 5 * time.Minute},
		{unavailable, 4, 10 * time.Minute},
	} {
		t.Run(c.failure.Summary, func(t *testing.T) {
			simulate(t, 1, 16, func(s *simulation) {
				s.put(0, c.jobs)
				s.startFailing(c.failure, func(*Job) bool { return true })
				s.wait(c.within)
				if s.count(0, isDead) != c.jobs {
					t.Errorf("%d jobs are dead after %d requests", s.count(0, isDead), len(s.jobs()))
				}
				s.put(0, c.jobs) // These meet an engaged brake, and must still survive a short outage.
				s.wait(grace)
				if s.count(0, isDead) != c.jobs {
					t.Errorf("%d of the later jobs are dead", s.count(0, isDead)-c.jobs)
				}
				s.stop()
			})
		})
	}
}

func TestALongOutageCostsFewAttempts(t *testing.T) {
	const lasts = 2 * time.Minute
	for outage, want := range map[Outage]int{Suspected: 9 + 46, Unavailable: 2 + 4, Unreachable: 0} {
		for _, jobs := range []int64{100, failedMax + 1} {
			var b brake
			counted := 0
			for at := time.Second; at <= time.Second+lasts; at += time.Minute {
				for offset := range jobs {
					o := outcome{id: recordID{offset: offset}, outage: outage, canPutOff: true, deliveredAt: at}
					if b.observe(o, at).putOff == 0 {
						counted++
					}
				}
			}
			if counted != want {
				t.Errorf("outage %d with %d jobs: %d failures count, want %d", outage, jobs, counted, want)
			}
		}
	}
}

// Neither a job from before the outage nor a brief recovery shows that the other jobs are to blame.
func TestASingleSuccessBuriesNoQueue(t *testing.T) {
	for name, c := range map[string]struct {
		succeeds func(*simulation, *Job) bool
		dead     int
	}{
		"a slow job": {func(s *simulation, j *Job) bool {
			return j.Offset == 0 && task.Sleep(s.Clock, 5*time.Second, nil)
		}, suspectedJobs - 1},
		"a recovery": {func(_ *simulation, j *Job) bool { return j.Offset == 99 && j.Delivery == 3 }, 2 * suspectedJobs},
	} {
		simulate(t, 1, 4, func(s *simulation) {
			s.put(0, 1)
			s.startFailing(serverError, func(j *Job) bool { return !c.succeeds(s, j) })
			s.locked(func() { s.attemptsMax = 1 }) // Each failure that counts ends its job.
			s.wait(time.Second)
			s.put(0, 99)
			s.wait(10 * time.Second)
			if s.count(0, isDead) > c.dead || s.count(0, isAccepted) != 1 {
				t.Errorf("%s: %d jobs are dead, and %d accepted", name, s.count(0, isDead), s.count(0, isAccepted))
			}
			s.stop()
		})
	}
}

func TestAFewFailingJobsUseTheirAttempts(t *testing.T) {
	simulate(t, 1, 16, func(s *simulation) {
		s.put(0, suspectedJobs-1)
		s.startFailing(serverError, func(*Job) bool { return true })
		s.wait(time.Second)
		if s.count(0, isDead) != suspectedJobs-1 {
			t.Errorf("%d jobs are dead", s.count(0, isDead))
		}
		s.stop()
	})
}

func TestARefusedJobDoesNotEndAnOutage(t *testing.T) {
	var b brake
	fail := func(offset int64, outage Outage, at time.Duration) verdict {
		return b.observe(outcome{id: recordID{offset: offset}, outage: outage, canPutOff: true, deliveredAt: at}, at)
	}
	for offset := range int64(100) {
		fail(offset, Suspected, time.Second)
	}
	fail(100, 0, 2*time.Second)
	if fail(50, Suspected, 3*time.Second).putOff == 0 {
		t.Error("after one response with status 413, the next 404 uses an attempt")
	}
}

// braking returns what the last heartbeat has said.
func (s *simulation) braking() (is bool) {
	s.locked(func() { is = s.isBraking })
	return is
}
