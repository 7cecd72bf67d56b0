package ingest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// partitionsAtOnce limits the partitions to which one request appends concurrently.
const partitionsAtOnce = 32

// Options configures a Node.
type Options struct {
	Replicas *replication.Manager
	// CreatesTopics is the server's --auto-create-topics.
	CreatesTopics bool
	// Clock times the wait for a leader. The records' times come from Replicas.
	Clock  clock.Clock
	Logger *zap.Logger
	// SampleKeys sees each batch before it is sent, and must not keep it. It may be nil.
	SampleKeys func(t *metadata.Topic, partition int32, b batch.Batch, clientID, principal string)
}

// Node produces records for the HTTP clients of one server. It is safe for concurrent use, and has
// no goroutines that outlive a call.
type Node struct {
	o     Options
	peers *cluster.Peers
	// refusedIn is the second of the last log line about a topic that exceeds a limit.
	refusedIn atomic.Int64
	warnedIn  atomic.Int64 // the same for a warning
}

// Open returns a Node, and registers its RPC handler.
func Open(o Options) *Node {
	n := &Node{o: o, peers: o.Replicas.Peers()}
	appendMethod.Handle(n.peers, n.append)
	return n
}

// Request is a decoded request whose sender may write to its topic.
type Request struct {
	Topic   string
	Records []Record
	Trace   Trace
	// Sender owns the recurring records, and the partitions of a topic that the request creates.
	Sender staging.Owner
	// MayCreate returns an error unless the sender may create the topic.
	MayCreate func() error
	// Created is called when the request has created the topic.
	Created func()
	// ExtraRun is set by the function ExtraRun.
	ExtraRun *staging.ExtraRun
}

// Receipt is the outcome for one record. If Err is nil, the outcome is durable.
type Receipt struct {
	Partition int32
	partition.Receipt
	Err error
}

// Result has a receipt for each record of a request, in order.
type Result struct {
	Receipts []Receipt
	Warnings []string
}

// Produce stores the records of a request. If it returns an error, it has stored none.
func (n *Node) Produce(ctx context.Context, r Request) (Result, error) {
	topic, err := n.findTopic(ctx, &r)
	if err != nil {
		return Result{}, err
	}
	if r.ExtraRun != nil {
		n.prepareExtraRun(&r.Records[0], topic)
	}
	n.keepPartitions(ctx, topic, r.Records)
	to := n.targetOf(topic)
	r.Trace.addTo(r.Records, to.config.MaxMessageBytes)
	parcels, err := to.plan(r.Records)
	if err != nil {
		return Result{}, err
	}
	result := Result{Receipts: make([]Receipt, len(r.Records))}
	warnings := make([][]string, len(r.Records)) // by the first record of each batch
	var senders errgroup.Group
	senders.SetLimit(partitionsAtOnce)
	for index, queue := range parcels {
		senders.Go(func() error {
			var err error // After a failure no batch is sent, because it would overtake the failed one.
			for _, p := range queue {
				var appended appendResponse
				if n.o.SampleKeys != nil {
					n.o.SampleKeys(topic, index, p.batch, r.Sender.ClientID, r.Sender.Principal)
				}
				if err == nil {
					q := &appendRequest{topic.ID, index, p.batch, r.Sender, r.ExtraRun}
					appended, err = n.send(ctx, topic, q)
				}
				for i, at := range p.records {
					result.Receipts[at] = (Receipt{Partition: index, Err: err})
					if err == nil {
						result.Receipts[at].Receipt = appended.Receipts[i].receipt()
					}
				}
				warnings[p.records[0]] = appended.Warnings
			}
			return nil
		})
	}
	_ = senders.Wait() // The errors are in the receipts.
	result.Warnings = slices.Compact(slices.Concat(warnings...))
	n.logWarning(&r, result.Warnings)
	return result, nil
}

// keepPartitions sends each edit that keeps its key straight to the partition of its series, so
// that the receipt names the record which stays. If a lookup fails, the leader passes the edit on.
func (n *Node) keepPartitions(ctx context.Context, topic *metadata.Topic, records []Record) {
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(partitionsAtOnce)
	for i := 0; i < len(records) && len(topic.Partitions) > 1 && ctx.Err() == nil; i++ {
		r := &records[i]
		name := record.NameOf(r.Headers)
		if !name.Declares() || int(r.Partition) >= len(topic.Partitions) {
			continue
		}
		lookups.Go(func() error {
			page, err := n.o.Replicas.ListPending(ctx, pending.Filter{
				Topic: topic.Name, Partition: anyPartition, ID: string(name.ID), Limit: pending.LimitMax,
			})
			if err != nil || len(page.Records) == 0 {
				return err
			}
			// Two partitions have the ID until a replacement has been propagated.
			newest := slices.MaxFunc(page.Records, func(a, b pending.Record) int {
				return cmp.Compare(a.Appended, b.Appended)
			})
			keepsKey := r.Key == nil || newest.Key != nil && bytes.Equal(r.Key, newest.Key)
			if newest.Recurs() && keepsKey && int(newest.Partition) < len(topic.Partitions) {
				r.Partition = newest.Partition
			}
			return nil
		})
	}
	_ = lookups.Wait()
}

