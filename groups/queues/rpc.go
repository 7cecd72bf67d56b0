package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/jobindex"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Call defines an RPC of the queues, with request type Q and response type A.
type Call[Q, A any] struct {
	// Name is part of the protocol and must not be reworded.
	Name string
	// Check, if not nil, validates a request from another broker. A coordinator could otherwise store
	// a state that it cannot load again. A share.State validates itself when it is decoded.
	Check func(q *Q) error
}

// envelope wraps a request with its group ID, which need not be valid UTF-8.
type envelope[Q any] struct {
	Group []byte `json:"Group"`
	Q     *Q     `json:"Q"`
}

// wireErrors lists the errors that keep their identity across an RPC, so that the caller can use
// errors.Is.
var wireErrors = []cluster.WireError{
	{Name: "there is no such share group, and the id is taken", Err: share.ErrOtherType},
	{Name: "there is no such share group", Err: share.ErrNotShareGroup},
	{Name: "group is not empty", Err: groups.ErrNonEmptyGroup},
	{Name: "invalid group id", Err: groups.ErrInvalidGroupID},
	{Name: "coordinator limit reached", Err: groups.ErrLimit},
	{Name: "coordinator not available", Err: groups.ErrCoordinatorNotAvailable},
	{Name: "coordinator is loading", Err: groups.ErrCoordinatorLoading},
	{Name: "the dead-letter topic refuses the record", Err: dispatch.ErrLetterRejected},
	{Name: "cannot be done", Err: ErrRefused},
	{Name: "this node does not lead the partition", Err: partition.ErrNotLeader},
	{Name: "not enough in-sync replicas", Err: partition.ErrNotEnoughReplicas},
	{Name: "no such job", Err: ledger.ErrUnknownJob},
	{Name: "the job cannot be changed now", Err: ledger.ErrJobState},
	{Name: "the dead letter is done", Err: deadletter.ErrDone},
	{Name: "the dead letter is claimed", Err: deadletter.ErrClaimed},
	{Name: "the redrives are too fragmented", Err: deadletter.ErrFragmented},
	{Name: "temporarily unavailable", Err: ErrUnavailable},
	{Name: "remote storage has not supplied the records", Err: ErrRemote},
}

func (c Call[Q, A]) method() cluster.Method[envelope[Q], A] {
	return cluster.Method[envelope[Q], A]{Name: c.Name, Errors: wireErrors, CheckRequest: c.check}
}

func (c Call[Q, A]) check(q *envelope[Q]) error {
	switch {
	case q.Q == nil:
		return fmt.Errorf("%w: the request is empty", ErrRefused)
	case c.Check == nil:
		return nil
	}
	return c.Check(q.Q)
}

// Handle registers the handler. Its group is empty unless the request concerns one share group.
func (c Call[Q, A]) Handle(n *Node, fn func(ctx context.Context, group string, q *Q) (A, error)) {
	c.method().Handle(n.peers, func(ctx context.Context, q *envelope[Q]) (A, error) {
		return fn(ctx, string(q.Group), q.Q)
	})
}

// At runs the RPC on one node.
func (c Call[Q, A]) At(ctx context.Context, n *Node, node int32, group string, q *Q) (A, error) {
	return c.method().At(ctx, n.peers, node, &envelope[Q]{[]byte(group), q})
}

// AtCoordinator runs the RPC on a group's coordinator.
func (c Call[Q, A]) AtCoordinator(ctx context.Context, n *Node, group string, q *Q) (a A, _ error) {
	node, err := n.CoordinatorOf(group)
	if err != nil {
		return a, err
	}
	return c.At(ctx, n, node, group, q)
}

// AtLeader runs the RPC on a partition's leader.
func (c Call[Q, A]) AtLeader(ctx context.Context, n *Node, p share.Partition, q *Q) (A, error) {
	return c.At(ctx, n, n.LeaderOf(p), "", q)
}

// Each sends each node its request. See cluster.Method.Each.
func (c Call[Q, A]) Each(n *Node, requests map[int32]Q) cluster.Calls[A] {
	wrapped := map[int32]*envelope[Q]{}
	for node, q := range requests {
		wrapped[node] = &envelope[Q]{[]byte{}, &q}
	}
	return c.method().Each(n.peers, wrapped)
}

