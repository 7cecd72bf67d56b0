package worker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ackBytesMax limits the acknowledgements of a request to half of the 1 MiB that a broker accepts.
// ackBytes is at least the size of one acknowledgement without its reason.
const ackBytesMax, ackBytes = 512 << 10, 64

// session is a share session with one broker.
type session struct {
	node  int32
	epoch int32 // of the next request; 0 opens the session
	// wanted holds the assigned partitions that the broker leads, and listed those that the broker
	// has in its side of the session. The maps are replaced, and never changed.
	wanted, listed map[partition]bool

	jobs     map[*job]struct{} // every job that has a slot
	finished []*job            // the finished jobs that are in no request yet
	request  *request          // in flight, or nil

	hasMore     bool          // whether the next fetch is likely to return records
	lock        time.Duration // the lock duration in the latest response
	fetchedAt   time.Duration // when the latest fetch ended
	deliveredAt time.Duration // when the latest job arrived
	retryAt     time.Duration // the earliest time of a fetch after an error
	renewAt     time.Duration // when the locks are renewed, if the session has jobs
	expireAt    time.Duration // no lease ends before this time
}

func newSession(node int32) *session {
	return &session{node: node, jobs: map[*job]struct{}{}, fetchedAt: -probeInterval, expireAt: never}
}

func (s *session) isBusy() bool { return len(s.jobs) > 0 || s.request != nil }

// sendNext sends the most urgent request of a session that has none in flight, if there is any.
func (w *worker) sendNext(ctx context.Context, s *session) {
	if jobs := w.dueRenewals(s); len(jobs) > 0 {
		w.send(ctx, s, &request{jobs: jobs, isRenewal: true})
		return
	}
	r := new(request)
	r.jobs = w.takeResults(s)
	// A fetch cannot open a session with acknowledgements, and would add their partitions to it.
	mayFetch := s.epoch != 0 || len(r.jobs) == 0
	for _, j := range r.jobs {
		j.isLate, mayFetch = j.lost != nil, mayFetch && s.wanted[j.id().partition] && !j.isAdrift
	}
	if mayFetch {
		r.records, r.wait = w.planFetch(s, len(r.jobs))
	}
	switch {
	case r.records > 0 || len(r.jobs) > 0:
		w.send(ctx, s, r)
	case len(s.wanted) == 0 && len(s.jobs) == 0 && s.epoch != 0:
		w.send(ctx, s, closeRequest(s))
	}
}

// takeResults removes the finished jobs for the next request from s.
func (w *worker) takeResults(s *session) []*job {
	var later []*job
	due := slices.DeleteFunc(s.finished, func(j *job) bool {
		mustWait := !w.isDue(j.sendAt)
		if mustWait {
			later = append(later, j)
		}
		return mustWait
	})
	batch, rest := nextBatch(due)
	s.finished = append(rest, later...)
	return batch
}

// nextBatch splits jobs into those for one request, in the order of the protocol, and the rest.
func nextBatch(jobs []*job) (batch, rest []*job) {
	alone := map[partition]*job{}
	for _, j := range slices.Backward(jobs) {
		if j.isAlone {
			alone[j.id().partition] = j
		}
	}
	room := ackBytesMax
	for _, j := range jobs {
		size := ackBytes + len(j.reason)
		if only := alone[j.id().partition]; only != nil && only != j || size > room {
			rest = append(rest, j)
		} else {
			batch, room = append(batch, j), room-size
		}
	}
	slices.SortFunc(batch, func(a, b *job) int {
		return cmp.Or(a.id().compare(b.id().partition), cmp.Compare(a.Offset, b.Offset))
	})
	return batch, rest
}

func (p partition) compare(other partition) int {
	if p.topic != other.topic {
		return slices.Compare(p.topic[:], other.topic[:])
	}
	return cmp.Compare(p.index, other.index)
}

// dropVoid gives up the acknowledgements that must not be sent.
func (w *worker) dropVoid(s *session) {
	s.finished = slices.DeleteFunc(s.finished, func(j *job) bool {
		if j.isVoid {
			j.isLate = true
			w.settle(j, j.lost)
		}
		return j.isVoid
	})
}

// closeRequest closes a session that has no jobs. It carries no acknowledgement, because the server
// does not count a release in a closing request as a failure of the job.
func closeRequest(s *session) *request {
	return &request{node: s.node, epoch: lastEpoch, timeout: requestTimeout}
}

// send completes r with the state of the session, and starts it.
func (w *worker) send(ctx context.Context, s *session, r *request) {
	if r.epoch != lastEpoch {
		r.node, r.epoch, r.timeout = s.node, s.epoch, durableTimeout
	}
	if len(s.jobs) > 0 {
		r.timeout = max(r.timeout, s.lock)
	}
	if r.records > 0 {
		r.added, r.removed = missingFrom(s.listed, s.wanted), missingFrom(s.wanted, s.listed)
		r.names, s.listed = w.names, s.wanted
	}
	r.acks = acksOf(r)
	for _, j := range r.jobs {
		j.request, j.sendAt = r, 0
	}
	ctx, r.cancel = context.WithCancel(ctx)
	r.sentAt, s.request = w.now, r
	w.goroutines.Go(func() {
		defer r.cancel()
		a := w.cluster.exchange(ctx, r)
		w.post(func() { w.handleResponse(s, r, &a) })
	})
}

