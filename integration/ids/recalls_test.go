package ids

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A leader needs some seconds to forget a job, and by then the load has mostly retired its ID. This file ends a few
// such jobs before a pass begins, so that the pass must recall their cutoffs.

const (
	oldJobs    = 3 * partitions
	oldJobDoor = "before a recall"
)

// oldJob is a job that no other client knows.
type oldJob struct {
	id        string
	partition int32
}

// addOldJobs does nothing unless the site shows what its leaders have forgotten.
func (r *run) addOldJobs(rng *rand.Rand) (jobs []oldJob) {
	for i := int32(0); i < oldJobs && r.hasForgotten != nil && r.has(reuse); i++ {
		s := r.newPut("", oldJobDoor)
		r.postRecord(rng, s, i%partitions)
		jobs = append(jobs, oldJob{s.ID, i % partitions})
	}
	return jobs
}

// endOldJobs cancels, replaces or keeps each job once it is forgotten, or at a deadline. A queue that lags behind can
// keep a job from being forgotten.
func (r *run) endOldJobs(rng *rand.Rand, jobs []oldJob, deadline time.Time) {
	isKnown := func(j oldJob) bool { return !r.hasForgotten(j) }
	for slices.ContainsFunc(jobs, isKnown) && time.Now().Before(deadline) {
		r.awaitOps(1, time.Until(deadline)) // Only the load moves the marks.
	}
	for i, j := range jobs {
		s := r.newPut(j.id, oldJobDoor)
		switch i / partitions {
		case 0:
			s.Op = &idoracle.Op{Kind: idoracle.Cancel, ID: j.id, Door: oldJobDoor}
			s.schedule = map[string]string{"cancel": j.id}
		case 1:
		default:
			continue
		}
		r.postRecord(rng, s, rng.Int32N(partitions))
	}
}

// leaderHasForgotten implements site.hasForgotten.
func (s *simulation) leaderHasForgotten(j oldJob) bool {
	return slices.ContainsFunc(s.machines, func(m *machine) bool {
		replicas := m.process.Load().replicas.Load()
		if replicas == nil || replicas.Image().Topic(topic) == nil {
			return false
		}
		p, err := replicas.Partition(replicas.Image().Topic(topic).ID, j.partition)
		return err == nil && p.IsLeader() && p.Schedule() != nil &&
			!p.Schedule().MayHaveJob([]byte(j.id), staging.HashIDString(j.id))
	})
}

// addRecalls demands recalled cutoffs of the first queue, before which no group keeps a job from being forgotten.
func (all *tally) addRecalls(r *run) {
	if r.paths != nil && r.has(firstQueue) && r.has(reuse) {
		all.add(effect{firstQueue, "recalled cutoffs"}, int(r.paths.RecalledCutoffs.Load()))
	}
}

// A directory lacks the jobs that their partition had forgotten when it listed its IDs. Seeds seldom cancel such a job
// between the beginning of a pass and its recall.
func TestSimulatedQueuesObeyACancellationBeforeTheirRecall(t *testing.T) {
	passes := map[string]func(*run, *rand.Rand, *queue) error{"first": (*run).reset, "later": (*run).create}
	for name, begin := range passes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRun(t, 0, features{replicated, directories})
			s, rng := simulate(r), r.newRand()
			defer s.stop()
			r.createQueues(rng)
			send := func(partition int32, value string, schedule object) {
				record := object{"partition": partition, "value": value, "schedule": schedule}
				r.must("send a record", func() error { return r.call(rng, "/v1/topics/"+topic+"/records", record, nil) })
			}
			const id = "cancelled"
			send(0, id, object{"id": id})
			send(0, "kept", object{"id": "kept"})
			r.must("forget the job", func() error {
				send(0, "last", object{"in": "0s"})
				send(0, "", object{"cancel": "nothing"})
				r.completeUntil(rng, "first", "last")
				return failUnless(s.leaderHasForgotten(oldJob{id, 0}))
			})
			s.resetDirectories()
			probe := "probe"
			for recordid.OwnerOf(probe, partitions) != recordid.OwnerOf(id, partitions) {
				probe += "+"
			}
			hits := s.directoryHits.Load()
			r.must("list the IDs again", func() error {
				send(1, "", object{"cancel": probe})
				return failUnless(s.directoryHits.Load() > hits)
			})

			r.must("begin the pass", func() error { return begin(r, rng, &queue{name: name}) })
			send(1, "", object{"cancel": id})
			if got := r.completeUntil(rng, name, "kept"); slices.Contains(got, id) {
				t.Errorf("the pass runs %q, although it began before the cancellation", got)
			}
		})
	}
}

func failUnless(holds bool) error {
	if holds {
		return nil
	}
	return errors.New("it has not happened")
}

// completeUntil completes a queue's jobs until it has got one with the last value, and returns their values.
func (r *run) completeUntil(rng *rand.Rand, queue, last string) (values []string) {
	r.must("get the job "+last, func() error {
		var got struct {
			Jobs []struct{ Value, Receipt string }
		}
		err := r.call(rng, "/v1/shares/"+queue+"/receive", object{"wait": "1s", "max": 99}, &got)
		for _, j := range got.Jobs {
			values = append(values, j.Value)
			err = errors.Join(err, r.call(rng, "/v1/shares/"+queue+"/complete", object{"receipt": j.Receipt}, nil))
		}
		return cmp.Or(err, failUnless(slices.Contains(values, last)))
	})
	return values
}

// resetDirectories does what a change of all leaders would.
func (s *simulation) resetDirectories() {
	for _, m := range s.machines {
		replicas := m.process.Load().replicas.Load()
		for i := range int32(partitions) {
			if p, err := replicas.Partition(replicas.Image().Topic(topic).ID, i); err == nil && p.IsLeader() {
				s.must("reset the directories", func() error { return p.ResetDirectories(s.ctx) })
			}
		}
	}
}
