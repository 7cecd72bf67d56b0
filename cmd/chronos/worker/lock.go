package worker

import (
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// renewInterval is much shorter than the lock duration, because renewals are also how the worker
	// detects a lost connection or a leader change.
	renewInterval = 500 * time.Millisecond
	// lockMargin is how long before its lock expires a job is aborted.
	lockMargin = 50 * time.Millisecond
	// renewalConfig appears in the error message for a group that does not allow renewals. The error
	// code is the same as for a lost lock.
	//
	// The text is part of the protocol and must not be reworded.
	renewalConfig = "share.renew.acknowledge.enable"
)

var errLockExpired = errors.New("it was not renewed in time")

// lease is the worker's view of a lock. It counts from when the request was sent, so it never ends
// later than the lock on the server.
type lease struct{ deliveredAt, from, length time.Duration }

func (l lease) end() time.Duration { return l.from + l.length - lockMargin }

func renewalPause(lock time.Duration) time.Duration {
	return min(max(lock/3, time.Millisecond), renewInterval)
}

// losesLock reports whether a renewal error means that the worker no longer holds the record's
// lock.
func losesLock(err error) bool {
	return err != nil && !hasCode(err, kerr.RequestTimedOut) &&
		!strings.Contains(err.Error(), renewalConfig)
}

// startIfLocked starts a delivered job, unless the fetch response is stale. That happens, for
// example, if the worker was suspended.
func (w *worker) startIfLocked(j *job) {
	switch {
	case w.now >= j.lease.end():
		// After expiry, a successful renewal does not show that the lock is held. A renewal also succeeds
		// if another worker has finished the job.
		w.lose(j, errLockExpired)
	case w.now >= j.lease.from+j.lease.length/2:
		j.from.renewAt = w.now
	default:
		w.start(j)
	}
}

// lose records that the lock of a job is lost, and aborts the job. The result of a job that ends by
// itself in the meantime is still sent, because the broker may still take it.
func (w *worker) lose(j *job, why error) {
	if j.lost != nil {
		return
	}
	j.lost, j.isAlone, w.isRouted = why, true, false
	switch j.phase {
	case unconfirmed:
		w.logf("%s: not started, because the lock is lost: %v", j, why)
		w.finish(j, Result{Status: kgo.AckRelease})
	case running:
		j.cancel(why)
	case finished:
	}
}

// void is like lose, but also keeps the job from being acknowledged.
func (w *worker) void(j *job, why error) {
	w.lose(j, why)
	j.isVoid = true
}

func (s *session) hasLocks() bool {
	for j := range s.jobs {
		if j.lost == nil {
			return true
		}
	}
	return false
}

// expireLocks aborts the jobs whose leases have ended.
func (w *worker) expireLocks() {
	for _, s := range w.sessions {
		if !w.isDue(s.expireAt) {
			continue
		}
		s.expireAt = never
		for j := range s.jobs {
			if w.isDue(j.lease.end()) {
				w.lose(j, errLockExpired)
			} else {
				s.expireAt = min(s.expireAt, j.lease.end())
			}
		}
	}
}

func (j *job) needsLock() bool { return j.phase != finished && j.lost == nil }

// dueRenewals returns the jobs to renew now. All locks of a session are renewed together. Renewals
// do not share a request with results, which a group that forbids renewals would then refuse too.
func (w *worker) dueRenewals(s *session) (jobs []*job) {
	if len(s.jobs) == 0 || !w.isDue(s.renewAt) {
		return nil
	}
	for j := range s.jobs {
		if j.needsLock() {
			jobs = append(jobs, j)
		}
	}
	jobs, _ = nextBatch(jobs) // scheduleRenewal finds the rest again.
	return jobs
}

// scheduleRenewal sets the time of the next renewal after a response. The pause counts from now, so
// that the results get their turn even if the broker is slow.
func (w *worker) scheduleRenewal(s *session) {
	s.renewAt = w.now + renewalPause(s.lock)
	for j := range s.jobs {
		if j.needsLock() && (j.isAlone || j.phase == unconfirmed || j.sendAt > 0) {
			s.renewAt = min(s.renewAt, max(j.sendAt, w.now))
		}
	}
}

func (w *worker) handleRenewal(j *job, sentAt time.Duration, err error) {
	switch {
	case j.lost != nil:
		return
	case losesLock(err):
		w.lose(j, err)
		return
	case err == nil:
		j.lease.from, j.lease.length, j.hasWarned = sentAt, j.from.lock, false
		j.from.expireAt = min(j.from.expireAt, j.lease.end()) // The group's lock may have become shorter.
	case !j.hasWarned && j.phase == running:
		j.hasWarned = true
		w.logf("%s: the lock was not renewed, and the command is killed if it expires: %v", j, err)
	}
	j.isAdrift = j.isAdrift && hasCode(err, kerr.RequestTimedOut)
	j.isAlone = false
	switch j.phase {
	case unconfirmed:
		w.start(j)
	case running:
		select {
		case <-j.LockEnd: // The handler has not taken the previous value.
		default:
		}
		j.LockEnd <- j.lease.end()
	case finished:
	}
}
