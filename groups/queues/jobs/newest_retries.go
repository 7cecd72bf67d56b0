package jobs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file finds the retrying jobs that have failed last. Their times have no index, so each
// leader sorts its jobs for every page.

// sortedRetriesMax limits the retrying jobs that one request sorts.
const sortedRetriesMax = 10_000

var retriesCall = queues.Call[retriesRequest, retriesResponse]{
	Name: "list newest retries of share group",
}

// failureKey is the place of a retrying job in the order of compareFailures.
type failureKey struct {
	At        clock.UnixMs `json:"At"`
	Topic     string       `json:"Topic"`
	Partition int32        `json:"Partition"`
	Offset    batch.Offset `json:"Offset"`
}

// unknownFailure sorts the jobs whose failure has no time first, because they are failing now.
const unknownFailure clock.UnixMs = math.MaxInt64

func (j *Job) failureKey() failureKey {
	return failureKey{cmp.Or(j.FailedAt, unknownFailure), j.Topic, j.Partition, j.Offset}
}

// retriesRequest asks for the retrying jobs that follow After, or for the first ones if it is nil.
type retriesRequest struct {
	Jobs  jobsRequest `json:"Jobs"`
	Topic string      `json:"Topic"`
	After *failureKey `json:"After"`
}

func (q *retriesRequest) keyOf(j *dispatch.Job) failureKey {
	return failureKey{cmp.Or(j.FailedAt, unknownFailure), q.Topic, q.Jobs.Partition.Index, j.Offset}
}

type retriesResponse struct {
	Jobs []listedJob `json:"Jobs"` // in any order
	// Last is the last job that the leader has looked at, or nil if none follows it.
	Last *failureKey `json:"Last"`
	// HasTooMany means that the partition has more jobs than the leader sorts.
	HasTooMany bool `json:"HasTooMany"`
}

func (n *Service) handleRetries(
	ctx context.Context, group string, q *retriesRequest,
) (a retriesResponse, _ error) {
	downloads, cancel := context.WithTimeout(ctx, dispatch.DownloadWaitMax)
	defer cancel()
	s, err := n.newJobScan(downloads, group, &q.Jobs)
	if err != nil {
		return a, err
	}
	page, err := n.Dispatcher.Jobs(ctx, group, q.Jobs.Partition, dispatch.JobQuery{
		From: q.Jobs.From, States: []ledger.JobState{ledger.JobWaiting}, Limit: sortedRetriesMax,
	})
	if err != nil || page.Next < min(page.Undelivered, q.Jobs.End) {
		return retriesResponse{HasTooMany: true}, queues.LeaderError(err)
	}
	jobs := slices.DeleteFunc(page.Jobs, func(j dispatch.Job) bool {
		return j.Offset >= q.Jobs.End || !q.Jobs.hasFailure(j.Failure) ||
			q.After != nil && compareFailures(q.keyOf(&j), *q.After) <= 0
	})
	// If all selected jobs fit, their records can be read in the order of the log, which is cheaper.
	if len(jobs) <= s.Room.Jobs || q.Jobs.needsRecord() {
		page.Jobs = slices.Clone(jobs)
		if err := s.addTracked(&page); err == nil && s.Next == page.Next {
			return retriesResponse{Jobs: s.Jobs}, nil
		}
		s.Jobs, s.Room = nil, q.Jobs.Room
	}
	slices.SortFunc(jobs, func(a, b dispatch.Job) int {
		return compareFailures(q.keyOf(&a), q.keyOf(&b))
	})
	for i := range jobs {
		if s.Room.isFull() {
			return a, nil
		}
		page.Jobs = jobs[i : i+1]
		if err := s.addTracked(&page); errors.Is(err, queues.ErrRemote) && i > 0 {
			return a, nil
		} else if err != nil {
			return a, queues.LeaderError(err)
		}
		a.Jobs, a.Last = s.Jobs, new(q.keyOf(&jobs[i]))
	}
	return retriesResponse{Jobs: s.Jobs}, nil
}

