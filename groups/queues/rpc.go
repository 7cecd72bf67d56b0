package queues

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// call defines an RPC with request type Q and response type A. name identifies it on the wire. The
// handler's group argument is empty unless the request concerns a share group.
type call[Q, A any] struct {
	name   string
	handle func(n *Node, ctx context.Context, group string, q *Q) (A, error)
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
	{Name: "remote storage has not supplied the records", Err: errRemote},
}

func (c call[Q, A]) method() cluster.Method[envelope[Q], A] {
	return cluster.Method[envelope[Q], A]{
		Name: c.name, Errors: wireErrors, CheckRequest: validateRequest[Q],
	}
}

func (c call[Q, A]) serve(n *Node) {
	c.method().Serve(n.o.Replicas.Broker(), func(ctx context.Context, q *envelope[Q]) (A, error) {
		return c.handle(n, ctx, string(q.Group), q.Q)
	})
}

// at runs the RPC on the given broker. It calls the handler directly if that broker is this node.
func (c call[Q, A]) at(ctx context.Context, n *Node, node int32, group string, q *Q) (A, error) {
	if node == n.o.Replicas.NodeID() {
		return c.handle(n, ctx, group, q)
	}
	pending := c.method().Begin(n.o.Replicas.Broker(), node, &envelope[Q]{[]byte(group), q})
	a, err := pending.Wait(ctx)
	if errors.Is(err, cluster.ErrOlderBroker) {
		err = &olderBrokerError{err, node}
	}
	return a, err
}

// olderBrokerError means that a broker of an older version has refused an RPC. It does that with a
// method that it does not know, but also while it starts or stops.
type olderBrokerError struct {
	error
	node int32
}

// Unwrap returns the error of the RPC.
func (e *olderBrokerError) Unwrap() error { return e.error }

func (c call[Q, A]) atCoordinator(
	ctx context.Context, n *Node, group string, q *Q,
) (a A, err error) {
	node, err := n.coordinatorOf(group)
	if err != nil {
		return a, err
	}
	return c.at(ctx, n, node, group, q)
}

func (n *Node) coordinatorOf(group string) (int32, error) {
	if n.o.Replicas.Broker() == nil {
		return n.o.Replicas.NodeID(), nil
	}
	return n.o.Coordinator(group)
}

func (c call[Q, A]) atLeader(ctx context.Context, n *Node, p share.Partition, q *Q) (A, error) {
	return c.at(ctx, n, n.leaderOf(p), "", q)
}

func (n *Node) leaderOf(p share.Partition) int32 {
	b := n.o.Replicas.Broker()
	if b == nil {
		return n.o.Replicas.NodeID()
	}
	return b.View().LeaderOf(n.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)), p.Index).Node
}

// await calls start and waits for the result that is passed to reply, or until ctx ends.
func await[A any](ctx context.Context, start func(reply func(A, error))) (A, error) {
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
	exchangeCall = call[share.Exchange, share.ExchangeResponse]{
		"exchange shares", (*Node).handleExchange,
	}
	appendCall  = call[appendRequest, none]{"append for shares", (*Node).handleAppend}
	offsetsCall = call[offsetsRequest, []batch.Offset]{"offsets for shares", (*Node).handleOffsets}
	endsCall    = call[[]share.Partition, []share.EpochEnd]{"ends for shares", (*Node).handleEnds}
)

// serve registers the RPC handlers.
func (n *Node) serve() {
	for _, c := range []interface{ serve(*Node) }{
		exchangeCall, appendCall, offsetsCall, endsCall, readCall, listCall, describeCall, resetCall,
		redrivenCall, progressCall, holdsCall, visitCall, reportCall, redrivesCall, jobsCall,
		changeJobCall, busyCall, cancelCall, countCall, leaseCall, settleCall, resetAsCall,
		changeJobsCall, keysCall, storedJobsCall, jobHistoriesCall,
	} {
		c.serve(n)
	}
}

func (n *Node) handleExchange(
	ctx context.Context, group string, q *share.Exchange,
) (share.ExchangeResponse, error) {
	return await(ctx, func(reply func(share.ExchangeResponse, error)) {
		n.o.Groups.ExchangeShares(group, q, reply)
	})
}

// appendRequest asks a leader to append dead letters or redriven records. The records carry message
// IDs, so that a retry can be deduplicated.
type appendRequest struct {
	To            share.Partition `json:"To"`
	Batch         batch.Batch     `json:"Batch"`
	IsDeadLetters bool            `json:"IsLetters"`
	Originals     *originals      `json:"Originals,omitempty"` // an older leader ignores them
}

// permanentErrors lists the append errors that a batch's content causes, which a retry cannot fix.
var permanentErrors = []error{
	batch.ErrTooLarge, batch.ErrInvalid, compression.ErrBomb, validator.ErrKeyless,
	validator.ErrInvalidTimestamp,
}

