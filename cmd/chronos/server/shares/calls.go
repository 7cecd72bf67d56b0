package shares

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// call is something that a node does for any broker. A question that is about a group has its id in
// group.
type call[Q, A any] struct {
	name string
	do   func(n *Node, ctx context.Context, group string, q *Q) (A, error)
}

// question carries the id of a group, which may have any bytes.
type question[Q any] struct {
	Group []byte `json:"Group"`
	Q     *Q     `json:"Q"`
}

// crossing are the errors that are known again at the broker that has asked.
var crossing = []cluster.WireError{
	{Name: "there is no such share group, and the id is taken", Err: share.ErrOtherType},
	{Name: "there is no such share group", Err: share.ErrNotShareGroup},
	{Name: "group is not empty", Err: groups.ErrNonEmptyGroup},
	{Name: "invalid group id", Err: groups.ErrInvalidGroupID},
	{Name: "coordinator limit reached", Err: groups.ErrLimit},
	{Name: "coordinator not available", Err: groups.ErrCoordinatorNotAvailable},
	{Name: "coordinator is loading", Err: groups.ErrCoordinatorLoading},
	{Name: "the dead-letter topic refuses the record", Err: dispatch.ErrLetterRefused},
	{Name: "cannot be done", Err: ErrRefused},
	{Name: "this node does not lead the partition", Err: partition.ErrNotLeader},
	{Name: "not enough in-sync replicas", Err: partition.ErrNotEnoughReplicas},
}

func (c call[Q, A]) verb() cluster.Verb[question[Q], A] {
	return cluster.Verb[question[Q], A]{
		Name: c.name, Errors: crossing, CheckQuestion: validQuestion[Q],
	}
}

func (c call[Q, A]) serve(n *Node) {
	c.verb().Serve(n.o.Replicas.Broker(), func(ctx context.Context, q *question[Q]) (A, error) {
		return c.do(n, ctx, string(q.Group), q.Q)
	})
}

func (c call[Q, A]) at(ctx context.Context, n *Node, node int32, group string, q *Q) (A, error) {
	if node == n.o.Replicas.NodeID() {
		return c.do(n, ctx, group, q)
	}
	return c.verb().Ask(ctx, n.o.Replicas.Broker(), node, &question[Q]{[]byte(group), q})
}

