package worker

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Outage is how strongly a failure suggests that the next job would fail too.
type Outage uint8

// The zero Outage means that the destination has dealt with the job.
const (
	// Suspected means that the destination works well enough to refuse or fail the job.
	Suspected Outage = iota + 1
	// Unavailable means that it has not responded, or has said that it is down or overloaded.
	Unavailable
	// Unreachable means that it has not even received the job.
	Unreachable
)

const (
	// The brake engages when this many different jobs have failed in a row.
	suspectedJobs, unavailableJobs = 10, 3
	probesMax                      = 64 // of one round
	// A job is put off for half as long as the outage has lasted, within these bounds. The probes
	// thus get past the failing jobs to those that are untried.
	putOffMin, putOffMax = time.Second, 5 * time.Minute
	// No failure counts until both the outage and the job's own failures have lasted for grace. After
	// that, one failure counts in each of these periods.
	grace                            = 30 * time.Second
	suspectedEvery, unavailableEvery = 2 * time.Second, 30 * time.Second
	// failedMax bounds the failed jobs that the brake remembers.
	failedMax = 1 << 16
)

// A pause doubles with each round of probes. The probes of a round double too, unless they cannot
// tell more than a single one, or use attempts. The pause then grows longer.
var (
	roundBackoff = task.NewBackoff(500*time.Millisecond, 4*time.Second)
	loneBackoff  = task.NewBackoff(roundBackoff.Min, 30*time.Second)
)

// brake tells an outage of the jobs' destination from jobs that fail by their own fault. It engages
// when several different jobs fail in a row, and the next job that works releases it. Meanwhile
// most failures use no attempt, and a destination that is unavailable gets only rounds of probes.
//
// A queue that has only failing jobs looks like an outage that never ends. Some failures therefore
// count, at a rate that does not depend on the length of the queue.
//
// All times of a job are those of its delivery. A slow job that began before an outage thus says
// nothing about it.
type brake struct {
	// failed has the first failure of each job. A job that fails again although another has worked
	// since then is to blame itself, and does not count towards an outage.
	failed   map[recordID]time.Duration
	workedAt time.Duration // the latest job that the destination has dealt with
	streak
}

// streak is the state of the failures since the destination has last worked.
type streak struct {
	since     time.Duration
	jobs      map[recordID]bool // until the brake engages
	isEngaged bool

	countsFrom   time.Duration // when the next failure may count, although the brake is engaged
	hasForgotten bool          // brake.failed has overflowed, so a job may be older than it says

	pause, resumeAt time.Duration // pause is 0 unless the worker is slowed down
	probes, probed  int           // the size of the round, and its failures so far
}

// outcome is the result of a job, as far as the brake needs it.
type outcome struct {
	id          recordID
	outage      Outage
	isAccepted  bool
	canPutOff   bool // whether the job's broker can release it without using an attempt
	deliveredAt time.Duration
}

// verdict is what the brake makes of an outcome.
type verdict struct {
	putOff                             time.Duration // not 0 if the job is not to blame
	hasEngaged, hasPaused, hasReleased bool
}

func (b *brake) observe(o outcome, now time.Duration) (v verdict) {
	if o.outage == 0 && !o.isAccepted && b.isEngaged {
		b.pause = 0 // A proxy can refuse one job by itself, so only a success ends the outage.
		return v
	}
	if o.outage == 0 {
		return verdict{hasReleased: b.observeSuccess(o)}
	}
	isNews := b.remember(o) && o.deliveredAt > b.workedAt
	if isNews && !b.isEngaged {
		b.isEngaged = b.count(o)
		v.hasEngaged = b.isEngaged
	}
	if v.hasEngaged || o.outage == Unreachable {
		b.countsFrom = now + grace
	}
	switch {
	case o.outage == Unreachable:
		v.putOff = putOffMin
	case !b.isEngaged:
	case b.mayBlame(o, now):
		b.blame(o, now)
	default:
		v.putOff = min(max((now-b.since)/2, putOffMin), putOffMax)
	}
	switch {
	case !b.isEngaged:
	case o.outage == Suspected && o.canPutOff:
		b.pause = 0 // At full speed, a sound job behind many failing ones is found soonest.
	case o.deliveredAt >= b.resumeAt: // The jobs that were running together start only one pause.
		v.hasPaused = b.countProbe(o.outage == Unreachable || !o.canPutOff, now)
	}
	return v
}

