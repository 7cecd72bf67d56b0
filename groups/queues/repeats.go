package queues

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
)

const (
	// Late acceptances within incidentLength of the first are one incident, such as a worker that has
	// frozen once.
	incidentLength = 10 * time.Second
	// repeatsReportedFor is how long a series of late acceptances lasts after its latest.
	repeatsReportedFor = time.Hour
)

// repeats follows the jobs of a group that succeed after their locks have expired, in the
// partitions that this broker leads.
type repeats struct {
	lock          lockSetting
	late, expired int64 // the counters at the last round
	// unanswered counts the expiries without a late acceptance so far. An acceptance that is only sent
	// twice is late too, but has no expiry.
	unanswered int64

	jobs        int64 // in the current series
	first, last time.Duration
}

// lockSetting changes when a queue gets another lock or time limit, or is deleted. That ends its
// series.
type lockSetting struct {
	duration   time.Duration
	hasConfigs bool
	timeLimit  time.Duration
	isQueue    bool
}

func (r repeats) next(late, expired int64, lock lockSetting, now time.Duration) repeats {
	if lock != r.lock || now-r.last >= repeatsReportedFor {
		r.jobs = 0
	}
	r.unanswered += max(expired-r.expired, 0)
	if jobs := min(late-r.late, r.unanswered); jobs > 0 {
		if r.jobs == 0 {
			r.first = now
		}
		r.jobs, r.unanswered, r.last = r.jobs+jobs, r.unanswered-jobs, now
	}
	r.late, r.expired, r.lock = late, expired, lock
	return r
}

func (r repeats) isRecurring() bool { return r.jobs > 0 && r.last-r.first >= incidentLength }

// repeatFinding takes the counters of a round, and sets Health.Repeated.
func (m *monitor) repeatFinding(led map[string]dispatch.GroupMetrics) (f finding) {
	next, repeated := map[string]repeats{}, map[string]int64{}
	for id, g := range led {
		repeated[id] = 0
		if g.Late+g.Expired > 0 {
			s := host{m.n}.Settings(id)
			lock := lockSetting{s.Lock, m.n.o.Replicas.Image().Group(id) != nil, s.TimeLimit, s.IsQueue}
			next[id] = m.repeats[id].next(g.Late, g.Expired, lock, m.n.o.Replicas.Clock().Elapsed())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(next)) {
		r := next[id]
		if !r.isRecurring() {
			continue
		}
		repeated[id] = r.jobs
		if id == "" { // It stands for the groups without counters of their own.
			f.add(fmt.Sprintf("groups that the log names finished %d jobs too late", r.jobs))
		} else {
			f.add(fmt.Sprintf("%s finished %d jobs after their lock of %v had expired", groupText(id),
				r.jobs, r.lock.duration))
		}
	}
	m.repeats = next
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.health.Repeated = repeated
	return f
}
