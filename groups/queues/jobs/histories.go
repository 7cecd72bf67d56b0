package jobs

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
	idhistory "github.com/chronosdb/chronosdb/timer/history"
)

// This file adds what the queues have done to the history of a schedule ID, at any broker. A round
// asks the coordinators for the states of the jobs, and then their leaders for the events. The next
// round follows the jobs that were redriven.

const (
	// historyRoundsMax bounds the copies of a job that its history follows.
	historyRoundsMax = 10
	// historyCallWait is how long a broker may take before it counts as unavailable.
	historyCallWait = 5 * time.Second
	// historyReasonBytesMax limits the reasons in the response of a partition.
	historyReasonBytesMax = 2 << 20
)

var (
	storedJobsCall = queues.Call[storedJobsRequest, storedJobsResponse]{
		Name: "stored jobs of shares",
	}
	jobHistoriesCall = queues.Call[partitionJobs, []dispatch.JobHistory]{Name: "histories of jobs"}
)

// Delivery is the location of a delivered record.
type Delivery struct {
	Topic     string
	Partition int32
	Offset    batch.Offset
}

// QueueHistories is the result of Service.QueueHistories.
type QueueHistories struct {
	Queues map[Delivery][]QueueHistory // sorted by group
	Gaps   []QueueGap                  // empty if the result is complete
	// Listed has, in order, the keys of Queues that are no delivery of the schedule's history. Only
	// the queues' lists of jobs know them.
	Listed []Delivery
}

// QueueHistory is what one share group has done with a delivery.
type QueueHistory struct {
	Group    string
	IsPaused bool
	// Jobs starts with the delivered record. Each further job is a redriven copy of the previous one.
	Jobs []dispatch.JobHistory
	// These are set if the last job has died, and the queue's list no longer shows it. IsVoid means
	// that it was cancelled or replaced, and IsUnlisted that it has left the list in another way.
	IsVoid, IsUnlisted bool
}

// QueueGap is a part of the history that could not be read.
type QueueGap struct {
	Topic string
	// Partition is -1 for a coordinator or a lookup, without which whole queues may be missing.
	Partition int32
	Cause     string
}

// jobAt is the location of a job.
type jobAt struct {
	Partition share.Partition `json:"Partition"`
	Offset    batch.Offset    `json:"Offset"`
}

// queueJob is a job in one group.
type queueJob struct {
	jobAt
	group string
}

// historySearch is the state of one call of QueueHistories.
type historySearch struct {
	n           *Service
	ctx         context.Context
	image       *metadata.Image
	allowsGroup func(string) bool
	found       map[queueJob]dispatch.JobHistory
	gaps        []QueueGap
	listed      map[queueJob]*Job
	hasAllDead  map[string]bool // listed has all dead jobs of the group that have the ID
	began       batch.UnixMs
	baselines   map[queueJob]entry.Position
}

