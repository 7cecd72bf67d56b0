package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// leaderWait is how long a batch waits for its partition to have a leader, which outlasts an
	// election. leaderPause is the time between two tries.
	leaderWait, leaderPause = 5 * time.Second, 20 * time.Millisecond
	// appendTimeout limits an append that another broker has forwarded.
	appendTimeout = 10 * time.Second
)

// errNotLeading means that the broker has not touched the batch, so it is safe to send it again.
var errNotLeading = errors.New("this broker does not lead the partition")

// appendMethod forwards a batch to its leader. The forwarding broker has authorized the client.
var appendMethod = cluster.Method[appendRequest, appendResponse]{
	Name: "append for HTTP", Timeout: appendTimeout,
	Errors: []cluster.WireError{
		{Name: "not leading", Err: errNotLeading},
		{Name: "invalid", Err: ErrInvalid},
		{Name: "too large", Err: ErrTooLarge},
		{Name: "refused", Err: ErrRefused},
		{Name: "unavailable", Err: ErrUnavailable},
		{Name: "original has ended", Err: partition.ErrOriginalEnded},
	},
	CheckRequest: func(q *appendRequest) error {
		if len(q.Batch) < batch.HeaderBytes || q.Batch.Count() < 1 || q.Batch.Count() > RecordsMax ||
			q.Batch.ProducerID() != batch.NoProducerID || q.ExtraRun != nil && !q.ExtraRun.IsValid() {
			return fmt.Errorf("%w: the batch is not one of an HTTP request", ErrInvalid)
		}
		return nil
	},
}

type appendRequest struct {
	Topic     metadata.TopicID  `json:"Topic"`
	Partition int32             `json:"Partition"`
	Batch     batch.Batch       `json:"Batch"`
	Owner     staging.Owner     `json:"Owner,omitzero"`
	ExtraRun  *staging.ExtraRun `json:"ExtraRun,omitempty"`
}

type appendResponse struct {
	Receipts []wireReceipt `json:"Receipts"`
	Warnings []string      `json:"Warnings,omitempty"`
}

type wireReceipt struct {
	Fate   staging.FateKind `json:"Fate,omitempty"`
	Due    clock.UnixMs     `json:"Due,omitempty"`
	Offset batch.Offset     `json:"Offset,omitempty"`
}

func (w wireReceipt) receipt() partition.Receipt {
	return partition.Receipt{Kind: w.Fate, Due: w.Due, Offset: w.Offset}
}

// send has the partition's leader append a batch, and returns when the batch is durable.
func (n *Node) send(
	ctx context.Context, topic *metadata.Topic, q *appendRequest,
) (appendResponse, error) {
	for end := n.o.Clock.Elapsed() + leaderWait; ; {
		response, err := n.sendOnce(ctx, topic, q)
		if errors.Is(err, errNotLeading) {
			if n.o.Clock.Elapsed() < end && task.Sleep(n.o.Clock, leaderPause, ctx.Done()) {
				continue
			}
			err = errorf(ErrUnavailable, "it has no leader")
		}
		if err != nil {
			return appendResponse{}, fmt.Errorf("partition %s-%d: %w", topic.Name, q.Partition, err)
		}
		return response, nil
	}
}

func (n *Node) sendOnce(
	ctx context.Context, topic *metadata.Topic, q *appendRequest,
) (response appendResponse, err error) {
	leader := n.peers.LeaderOf(topic, q.Partition).Node
	if leader == topology.NoNode {
		return response, errNotLeading
	}
	switch response, err = appendMethod.At(ctx, n.peers, leader, q); {
	case errors.Is(err, cluster.ErrNoResponse), err != nil && errors.Is(err, ctx.Err()):
		return response, errorf(ErrUnavailable, "its leader, broker %d, has not responded", leader)
	case err == nil && len(response.Receipts) != q.Batch.Count():
		return response, errorf(ErrUnavailable, "its leader, broker %d, has sent %d receipts for %d "+
			"records", leader, len(response.Receipts), q.Batch.Count())
	}
	return response, err
}

// append runs at the partition's leader.
func (n *Node) append(ctx context.Context, q *appendRequest) (response appendResponse, _ error) {
	p, err := n.peers.Leading(q.Topic, q.Partition)
	if err != nil && n.peers.Broker() != nil && !errors.Is(err, partition.ErrOffline) {
		return response, errNotLeading // This broker may also not have opened a new partition yet.
	} else if err != nil {
		return response, n.explain(err)
	}
	receipts := make([]partition.Receipt, q.Batch.Count())
	ack, err := p.Append(ctx, q.Batch, partition.AppendOptions{
		Origin: partition.NewOrigin(), Owner: q.Owner, AllReplicas: true, Receipts: receipts,
		ExtraRun: q.ExtraRun,
	})
	if err != nil {
		return response, n.explain(err)
	}
	select {
	case <-ack.Done():
	case <-ctx.Done():
		return response, n.explain(ctx.Err())
	}
	result, err := ack.Result()
	if err != nil {
		return response, n.explain(err)
	}
	response.Warnings = result.Warnings
	for _, r := range receipts {
		response.Receipts = append(response.Receipts,
			wireReceipt{Fate: r.Kind, Due: r.Due, Offset: r.Offset})
	}
	return response, nil
}

// explain converts an error to one of this package. It hides the text of disk errors and unexpected
// errors, which may have file paths.
func (n *Node) explain(err error) error {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	refusal, isControlError := errors.AsType[*batch.ControlError](err)
	switch {
	case is(partition.ErrOriginalEnded):
		return err
	case is(partition.ErrOffline):
		return errorf(ErrUnavailable, "it is offline; see the server log for the cause")
	case partition.IsTransient(err) && !is(partition.ErrSiblingOffline):
		return errorf(ErrUnavailable, "the server cannot use its disk; see /health")
	case is(context.Canceled, context.DeadlineExceeded):
		return errorf(ErrUnavailable, "the write has timed out, or the server is shutting down")
	case is(partition.ErrClosed, metadata.ErrClosed, metadata.ErrUnknownTopicID,
		partition.ErrUnknownPartition):
		return errorf(ErrUnavailable, "the topic is being deleted, or the server is shutting down")
	case is(partition.ErrNotLeader):
		return errorf(ErrUnavailable, "its leader has changed")
	case is(partition.ErrNotEnoughReplicas, partition.ErrMessageIDClaimed, topology.ErrNoQuorum,
		partition.ErrSiblingOffline, cluster.ErrNoMetadataQuorum, metadata.ErrTopicExists):
		return errorf(ErrUnavailable, "%v", err)
	case is(partition.ErrTooManyPending):
		return errorf(ErrRefused, "%v", err)
	// The plan has made the remaining checks too, but time has passed and configs may have changed.
	case isControlError:
		return invalidf("%v", refusal)
	case is(batch.ErrTooLarge):
		return errorf(ErrTooLarge, "%v", err)
	case is(batch.ErrInvalid, validator.ErrKeyless, validator.ErrInvalidTimestamp):
		return invalidf("%v", err)
	}
	n.o.Logger.Error("cannot store the records of an HTTP request", zap.Error(err))
	return errorf(ErrUnavailable, "internal error; see the server log for the cause")
}
