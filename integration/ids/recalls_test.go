package ids

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/idoracle"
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