// retries has the next retrying jobs of all partitions, without a gap.
type retries struct {
	jobs []Job       // sorted, and at most a page
	last *failureKey // nothing is known of the jobs after it; nil if there are none
}

// head returns the key of the next job. Without a job, that is the key after which to continue.
func (r *retries) head() (_ failureKey, ok bool) {
	switch {
	case len(r.jobs) > 0:
		return r.jobs[0].failureKey(), true
	case r.last != nil:
		return *r.last, true
	default:
		return failureKey{}, false
	}
}

// merge adds the response of a partition's leader, and keeps the jobs that fit into a page.
func (r *retries) merge(p *queues.Partition, a *retriesResponse, left room) {
	for _, j := range a.Jobs {
		r.jobs = append(r.jobs, Job{Topic: p.Topic, Partition: p.Index, Job: j.Job, Summary: j.Summary})
	}
	slices.SortFunc(r.jobs,
		func(a, b Job) int { return compareFailures(a.failureKey(), b.failureKey()) })
	if a.Last != nil && (r.last == nil || compareFailures(*a.Last, *r.last) < 0) {
		r.last = a.Last
	}
	for i := range r.jobs {
		j := &r.jobs[i]
		if r.last != nil && compareFailures(j.failureKey(), *r.last) > 0 {
			r.jobs = slices.Delete(r.jobs, i, len(r.jobs))
			return
		}
		left.take(&listedJob{j.Job, j.Summary})
		if left.isFull() && i+1 < len(r.jobs) {
			r.last = new(j.failureKey())
		}
	}
}

// newestRetries asks the leaders for the retrying jobs after the cursor. If they cannot be sorted,
// it returns none and sets at.SkipsRetries.
func (l *jobList) newestRetries(at *newestCursor) (found retries, _ error) {
	if at.SkipsRetries || !hasState(l.q.States, ledger.JobWaiting) {
		return found, nil
	}
	partitions, count := l.retryingPartitions()
	at.SkipsRetries = len(partitions) > pageCallsMax || count > sortedRetriesMax
	for i := 0; i < len(partitions) && !at.SkipsRetries; i++ {
		p := partitions[i]
		topic := l.n.o.Replicas.Image().Topic(p.Topic)
		q, ok := l.requestFor(p, 0)
		if topic == nil || !ok {
			continue
		} else if p.End < 0 && l.isFirstPage() {
			at.SkipsRetries = true // The jobs before that partition can still be listed.
			break
		} else if p.End < 0 {
			return found, queues.NoLeader(p.Topic, p.Index)
		}
		q.Partition = queues.KeyOf(topic, p.Index)
		q.Room.ScanBytes /= len(partitions)
		a, err := retriesCall.At(l.ctx, l.n.Node, l.n.LeaderOf(q.Partition), l.group,
			&retriesRequest{q, p.Topic, at.Retry})
		if err != nil {
			return found, err
		}
		at.SkipsRetries = a.HasTooMany
		found.merge(p, &a, l.room)
	}
	if at.SkipsRetries {
		return retries{}, nil
	}
	return found, nil
}

// retryingPartitions returns the selected partitions that may have retrying jobs, and the
// coordinator's count of those jobs.
func (l *jobList) retryingPartitions() (found []*queues.Partition, count int64) {
	for i := range l.Partitions {
		// The leader may know that the lock of an acquired job has expired.
		if p := &l.Partitions[i]; p.Waiting+p.Acquired > 0 && l.q.hasPartition(p.Topic, p.Index) &&
			l.q.Sees(acl.Read, p.Topic) {
			found, count = append(found, p), count+p.Waiting
		}
	}
	if len(found) > pageCallsMax {
		found = slices.DeleteFunc(found, func(p *queues.Partition) bool { return p.Waiting == 0 })
	}
	return found, count
}