// logWarning repeats a warning about a recurring record or a duplicate in the server's log,
// because programs seldom read the warnings of a successful response.
func (n *Node) logWarning(r *Request, warnings []string) {
	i := slices.IndexFunc(warnings, func(w string) bool {
		return strings.HasPrefix(w, partition.RecurringWarning) || w == partition.DuplicateWarning
	})
	if i < 0 {
		return
	}
	if second := int64(n.o.Clock.Elapsed()/time.Second) + 1; n.warnedIn.Swap(second) != second {
		n.o.Logger.Warn("HTTP request accepted with a warning", zap.String("topic", r.Topic),
			zap.String("principal", r.Sender.Principal), zap.String("warning", warnings[i]))
	}
}

func (n *Node) targetOf(topic *metadata.Topic) *target {
	t := &target{
		name: topic.Name, partitions: int32(len(topic.Partitions)), config: n.o.Replicas.ConfigOf(topic),
		now: n.o.Replicas.ClockState().Now,
	}
	t.hasLeader = func(index int32) bool { return n.peers.LeaderOf(topic, index).IsConfirmed }
	t.spare = rand.Int32N(t.partitions)
	for tried := int32(1); tried < t.partitions && !t.hasLeader(t.spare); tried++ {
		t.spare = (t.spare + 1) % t.partitions
	}
	return t
}

// findTopic returns the request's topic. It creates the topic under the rules of Kafka's Metadata
// API.
func (n *Node) findTopic(ctx context.Context, r *Request) (*metadata.Topic, error) {
	if err := metadata.ValidTopicName(r.Topic); err != nil {
		return nil, invalidf("%v", err)
	}
	topic := n.o.Replicas.Image().Topic(r.Topic)
	if metadata.IsReservedTopic(r.Topic) || topic != nil && topic.Internal {
		return nil, invalidf("topic %s is internal, so clients cannot write to it", r.Topic)
	}
	isBeyond := func(one Record) bool { return int(one.Partition) >= len(topic.Partitions) }
	if topic == nil || slices.ContainsFunc(r.Records, isBeyond) {
		// Another broker may have just created the topic or its partition.
		if err := n.peers.Sync(ctx); err != nil {
			return nil, errorf(ErrUnavailable, "cannot look up topic %s, so nothing was stored: %v",
				r.Topic, err)
		}
		topic = n.o.Replicas.Image().Topic(r.Topic)
	}
	if topic != nil {
		return topic, nil
	}
	if !n.o.CreatesTopics {
		return nil, fmt.Errorf("%w: %s; the server has --auto-create-topics off, so create it first",
			metadata.ErrUnknownTopic, r.Topic)
	}
	if err := r.MayCreate(); err != nil {
		return nil, err
	}
	return n.createTopic(ctx, r)
}

// createTopic creates the request's topic, unless that topic would reject the request.
func (n *Node) createTopic(ctx context.Context, r *Request) (*metadata.Topic, error) {
	spec := []replication.TopicSpec{
		{Name: r.Topic, Partitions: -1, ReplicationFactor: -1, Creator: r.Sender.Principal},
	}
	created := n.o.Replicas.CreateTopicsContext(ctx, spec, true)[0]
	if created.Err == nil {
		if _, err := n.targetOf(created.Topic).plan(r.Records); err != nil {
			return nil, err
		}
		// A client that disconnects must not leave a topic without its audit line.
		created = n.o.Replicas.CreateTopicsContext(context.WithoutCancel(ctx), spec, false)[0]
	}
	switch topic := n.o.Replicas.Image().Topic(r.Topic); {
	case created.Err == nil:
		r.Created()
		return created.Topic, nil
	case topic != nil: // Another request has created it first.
		return topic, nil
	case errors.Is(created.Err, metadata.ErrInvalidTopic):
		// The server's message names the other topic, which the client may not be allowed to see.
		return nil, errorf(ErrRefused, "cannot create topic %s: it differs from another topic only in "+
			"'.' and '_'", r.Topic)
	case errors.Is(created.Err, replication.ErrTooManyPartitions):
		if second := int64(n.o.Clock.Elapsed()/time.Second) + 1; n.refusedIn.Swap(second) != second {
			n.o.Logger.Info("cannot create a topic for an HTTP request", zap.String("topic", r.Topic),
				zap.String("principal", r.Sender.Principal), zap.String("client_id", r.Sender.ClientID),
				zap.Error(created.Err))
		}
		return nil, errorf(ErrRefused, "cannot create topic %s: %v", r.Topic, created.Err)
	default:
		return nil, errorf(ErrUnavailable, "cannot create topic %s, so nothing was stored: %v", r.Topic,
			n.explain(created.Err))
	}
}