// QueueHistories returns what each share group that allowsGroup accepts has done with the
// deliveries in a schedule's history, and with the other jobs that it lists under that ID, if
// the history has one. The caller has checked the permissions on those topics, and sees checks the
// dead-letter topics.
func (n *Service) QueueHistories(
	ctx context.Context, schedule []pending.History, allowsGroup func(string) bool,
	sees queues.TopicCheck,
) QueueHistories {
	s := historySearch{
		n: n, ctx: ctx, image: n.o.Replicas.Image(), allowsGroup: allowsGroup,
		found: map[queueJob]dispatch.JobHistory{}, listed: map[queueJob]*Job{},
		hasAllDead: map[string]bool{}, began: n.now(), baselines: map[queueJob]entry.Position{},
	}
	deliveries, named := map[jobAt]Delivery{}, map[Delivery]queues.NamedJob{}
	for i := range schedule {
		topic := s.image.Topic(schedule[i].Topic)
		for _, e := range schedule[i].Events {
			if topic != nil && e.Kind == idhistory.Delivered {
				d := Delivery{topic.Name, e.Partition, e.Offset}
				deliveries[jobAt{queues.KeyOf(topic, e.Partition), e.Offset}] = d
				named[d] = queues.NamedJob{ID: []byte(schedule[i].ID), Position: e.Position}
			}
		}
	}
	s.searchLists(schedule, sees)
	wanted := maps.Clone(deliveries)
	for at := range s.listed {
		wanted[at.jobAt] = Delivery{}
	}
	next := slices.Collect(maps.Keys(wanted))
	for round := 0; round < historyRoundsMax && len(next) > 0; round++ {
		next = s.askLeaders(s.askCoordinators(next))
	}
	for at, j := range s.listed {
		s.found[at] = j.completes(s.found[at])
	}
	result := QueueHistories{Queues: map[Delivery][]QueueHistory{}, Gaps: s.gaps}
	for first := range s.found {
		if d, ok := deliveries[first.jobAt]; ok {
			result.Queues[d] = append(result.Queues[d], s.follow(first))
		}
	}
	s.markGone(result.Queues, named)
	s.addListed(&result)
	for _, queues := range result.Queues {
		slices.SortFunc(queues, func(a, b QueueHistory) int { return cmp.Compare(a.Group, b.Group) })
	}
	return result
}

// follow returns the history of a job and of its copies.
func (s *historySearch) follow(at queueJob) QueueHistory {
	h := QueueHistory{Group: at.group, IsPaused: s.image.ShareConfig(at.group).Queue.IsPaused}
	for j, ok := s.found[at]; ok; j, ok = s.found[at] {
		h.Jobs = append(h.Jobs, j)
		if j.RedrivenTo <= at.Offset {
			break
		}
		at.Offset = j.RedrivenTo
	}
	return h
}

func (s *historySearch) addGap(p share.Partition, what string, err error) {
	gap := QueueGap{queues.TopicOf(s.image, p).Name, p.Index, what + " is unavailable"}
	if slices.Contains(s.gaps, gap) {
		return
	}
	s.gaps = append(s.gaps, gap)
	// The error may contain file paths, so only the log gets it.
	if !queues.IsTransient(err) && s.ctx.Err() == nil {
		s.n.o.Logger.Warn("cannot read the history of jobs", zap.String("topic", gap.Topic),
			zap.Int32("partition", gap.Partition), zap.Error(err))
	}
}

// askCoordinators returns the jobs of all groups at the wanted locations, by partition.
func (s *historySearch) askCoordinators(wanted []jobAt) map[share.Partition][]dispatch.StoredJob {
	ctx, cancel := context.WithTimeout(s.ctx, historyCallWait)
	defer cancel()
	requests, jobs := map[int32]storedJobsRequest{}, map[share.Partition][]dispatch.StoredJob{}
	for leader, shards := range s.n.ByLeader(queues.KeysOf(s.image.Topic(s.n.o.OffsetsTopic))) {
		requests[leader] = storedJobsRequest{shards, wanted}
	}
	for _, o := range storedJobsCall.Each(s.n.Node, requests).Wait(ctx) {
		if o.Response.IsIncomplete {
			o.Err = queues.ErrUnavailable
		}
		for i := 0; i < len(wanted) && o.Err != nil; i++ {
			s.addGap(share.Partition{Topic: wanted[i].Partition.Topic, Index: -1},
				"a group coordinator", o.Err)
		}
		for _, p := range o.Response.Partitions {
			for _, j := range p.Jobs {
				if s.allowsGroup(string(j.Group)) {
					jobs[p.Partition] = append(jobs[p.Partition], j)
				}
			}
		}
	}
	return jobs
}

