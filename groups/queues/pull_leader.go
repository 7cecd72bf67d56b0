package queues

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file locks and settles the jobs of HTTP workers, in the partitions that this node leads.

const (
	// leaseReadBytes limits the batches of one lease, except for the first.
	leaseReadBytes = 2 << 20
	// leaseJobBytes limits its jobs after decompression, except for the last.
	leaseJobBytes = 4 << 20
)

var (
	leaseCall  = Call[pull.LeaseRequest, pull.Leased]{Name: "lease jobs"}
	settleCall = Call[[]pull.Settlement, pull.Settled]{Name: "settle jobs"}
)

func (n *Node) handleLease(
	ctx context.Context, group string, q *pull.LeaseRequest,
) (pull.Leased, error) {
	if n.IsWorkflowQueue(group) && !q.Peeks {
		return n.leaseRuns(ctx, group, q)
	}
	return n.leaseJobs(ctx, group, q)
}

// leaseJobs returns a partition's error only if no other partition has a job.
func (n *Node) leaseJobs(
	ctx context.Context, group string, q *pull.LeaseRequest,
) (pull.Leased, error) {
	bytesMax := min(cmp.Or(q.Bytes, leaseJobBytes), leaseJobBytes)
	leased, err := n.Dispatcher.Lease(ctx, &dispatch.LeaseRequest{
		Group: group, Principal: q.Principal, Partitions: q.Partitions,
		Bytes: min(bytesMax, leaseReadBytes), Polls: q.Polls,
		Records: min(q.Records, pull.JobsMax), Wait: q.Wait, Peeks: q.Peeks, Stays: q.Stays,
	})
	reader := jobReader{lease: leased.Lease, isSuspect: leased.IsSuspect, bytesMax: bytesMax}
	for i := range leased.Outcomes {
		o := &leased.Outcomes[i]
		if err = cmp.Or(err, o.Err); len(o.Acquired) > 0 {
			topic, _ := pullBackend{n}.Locate(o.Partition)
			err = cmp.Or(reader.read(topic, o, leased.Batches[o.From:o.To]), err)
		}
	}
	if len(reader.surplus) > 0 { // If this fails, the locks expire.
		_, _ = n.handleSettle(ctx, group, new(pull.PutBack(reader.surplus)))
	}
	if hasSome := len(reader.jobs) > 0 || q.Peeks && leased.HasSome; hasSome || err == nil {
		return pull.Leased{
			Jobs: reader.jobs, Lock: leased.Lock, HasSome: hasSome, IsOnePerPoll: leased.IsOnePerPoll,
			TimeLimit: leased.TimeLimit,
		}, nil
	}
	return pull.Leased{}, err
}

// jobReader copies the acquired records out of their batches.
type jobReader struct {
	lease           ledger.Owner
	isSuspect       bool
	jobs            []pull.Job
	bytes, bytesMax int
	// surplus has the receipts of the jobs beyond bytesMax.
	surplus []pull.Job
}

// read adds the jobs of one partition. A record that cannot be decoded stays locked, so that it
// fails like a job that crashes its worker.
func (r *jobReader) read(topic string, o *dispatch.Outcome, batches []byte) (err error) {
	acquired := o.Acquired
	for b := range dispatch.Batches(batches) {
		err = cmp.Or(dispatch.EachRecord(b, func(offset batch.Offset, record batch.Record) {
			for len(acquired) > 0 && acquired[0].Last < offset {
				acquired = acquired[1:]
			}
			if len(acquired) == 0 || offset < acquired[0].First {
				return
			}
			j := pull.Job{
				Receipt: pull.Receipt{Partition: o.Partition, Offset: offset, Lease: r.lease},
				Topic:   topic, Attempt: acquired[0].Count, IsSuspect: r.isSuspect,
			}
			if r.bytes >= r.bytesMax || topic == "" {
				r.surplus = append(r.surplus, j)
				return
			}
			copyRecord(&j, b, record)
			r.jobs, r.bytes = append(r.jobs, j), r.bytes+j.Bytes()
		}), err)
	}
	return err
}

func copyRecord(j *pull.Job, b batch.Batch, r batch.Record) {
	j.Key, j.Value, j.Timestamp = bytes.Clone(r.Key), bytes.Clone(r.Value), b.Timestamp(r)
	o := deadletter.OptionsOf(b, r)
	j.ScheduleID, j.Deadline = bytes.Clone(o.Name), o.Deadline
	_ = r.EachHeader(func(name, value []byte) bool { // The batch's reader has checked the headers.
		j.Headers = append(j.Headers, batch.Header{Key: string(name), Value: bytes.Clone(value)})
		return true
	})
}

// handleSettle settles the partitions concurrently, so that they share a commit.
func (n *Node) handleSettle(
	ctx context.Context, group string, q *[]pull.Settlement,
) (pull.Settled, error) {
	indexes := map[share.Partition][]int{}
	for i, s := range *q {
		indexes[s.Receipt.Partition] = append(indexes[s.Receipt.Partition], i)
	}
	settled := pull.Settled{Results: make([]dispatch.Settled, len(*q))}
	var calls sync.WaitGroup
	for p, own := range indexes {
		// Settle returns within seconds, and calls.Wait below waits for it.
		calls.Go(func() { n.settlePartition(ctx, group, p, *q, own, settled.Results) })
	}
	settled.Lock = host{n}.Settings(group).Lock
	calls.Wait()
	if slices.Contains(settled.Results, dispatch.Lost) {
		n.monitor.wakeUp.Notify() // It reports repeated jobs, and leases do not keep it awake.
	}
	return settled, nil
}

// settlePartition sets the results at the given indexes, unless their outcome is unknown.
func (n *Node) settlePartition(
	ctx context.Context, group string, p share.Partition, all []pull.Settlement, indexes []int,
	results []dispatch.Settled,
) {
	own := make([]dispatch.Settlement, len(indexes))
	for i, at := range indexes {
		s := &all[at]
		own[i] = dispatch.Settlement{
			Lease: s.Receipt.Lease, Offset: s.Receipt.Offset, Type: s.Type, Failure: s.Failure,
		}
	}
	got, _, err := n.Dispatcher.Settle(ctx, group, p, own)
	for i, at := range indexes {
		if err == nil {
			results[at] = got[i]
		} else if errors.Is(err, dispatch.ErrNotSubscribed) { // The group was deleted.
			results[at] = dispatch.Lost
		}
	}
}