func (n *Node) handleAppend(ctx context.Context, _ string, q *appendRequest) (none, error) {
	p, err := n.leading(q.To)
	if err != nil {
		return none{}, err
	}
	if c := p.Config(); q.IsDeadLetters && !c.AcceptsDeadLetters {
		return none{}, fmt.Errorf("topic %s does not accept dead letters; set %s=true on it", p.Topic(),
			metadata.ConfigDeadLetterQueue)
	}
	ack, err := p.Append(ctx, q.Batch,
		partition.AppendOptions{Origin: partition.NewOrigin(), AllReplicas: true})
	var control *batch.ControlError
	for _, refusal := range permanentErrors {
		if errors.Is(err, refusal) || errors.As(err, &control) {
			return none{}, fmt.Errorf("%w: %w", dispatch.ErrLetterRejected, err)
		}
	}
	if err != nil {
		return none{}, err
	}
	select {
	case <-ack.Done():
		appended, err := ack.Result()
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
		p, err := n.leading(q.Partitions[i])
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
	byLeader := n.byLeader(q.Partitions)
	leaders := slices.Collect(maps.Keys(byLeader))
	responses := make([][]batch.Offset, len(leaders))
	var calls sync.WaitGroup
	for i, leader := range leaders {
		// Ask concurrently so that a hung leader does not delay the others, and wait below.
		calls.Go(func() {
			responses[i], _ = offsetsCall.at(ctx, n, leader, "",
				&offsetsRequest{byLeader[leader], q.Time, q.Waits})
		})
	}
	calls.Wait()
	found := map[share.Partition]batch.Offset{}
	for at, offsets := range responses {
		led := byLeader[leaders[at]]
		for i := range min(len(offsets), len(led)) {
			if offsets[i] >= 0 {
				found[led[i]] = offsets[i]
			}
		}
	}
	return found
}

func (n *Node) byLeader(partitions []share.Partition) map[int32][]share.Partition {
	led := map[int32][]share.Partition{}
	for _, p := range partitions {
		leader := n.leaderOf(p)
		led[leader] = append(led[leader], p)
	}
	return led
}

// handleEnds returns each partition's leader epoch and high watermark. The epoch is
// batch.NoLeaderEpoch if this node is not the leader.
func (n *Node) handleEnds(
	_ context.Context, _ string, q *[]share.Partition,
) ([]share.EpochEnd, error) {
	ends := make([]share.EpochEnd, len(*q))
	for i, key := range *q {
		ends[i].Epoch = batch.NoLeaderEpoch
		if l, err := (host{n}).Open(key); err == nil {
			if end := l.End(false); l.Check() == nil {
				ends[i] = share.EpochEnd{Epoch: l.LeaderEpoch(), End: end}
			}
		}
	}
	return ends, nil
}

// The timeout and the retry interval for fetching leader epochs. A leader may be missing during an
// election or just after a partition is created.
const (
	epochTimeout       = 3 * time.Second
	epochRetryInterval = 50 * time.Millisecond
)

// FillLeaderEpochs sets the LeaderEpoch of each start offset to the partition's current epoch,
// unless the offset is beyond the high watermark. A later leader uses the epoch to detect that the
// log has lost records before that offset. The call therefore fails unless every leader responds.
func (n *Node) FillLeaderEpochs(ctx context.Context, starts []groups.ShareStart) error {
	ctx, cancel := context.WithTimeout(ctx, epochTimeout)
	defer cancel()
	remaining := map[share.Partition]*groups.ShareStart{}
	for i := range starts {
		starts[i].LeaderEpoch, remaining[starts[i].Partition] = batch.NoLeaderEpoch, &starts[i]
	}
	for n.fetchEpochs(ctx, remaining); len(remaining) > 0; n.fetchEpochs(ctx, remaining) {
		pause := n.o.Replicas.Clock().NewTimer(epochRetryInterval)
		select {
		case <-pause.C():
		case <-ctx.Done():
			pause.Stop()
			return n.noLeaderError(slices.MinFunc(slices.Collect(maps.Keys(remaining)),
				share.Partition.Compare))
		}
	}
	return nil
}

// fetchEpochs asks each leader once, and removes the partitions that got a response from remaining.
func (n *Node) fetchEpochs(ctx context.Context, remaining map[share.Partition]*groups.ShareStart) {
	for leader, led := range n.byLeader(slices.Collect(maps.Keys(remaining))) {
		ends, _ := endsCall.at(ctx, n, leader, "", &led)
		for i := range min(len(ends), len(led)) {
			if ends[i].Epoch == batch.NoLeaderEpoch {
				continue
			}
			if s := remaining[led[i]]; s.Offset <= ends[i].End {
				s.LeaderEpoch = ends[i].Epoch
			}
			delete(remaining, led[i])
		}
	}
}

// noLeaderError returns an error with a retriable code that a coordinator may send. The message
// asks for a retry, because franz-go leaves the retry to the application.
func (n *Node) noLeaderError(p share.Partition) error {
	name := "a deleted topic"
	if topic := n.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)); topic != nil {
		name = fmt.Sprintf("%s-%d", topic.Name, p.Index)
	}
	return fmt.Errorf("%w: no leader responds for %s; nothing was reset, so try again",
		groups.ErrCoordinatorLoading, name)
}