// askLeaders adds the histories of the jobs to s.found, and returns the locations of their copies.
func (s *historySearch) askLeaders(jobs map[share.Partition][]dispatch.StoredJob) (next []jobAt) {
	partitions := slices.SortedFunc(maps.Keys(jobs), share.Partition.Compare)
	for _, all := range jobs {
		slices.SortFunc(all, func(a, b dispatch.StoredJob) int {
			return cmp.Or(cmp.Compare(a.Job.Offset, b.Job.Offset), bytes.Compare(a.Group, b.Group))
		})
	}
	ctx, cancel := context.WithTimeout(s.ctx, historyCallWait)
	defer cancel()
	replies, _ := queues.InParallel(partitions, // The errors are in the replies.
		func(p share.Partition) (o cluster.Reply[[]dispatch.JobHistory], _ error) {
			o.Response, o.Err = jobHistoriesCall.AtLeader(ctx, s.n.Node, p, &partitionJobs{p, jobs[p]})
			return o, nil
		})
	for i, o := range replies {
		p := partitions[i]
		if o.Err == nil && len(o.Response) != len(jobs[p]) {
			o.Err = fmt.Errorf("the leader has sent %d of %d jobs", len(o.Response), len(jobs[p]))
		}
		if o.Err != nil {
			s.addGap(p, "the partition's leader", o.Err)
		}
		for k := range jobs[p] {
			j := jobs[p][k].Job // The coordinator's state is valid without the leader.
			if o.Err == nil {
				j = o.Response[k]
			}
			at := queueJob{jobAt{p, j.Offset}, string(jobs[p][k].Group)}
			s.found[at], s.baselines[at] = j, jobs[p][k].Baseline
			if to := (jobAt{p, j.RedrivenTo}); to.Offset > j.Offset && !slices.Contains(next, to) {
				next = append(next, to)
			}
		}
	}
	return next
}

// storedJobsRequest asks what the groups of some shards have stored of some jobs.
type storedJobsRequest struct {
	Shards []share.Partition `json:"Shards"`
	Jobs   []jobAt           `json:"Jobs"`
}

type storedJobsResponse struct {
	Partitions   []partitionJobs `json:"Partitions"`
	IsIncomplete bool            `json:"IsIncomplete"` // a shard is unavailable
}

type partitionJobs struct {
	Partition share.Partition      `json:"Partition"`
	Jobs      []dispatch.StoredJob `json:"Jobs"`
}

func (n *Service) handleStoredJobs(
	ctx context.Context, _ string, q *storedJobsRequest,
) (a storedJobsResponse, _ error) {
	offsets, now := map[share.Partition][]batch.Offset{}, n.now()
	for _, at := range q.Jobs {
		offsets[at.Partition] = append(offsets[at.Partition], at.Offset)
	}
	found, err := queues.InParallel(q.Shards, func(s share.Partition) (all []partitionJobs, _ error) {
		overviews, err := n.o.Groups.ConfirmedShareOverviews(ctx, s.Index)
		if err != nil {
			return nil, err
		}
		for _, g := range overviews {
			for i := range g.Partitions {
				one := partitionJobs{Partition: g.Partitions[i].Partition}
				for _, offset := range offsets[one.Partition] {
					one.Jobs = append(one.Jobs, dispatch.StoredJobOf(g.ID, &g.Partitions[i], offset, now))
				}
				if len(one.Jobs) > 0 {
					all = append(all, one)
				}
			}
		}
		return all, nil
	})
	return storedJobsResponse{slices.Concat(found...), err != nil}, nil
}

func (n *Service) handleJobHistories(
	ctx context.Context, _ string, q *partitionJobs,
) ([]dispatch.JobHistory, error) {
	all, err := n.Dispatcher.JobHistories(ctx, q.Partition, q.Jobs)
	room := historyReasonBytesMax
	for i := len(all) - 1; i >= 0; i-- { // The latest jobs keep their failures.
		j := &all[i]
		for _, f := range j.Failures {
			room -= len(f.Reason)
		}
		if room < 0 {
			j.OmittedFailures, j.Failures = j.OmittedFailures+len(j.Failures), nil
		}
	}
	return all, err
}