// missingFrom returns the partitions of all that set does not have.
func missingFrom(set, all map[partition]bool) []partition {
	return slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(p partition) bool { return set[p] })
}

func (w *worker) handleResponse(s *session, r *request, a *response) {
	s.request, s.epoch, s.lock = nil, max(s.epoch+1, 1), cmp.Or(a.lock, s.lock)
	if a.err != nil || r.epoch == lastEpoch {
		// After an error it is unknown whether the broker has advanced its epoch.
		s.epoch, s.listed = 0, nil
		for j := range s.jobs {
			if !j.outlives(a) {
				w.void(j, a.err)
			}
		}
	}
	isAmbiguous := ambiguousPartitions(r, a)
	for _, j := range r.jobs {
		if j.request != r {
			continue // The job has moved to another session.
		}
		p := j.id().partition
		err := cmp.Or(a.err, a.ackErrs[p])
		j.request = nil
		switch {
		case w.keepTrying(j, r, a, err):
		case isAmbiguous[p]:
			j.isAlone = true
			if !r.isRenewal {
				s.finished = append(s.finished, j)
			}
		case r.isRenewal:
			w.handleRenewal(j, r.sentAt, err)
		default:
			w.settle(j, err)
		}
	}
	switch {
	case r.isRenewal:
		w.scheduleRenewal(s)
	case r.records > 0:
		w.handleFetch(s, r, a)
	default:
		s.hasMore = a.err == nil // An acknowledgement can make a retry or the next job of a key ready.
	}
	if a.lease != nil && a.err == nil {
		w.handleLeaseStatus(s, r, a.lease)
	}
}

// ambiguousPartitions returns the partitions in which the broker has refused several jobs together
// because at least one of their locks is lost.
func ambiguousPartitions(r *request, a *response) map[partition]bool {
	isAmbiguous := map[partition]bool{}
	for i := 1; i < len(r.jobs) && len(a.ackErrs) > 0; i++ {
		p := r.jobs[i].id().partition
		// INVALID_REQUEST is the error for an offset that a truncated log has not delivered again.
		if p == r.jobs[i-1].id().partition && losesLock(a.ackErrs[p]) &&
			hasCode(a.ackErrs[p], kerr.InvalidRecordState, kerr.InvalidRequest) {
			isAmbiguous[p] = true
		}
	}
	return isAmbiguous
}

func (w *worker) handleFetch(s *session, r *request, a *response) {
	s.fetchedAt, s.hasMore = w.now, len(a.deliveries) > 0
	if len(a.deliveries) > 0 {
		s.deliveredAt = w.now
		if len(s.jobs) == 0 {
			s.renewAt = w.now + renewalPause(s.lock)
		}
	}
	asked := r.records
	for _, d := range a.deliveries {
		j := w.hold(s, d.Job, lease{deliveredAt: w.now, from: r.sentAt, length: s.lock})
		j.isLeased, j.timeout = a.lease != nil, w.Timeout
		if w.FollowsQueue && j.isLeased && a.lease.IsQueue {
			j.timeout = a.lease.TimeLimit
		}
		switch {
		case errors.Is(d.err, errGap):
			w.finish(j, Result{Status: ackGap})
		case d.err != nil || asked == 0: // A server that ignores the strict limit returns more.
			a.fetchErr = cmp.Or(a.fetchErr, d.err)
			w.finish(j, Result{Status: kgo.AckRelease})
		default:
			asked, w.delivered = asked-1, w.delivered+1
			w.startIfLocked(j)
		}
	}
	w.handleFetchError(s, cmp.Or(a.err, a.fetchErr))
}

var errRedelivered = errors.New("the record was delivered again")

// hold gives a slot to a delivered record.
func (w *worker) hold(s *session, delivered Job, l lease) *job {
	j := &job{Job: delivered, from: s, lease: l}
	id := j.id()
	if old := w.latest[id]; old != nil {
		w.void(old, errRedelivered)
		j.previous = cmp.Or(old.ended, old.previous)
	}
	j.leaderEpoch, s.expireAt = w.leaders[id.partition].epoch, min(s.expireAt, l.end())
	s.jobs[j], w.latest[id] = struct{}{}, j
	return j
}

func (w *worker) handleFetchError(s *session, err error) {
	switch {
	case hasCode(err, kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed):
		w.stop(err)
	case hasCode(err, kerr.ShareSessionNotFound, kerr.InvalidShareSessionEpoch):
		// The session was closed as idle during a job from another broker. The next fetch reopens it.
		s.fetchedAt -= probeInterval
	case errors.Is(err, context.Canceled): // The worker itself has given the request up.
	default:
		w.noteTrouble(s, err)
		if err != nil && !s.hasMore {
			s.retryAt = w.now + retryBackoff
		}
		w.isRouted = w.isRouted && err == nil
	}
}
