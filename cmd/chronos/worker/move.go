package worker

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/groups/share"
)

// This file keeps jobs through a change of leader. The worker opens all its sessions with one
// random lease, which brokers store with its locks. A new leader keeps those locks for one lock
// duration from a time after their last renewal, so the worker's own deadlines stay valid.
//
// A broker frees the locks of a session whose connection breaks, because the worker may be dead. A
// job therefore outlives its connection only while it is adrift: after the broker has said that it
// is stopping or that it does not lead, and until a leader has renewed the lock.

// moveBackoff is the time between two attempts to reach the leader of a job that is adrift.
const moveBackoff = 100 * time.Millisecond

// isElsewhere reports whether a broker has left an acknowledgement unapplied because it does not
// serve the partition, or not yet.
func isElsewhere(err error) bool {
	return hasCode(err, kerr.NotLeaderForPartition, kerr.LeaderNotAvailable, kerr.FencedLeaderEpoch,
		kerr.UnknownLeaderEpoch, kerr.ReplicaNotAvailable, kerr.KafkaStorageError)
}

// outlives reports whether the lock of j survives the error of a whole request.
func (j *job) outlives(a *response) bool {
	_, isRefused := errors.AsType[*kerr.Error](a.err)
	return j.isAdrift && (!isRefused || a.lease != nil)
}

// keepTrying reports whether the renewal or the result of j has to be sent again, and prepares
// that. err is the outcome of j in r.
func (w *worker) keepTrying(j *job, r *request, a *response, err error) bool {
	if err == nil || !j.isLeased || j.lost != nil {
		return false
	}
	switch {
	case a.err != nil: // The job has outlived the error.
		j.isInDoubt = j.isInDoubt || !r.isRenewal
	case a.lease == nil:
		return false
	case isElsewhere(err):
	case hasCode(err, kerr.RequestTimedOut) && !r.isRenewal:
		j.isInDoubt = true
	default:
		return false
	}
	if !r.isRenewal && (w.signals > 1 || j.isInDoubt && !j.isRepeatable(r)) {
		return false
	}
	// After a timeout the broker may still be the leader, and a broken connection would end the lock.
	j.isAdrift = j.isAdrift || isElsewhere(err)
	w.isRouted, j.sendAt = false, w.now+moveBackoff
	if !r.isRenewal {
		j.from.finished = append(j.from.finished, j)
	}
	return true
}

// isRepeatable reports whether the acknowledgement of j may be sent again if r has applied it. A
// fetch that releases a record can acquire it anew, and a repetition would release that delivery.
func (j *job) isRepeatable(r *request) bool {
	return r.isRenewal || r.records == 0 || j.result.Status != kgo.AckRelease
}

// moveJobs places each job with a lease in the session with its partition's new leader.
func (w *worker) moveJobs() {
	for _, s := range w.sessions {
		for j := range s.jobs {
			l, ok := w.leaders[j.id().partition]
			isNew := ok && l.node != s.node && (j.isAdrift || l.epoch > j.leaderEpoch)
			if isNew && w.canMove(j) {
				w.move(j, l)
			}
		}
	}
}

// canMove reports whether j can leave its session. A result first waits for its response.
func (w *worker) canMove(j *job) bool {
	if !j.isLeased || j.lost != nil {
		return false
	}
	r := j.request
	return r == nil || r.isRenewal || w.isOverdue(j.from) && j.isRepeatable(r)
}

func (w *worker) move(j *job, l leader) {
	from, to := j.from, w.sessionWith(l.node)
	delete(from.jobs, j)
	from.finished = slices.DeleteFunc(from.finished, func(other *job) bool { return other == j })
	to.jobs[j] = struct{}{}
	if j.phase == finished {
		to.finished = append(to.finished, j)
	}
	j.isInDoubt = j.isInDoubt || j.request != nil && !j.request.isRenewal
	j.from, j.request, j.leaderEpoch, j.isAdrift, j.sendAt = to, nil, l.epoch, true, w.now
	to.lock, to.renewAt, to.expireAt = j.lease.length, w.now, min(to.expireAt, j.lease.end())
}

// handleLeaseStatus applies what a broker has said about the worker's lease.
func (w *worker) handleLeaseStatus(s *session, r *request, status *share.LeaseStatus) {
	if status.IsStopping {
		for j := range s.jobs {
			j.isAdrift = true
		}
	}
	for _, l := range status.Cancelled {
		id := recordID{partition{l.Partition.Topic, l.Partition.Index}, int64(l.Offset)}
		w.noteCancellation(w.latest[id])
	}
	// The worker has no job for a lock whose delivery it has not received, or has aborted.
	for _, l := range status.Inherited {
		id := recordID{partition{l.Partition.Topic, l.Partition.Index}, int64(l.Offset)}
		if w.latest[id] != nil || w.isFetching(id.partition) {
			continue
		}
		record := &kgo.Record{Topic: w.names[id.topic], Partition: id.index, Offset: id.offset}
		j := w.hold(s, Job{Record: record, TopicID: id.topic}, lease{from: r.sentAt, length: s.lock})
		w.finish(j, Result{Status: kgo.AckRelease, isInterrupted: true})
	}
}

// isFetching reports whether a response with records of p may be on its way.
func (w *worker) isFetching(p partition) bool {
	return slices.ContainsFunc(w.sessions, func(s *session) bool {
		return s.request != nil && s.request.records > 0 && s.listed[p]
	})
}