func (c call[Q, A]) atCoordinator(
	ctx context.Context, n *Node, group string, q *Q,
) (a A, err error) {
	node := n.o.Replicas.NodeID()
	if n.o.Replicas.Broker() != nil {
		if node, err = n.o.Coordinator(group); err != nil {
			return a, err
		}
	}
	return c.at(ctx, n, node, group, q)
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

// await returns what begin's callback is given, unless ctx ends first.
func await[A any](ctx context.Context, begin func(reply func(A, error))) (A, error) {
	type outcome struct {
		answer A
		err    error
	}
	done := make(chan outcome, 1)
	begin(func(a A, err error) { done <- outcome{a, err} })
	select {
	case o := <-done:
		return o.answer, o.err
	case <-ctx.Done():
		return outcome{}.answer, ctx.Err()
	}
}

// none is a question or an answer that says nothing.
type none struct{}

var (
	exchangeCall = call[share.Exchange, share.Answer]{"exchange shares", (*Node).exchangeHere}
	appendCall   = call[appendQuestion, none]{"append for shares", (*Node).appendHere}
	offsetsCall  = call[offsetsQuestion, []batch.Offset]{"offsets for shares", (*Node).offsetsHere}
	endsCall     = call[[]share.Partition, []share.EpochEnd]{"ends for shares", (*Node).endsHere}
)

// serve answers the other brokers.
func (n *Node) serve() {
	for _, c := range []interface{ serve(*Node) }{
		exchangeCall, appendCall, offsetsCall, endsCall, readCall, listCall, describeCall, resetCall,
		redrivenCall, progressCall, holdsCall, visitCall, reportCall,
	} {
		c.serve(n)
	}
}

func (n *Node) exchangeHere(
	ctx context.Context, group string, q *share.Exchange,
) (share.Answer, error) {
	return await(ctx, func(reply func(share.Answer, error)) {
		n.o.Groups.ExchangeShares(group, q, reply)
	})
}

// appendQuestion has records with message ids.
type appendQuestion struct {
	To        share.Partition `json:"To"`
	Batch     batch.Batch     `json:"Batch"`
	IsLetters bool            `json:"IsLetters"`
}

// forGood are the refusals of a batch for what is in it.
var forGood = []error{
	batch.ErrTooLarge, batch.ErrInvalid, compression.ErrBomb, validator.ErrKeyless,
	validator.ErrInvalidTimestamp,
}

func (n *Node) appendHere(ctx context.Context, _ string, q *appendQuestion) (none, error) {
	p, err := n.leading(q.To)
	if err != nil {
		return none{}, err
	}
	if c := p.Config(); q.IsLetters && !c.TakesDeadLetters {
		return none{}, fmt.Errorf("topic %s takes none; set %s=true on it", p.Topic(),
			metadata.ConfigDeadLetterQueue)
	}
	ack, err := p.Append(ctx, q.Batch,
		partition.AppendOptions{Origin: partition.NewOrigin(), AllReplicas: true})
	var control *batch.ControlError
	for _, refusal := range forGood {
		if errors.Is(err, refusal) || errors.As(err, &control) {
			return none{}, fmt.Errorf("%w: %w", dispatch.ErrLetterRefused, err)
		}
	}
	if err != nil {
		return none{}, err
	}
	select {
	case <-ack.Done():
		_, err = ack.Result()
		return none{}, err
	case <-ctx.Done():
		return none{}, ctx.Err()
	}
}

// offsetsQuestion asks for the offset of a time, as ListOffsets has them, in some partitions.
type offsetsQuestion struct {
	Partitions []share.Partition `json:"Partitions"`
	Time       int64             `json:"Time"`
}

// offsetsHere answers batch.NoOffset for a partition that it cannot tell of.
func (n *Node) offsetsHere(
	_ context.Context, _ string, q *offsetsQuestion,
) ([]batch.Offset, error) {
	offsets := make([]batch.Offset, len(q.Partitions))
	for i, key := range q.Partitions {
		p, err := n.leading(key)
		if err == nil {
			offsets[i], err = offsetAt(p, q.Time, false)
		}
		if err != nil {
			offsets[i] = batch.NoOffset
		}
	}
	return offsets, nil
}

// Offsets asks the leaders of partitions for the offsets of a time. Those that do not answer are
// left out.
func (n *Node) Offsets(
	ctx context.Context, partitions []share.Partition, time int64,
) map[share.Partition]batch.Offset {
	byLeader := n.byLeader(partitions)
	leaders := slices.Collect(maps.Keys(byLeader))
	responses := make([][]batch.Offset, len(leaders))
	var calls sync.WaitGroup
	for i, leader := range leaders {
		// It is waited for below. A leader that hangs must not use up the time of the others.
		calls.Go(func() {
			responses[i], _ = offsetsCall.at(ctx, n, leader, "", &offsetsQuestion{byLeader[leader], time})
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

// endsHere answers batch.NoLeaderEpoch for a partition that it does not lead.
func (n *Node) endsHere(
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

// How long Date waits for a leader, as for an election or a new partition, and how often it asks.
const (
	dateWaitMax = 3 * time.Second
	datePause   = 50 * time.Millisecond
)

// Date gives starts the epochs of their leaders, where those have reached them. By that a later
// leader finds out whether the log has lost records before a start. So each leader has to answer.
func (n *Node) Date(ctx context.Context, starts []groups.ShareStart) error {
	ctx, cancel := context.WithTimeout(ctx, dateWaitMax)
	defer cancel()
	open := map[share.Partition]*groups.ShareStart{}
	for i := range starts {
		starts[i].LeaderEpoch, open[starts[i].Partition] = batch.NoLeaderEpoch, &starts[i]
	}
	for n.dateOnce(ctx, open); len(open) > 0; n.dateOnce(ctx, open) {
		pause := n.o.Replicas.Clock().NewTimer(datePause)
		select {
		case <-pause.C():
		case <-ctx.Done():
			pause.Stop()
			return n.undated(slices.MinFunc(slices.Collect(maps.Keys(open)), share.Partition.Compare))
		}
	}
	return nil
}

// dateOnce takes out of open those whose leaders answer.
func (n *Node) dateOnce(ctx context.Context, open map[share.Partition]*groups.ShareStart) {
	for leader, led := range n.byLeader(slices.Collect(maps.Keys(open))) {
		ends, _ := endsCall.at(ctx, n, leader, "", &led)
		for i := range min(len(ends), len(led)) {
			if ends[i].Epoch == batch.NoLeaderEpoch {
				continue
			}
			if s := open[led[i]]; s.Offset <= ends[i].End {
				s.LeaderEpoch = ends[i].Epoch
			}
			delete(open, led[i])
		}
	}
}

// undated has a retriable code that a coordinator may give. franz-go leaves the retry to its user.
func (n *Node) undated(p share.Partition) error {
	name := "a deleted topic"
	if topic := n.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic)); topic != nil {
		name = fmt.Sprintf("%s-%d", topic.Name, p.Index)
	}
	return fmt.Errorf("%w: no leader answers for %s; nothing was reset, so ask again",
		groups.ErrCoordinatorLoading, name)
}