// mayBlame reports whether a failure counts although the brake is engaged.
func (b *brake) mayBlame(o outcome, now time.Duration) bool {
	hasHadGrace := b.hasForgotten || o.deliveredAt-b.failed[o.id] >= grace
	return hasHadGrace && now >= b.countsFrom
}

// blame notes a failure that counts. Jobs that were put off together return together, so unused
// periods are saved up for as long as a job can be put off.
func (b *brake) blame(o outcome, now time.Duration) {
	period := suspectedEvery
	if o.outage == Unavailable {
		period = unavailableEvery
	}
	b.countsFrom = max(b.countsFrom, now-putOffMax) + period
}

func (b *brake) observeSuccess(o outcome) (hasReleased bool) {
	if _, hasFailed := b.failed[o.id]; hasFailed && o.isAccepted {
		b.failed = nil // One job has recovered, so the others may have met the same outage.
	}
	b.workedAt = max(b.workedAt, o.deliveredAt)
	if o.deliveredAt < b.since {
		return false
	}
	hasReleased, b.streak = b.isEngaged, streak{}
	return hasReleased
}

// remember notes a failure, and reports whether it may be due to an outage.
func (b *brake) remember(o outcome) bool {
	if first, ok := b.failed[o.id]; ok {
		return first > b.workedAt || o.outage == Unreachable
	}
	if len(b.failed) == failedMax {
		b.failed, b.hasForgotten = nil, true
	}
	if b.failed == nil {
		b.failed = map[recordID]time.Duration{}
	}
	b.failed[o.id] = o.deliveredAt
	return true
}

// count adds a failure to the streak, and reports whether that is long enough for an outage.
func (b *brake) count(o outcome) bool {
	if b.jobs == nil {
		b.jobs, b.since = map[recordID]bool{}, o.deliveredAt
	}
	b.jobs[o.id] = true
	switch {
	case o.outage == Unreachable:
		return true
	case o.outage == Unavailable || !o.canPutOff:
		return len(b.jobs) >= unavailableJobs
	}
	return len(b.jobs) >= suspectedJobs
}

// countProbe counts a failed probe, and starts a pause after the last one of a round.
func (b *brake) countProbe(isLone bool, now time.Duration) (hasPaused bool) {
	b.probed++
	if b.pause > 0 && b.probed < b.probes && !isLone {
		return false
	}
	switch {
	case b.pause == 0:
		b.pause, b.probes = roundBackoff.Min, 1
	case isLone:
		b.pause, b.probes = loneBackoff.Next(b.pause), 1
	default:
		b.pause, b.probes = roundBackoff.Next(b.pause), min(2*b.probes, probesMax)
	}
	b.resumeAt, b.probed = now+b.pause, 0
	return true
}

// slots returns how many of the worker's slots it may use.
func (b *brake) slots(all int, at *moment) int {
	switch {
	case b.pause == 0:
		return all
	case at.isDue(b.resumeAt):
		return min(b.probes-b.probed, all)
	}
	return 0
}

// applyBrake passes the result of a job to the brake, and changes it if the job is not to blame.
func (w *worker) applyBrake(j *job, r *Result) {
	if w.HasNoBrake || r.WasAborted && w.signals > 1 {
		return
	}
	v := w.brake.observe(outcome{
		id: j.id(), outage: r.Outage, isAccepted: r.Status == kgo.AckAccept, canPutOff: j.isLeased,
		deliveredAt: j.lease.deliveredAt,
	}, w.now)
	if v.putOff > 0 && j.isLeased {
		j.isFinal, r.RetryAfter = false, max(r.RetryAfter, v.putOff)
		r.IsPutOff, r.isInterrupted = r.Outage == Unreachable, r.Outage != Unreachable
	}
	w.isBraking.Store(w.brake.isEngaged)
	if v.hasEngaged {
		w.logf("the endpoint seems to be down (%s); braking until a job succeeds", r.Summary)
	}
	if v.hasPaused {
		w.logf("pausing for %s before the next probe", flagvalue.ShortDuration(w.brake.pause))
	}
	if v.hasReleased {
		w.logf("the endpoint works again")
	}
}