func (c Call[Q, A]) toAll(n *Node, nodes []int32, group string, q *Q) cluster.Calls[A] {
	return c.method().Each(n.peers, cluster.ToAll(nodes, &envelope[Q]{[]byte(group), q}))
}

// CoordinatorOf returns the node that coordinates a group.
func (n *Node) CoordinatorOf(group string) (int32, error) {
	if n.peers.Broker() == nil {
		return n.peers.Self(), nil
	}
	return n.o.Coordinator(group)
}

// LeaderOf returns the node that leads a partition, or topology.NoNode.
func (n *Node) LeaderOf(p share.Partition) int32 {
	return n.peers.LeaderOf(TopicOf(n.o.Replicas.Image(), p), p.Index).Node
}

// Await calls start and waits for the result that is passed to reply, or until ctx ends.
func Await[A any](ctx context.Context, start func(reply func(A, error))) (A, error) {
	type outcome struct {
		result A
		err    error
	}
	done := make(chan outcome, 1)
	start(func(a A, err error) { done <- outcome{a, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return outcome{}.result, ctx.Err()
	}
}

// none is an empty request or response.
type none struct{}

var (
	exchangeCall = Call[share.Exchange, share.ExchangeResponse]{
		Name: "exchange shares", Check: validExchange,
	}
	appendCall  = Call[appendRequest, none]{Name: "append for shares"}
	offsetsCall = Call[offsetsRequest, []batch.Offset]{Name: "offsets for shares"}
)

// serve registers the RPC handlers.
func (n *Node) serve() {
	appendCall.Handle(n, n.handleAppend)
	busyCall.Handle(n, n.handleBusy)
	cancelCall.Handle(n, n.handleCancel)
	describeCall.Handle(n, n.handleDescribe)
	endsCall.Handle(n, n.handleEnds)
	exchangeCall.Handle(n, n.handleExchange)
	holdsCall.Handle(n, n.handleHolds)
	keysCall.Handle(n, n.handleKeys)
	leaseCall.Handle(n, n.handleLease)
	listCall.Handle(n, n.handleList)
	offsetsCall.Handle(n, n.handleOffsets)
	probeCall.Handle(n, n.handleProbe)
	progressCall.Handle(n, n.handleProgress)
	reserveCall.Handle(n, n.handleReservation)
	reportCall.Handle(n, n.handleReport)
	resetAsCall.Handle(n, n.handleResetAs)
	resetCall.Handle(n, n.handleReset)
	settleCall.Handle(n, n.handleSettle)
	trailCall.Handle(n, n.handleTrail)
	visitCall.Handle(n, n.handleVisit)
	voidCall.Handle(n, n.handleVoid)
}

func validExchange(q *share.Exchange) (err error) {
	for _, c := range q.Claims {
		err = cmp.Or(err, ValidStart(c.Partition, c.Start))
	}
	if q.Flow != nil {
		err = cmp.Or(err, q.Flow.Validate())
	}
	return err
}

// ValidStart checks a position that a coordinator is asked to store.
func ValidStart(p share.Partition, offset batch.Offset) error {
	if p.Index < 0 || offset < 0 {
		return fmt.Errorf("%w: invalid offset %d or partition %d", ErrRefused, offset, p.Index)
	}
	return nil
}

func validBaseline(p entry.Position) error {
	if p.Epoch < 0 || p.Offset < 0 {
		return fmt.Errorf("%w: invalid baseline %s", ErrRefused, p)
	}
	return nil
}

func (n *Node) handleExchange(
	ctx context.Context, group string, q *share.Exchange,
) (share.ExchangeResponse, error) {
	return Await(ctx, func(reply func(share.ExchangeResponse, error)) {
		n.o.Groups.ExchangeShares(group, q, reply)
	})
}

// appendRequest asks a leader to append dead letters or redriven records. The records carry message
// IDs, so that a retry can be deduplicated.
type appendRequest struct {
	To            share.Partition `json:"To"`
	Batch         batch.Batch     `json:"Batch"`
	IsDeadLetters bool            `json:"IsLetters"`
	Originals     *originals      `json:"Originals,omitempty"`
}

// permanentErrors lists the append errors that a batch's content causes, which a retry cannot fix.
var permanentErrors = []error{
	batch.ErrTooLarge, batch.ErrInvalid, compression.ErrBomb, validator.ErrKeyless,
	validator.ErrInvalidTimestamp,
}

func (n *Node) handleAppend(ctx context.Context, _ string, q *appendRequest) (none, error) {
	p, err := n.Leading(q.To)
	if err != nil {
		return none{}, err
	}
	if c := p.Config(); q.IsDeadLetters && !c.AcceptsDeadLetters {
		return none{}, fmt.Errorf("topic %s does not accept dead letters; set %s=true on it", p.Topic(),
			metadata.ConfigDeadLetterQueue)
	}
	ack, err := p.Append(ctx, q.Batch,
		partition.AppendOptions{Origin: partition.NewOrigin(), AllReplicas: true, IsCopy: true})
	var control *batch.ControlError
	for _, refusal := range permanentErrors {
		if errors.Is(err, refusal) || errors.As(err, &control) {
			return none{}, fmt.Errorf("%w: %w", dispatch.ErrLetterRejected, err)
		}
	}
	if errors.Is(err, partition.ErrTooManyPending) {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err != nil {
		return none{}, err
	}
	if !q.IsDeadLetters {
		expectRedriven(p, q.Batch)
	}
	select {
	case <-ack.Done():
		appended, err := ack.Result()
		if err == nil && q.IsDeadLetters {
			n.lookups.prepare(ledIndex{p, jobindex.Letters}, p.LocalStart())
		}
		if err == nil && q.Originals != nil {
			n.recordRedrives(ctx, p, q, appended.BaseOffset)
		}
		return none{}, err
	case <-ctx.Done():
		return none{}, ctx.Err()
	}
}

// offsetsRequest asks for the offset of a ListOffsets timestamp in each of the partitions.
type offsetsRequest struct {
	Partitions []share.Partition `json:"Partitions"`
	Time       int64             `json:"Time"`
	// Waits lets a search of remote records wait for its downloads.
	Waits bool `json:"Waits,omitempty"`
}

// handleOffsets returns one offset per partition, or batch.NoOffset if the lookup fails.
func (n *Node) handleOffsets(
	ctx context.Context, _ string, q *offsetsRequest,
) ([]batch.Offset, error) {
	offsets := make([]batch.Offset, len(q.Partitions))
	ctx, cancel := context.WithTimeout(ctx, dispatch.DownloadWaitMax)
	defer cancel()
	if !q.Waits {
		cancel()
	}
	tier.AwaitAll(ctx, nil, len(offsets), func(i int) error {
		p, err := n.Leading(q.Partitions[i])
		if err == nil {
			offsets[i], err = p.OffsetAt(q.Time, false)
		}
		if err != nil {
			offsets[i] = batch.NoOffset
		}
		return err
	})
	return offsets, nil
}

// Offsets asks the partitions' leaders for the offsets of a ListOffsets timestamp. It omits the
// partitions whose leader does not respond.
func (n *Node) Offsets(
	ctx context.Context, partitions []share.Partition, time int64,
) map[share.Partition]batch.Offset {
	return n.askOffsets(ctx, offsetsRequest{partitions, time, time >= 0})
}

func (n *Node) askOffsets(ctx context.Context, q offsetsRequest) map[share.Partition]batch.Offset {
	requests, found := map[int32]offsetsRequest{}, map[share.Partition]batch.Offset{}
	for leader, led := range n.ByLeader(q.Partitions) {
		requests[leader] = offsetsRequest{led, q.Time, q.Waits}
	}
	for _, r := range offsetsCall.Each(n, requests).Wait(ctx) {
		led, offsets := requests[r.Node].Partitions, r.Response
		for i := range min(len(offsets), len(led)) {
			if offsets[i] >= 0 {
				found[led[i]] = offsets[i]
			}
		}
	}
	return found
}

// ByLeader groups partitions by the result of LeaderOf.
func (n *Node) ByLeader(partitions []share.Partition) map[int32][]share.Partition {
	led := map[int32][]share.Partition{}
	for _, p := range partitions {
		leader := n.LeaderOf(p)
		led[leader] = append(led[leader], p)
	}
	return led
}
