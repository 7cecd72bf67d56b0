package pending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	// leaderTimeout bounds the wait for a partition to get a leader. It is longer than an election.
	leaderTimeout = 4 * time.Second
	// partialTimeout bounds the wait for the leaders if a partial result will do.
	partialTimeout = time.Second
	// requestTimeout bounds a leader's work on one request.
	requestTimeout = 15 * time.Second
	// offlineNamedMax bounds the offline partitions that a result names.
	offlineNamedMax = 100
)

var (
	// errRetry means that the called broker is not the leader, or is not ready yet.
	errRetry = errors.New("ask the leader again")
	// errFault wraps unexpected errors. The caller would take an error without a wire name for a lost
	// call.
	errFault = errors.New("a broker has failed")

	// wireErrors are the errors that errors.Is still recognizes after an RPC.
	wireErrors = []cluster.WireError{
		{Name: "not pending", Err: ErrNotPending},
		{Name: "not a cursor of this server", Err: ErrBadCursor},
		{Name: "invalid filter of pending records", Err: ErrBadFilter},
		{Name: "due time is out of the topic's range", Err: ErrInvalidDue},
		{Name: "stale preview", Err: ErrStale},
		{Name: "not served now", Err: ErrUnavailable},
		{Name: "ask the leader again", Err: errRetry},
		{Name: "a broker has failed", Err: errFault},
		{Name: "unknown topic", Err: metadata.ErrUnknownTopic},
		{Name: "unknown partition", Err: partition.ErrUnknownPartition},
		{Name: "not enough in-sync replicas", Err: partition.ErrNotEnoughReplicas},
		{Name: "context deadline exceeded", Err: context.DeadlineExceeded},
	}
)

// scope selects the partitions of a request.
type scope struct {
	Topic     string `json:"Topic"`     // empty: all
	Partition int32  `json:"Partition"` // -1: all
	From      int32  `json:"From"`      // the first partition index to include
	// Topics replaces Topic unless it is nil. An empty list selects nothing. See listedTopics.
	Topics []string `json:"Topics,omitzero"`
}

// each calls visit for each partition of the image that is in the scope.
func (s scope) each(image *metadata.Image, visit func(t *metadata.Topic, index int32)) error {
	topics, err := s.topics(image)
	for _, t := range topics {
		for i := max(s.From, 0); int(i) < len(t.Partitions); i++ {
			if s.Partition < 0 || i == s.Partition {
				visit(t, i)
			}
		}
	}
	return err
}

// request asks a leader to run an operation.
type request[Q any] struct {
	target
	Body Q `json:"What"`
}

// target has the partitions that the leader of some Raft groups is asked to handle.
type target struct {
	Scope   scope                     `json:"Scope"`
	Version metadata.Version          `json:"Version"` // the metadata version that the sender used
	Groups  []metadata.ReplicaGroupID `json:"Groups"`
	// Done lists, in order, the partitions that have responded before a regroup put them into Groups.
	Done []metadata.PartitionNumber `json:"Done,omitempty"`
}

// each visits the partitions in the scope that have not responded yet.
func (q *target) each(image *metadata.Image, visit func(t *metadata.Topic, index int32)) error {
	return q.Scope.each(image, func(t *metadata.Topic, index int32) {
		if _, isDone := slices.BinarySearch(q.Done, t.Partitions[index].Number); !isDone {
			visit(t, index)
		}
	})
}

// hasDeleted reports whether a regroup has replaced one of the Raft groups, or it was deleted.
func hasDeleted(image *metadata.Image, groups []metadata.ReplicaGroupID) bool {
	return slices.ContainsFunc(groups, func(id metadata.ReplicaGroupID) bool {
		return image.ReplicaGroup(id) == nil
	})
}

// fanOut is an operation that each leader runs on its own partitions. Each operation has its own
// copy of these methods, so they only convert the types, and a gathering does the work.
type fanOut[Q, A any] struct {
	name string
	do   func(ctx context.Context, n *leaderView, body Q) (A, error)
}

// effect is implemented by the response of an operation whose result changes when it is repeated.
type effect interface{ isDone() bool }

func (e fanOut[Q, A]) method() cluster.Method[request[Q], A] {
	return cluster.Method[request[Q], A]{Name: e.name, Errors: wireErrors, Timeout: requestTimeout}
}

// gather calls the leaders of all partitions in a scope. Each partition is covered by exactly one
// response. With an error it also returns the responses that did arrive.
func (e fanOut[Q, A]) gather(
	ctx context.Context, c *Operations, s scope, body Q,
) ([]A, Gaps, error) {
	g := e.newGathering(c, s, body)
	err := g.run(ctx)
	return responsesOf[A](g), g.gaps, err
}

// gatherSome is like gather, but waits only for partialTimeout, and does not call the brokers in
// skip.
func (e fanOut[Q, A]) gatherSome(
	ctx context.Context, c *Operations, s scope, body Q, skip []int32,
) ([]A, Gaps, error) {
	g := e.newGathering(c, s, body)
	g.skipped = slices.Clone(skip)
	if err := g.runPartial(ctx, partialTimeout); err != nil {
		return nil, Gaps{}, err
	}
	g.gaps.Unreachable = g.unreachable()
	return responsesOf[A](g), g.gaps, nil
}

// newGathering is not inlined, because each caller would get its own copy of the closures.
//
//go:noinline
func (e fanOut[Q, A]) newGathering(c *Operations, s scope, body Q) *gathering {
	g := &gathering{c: c, b: c.peers.Broker(), target: target{Scope: s}}
	g.do = func(ctx context.Context, n *leaderView) (any, error) { return e.do(ctx, n, body) }
	g.call = func(ctx context.Context, targets map[int32]target) (all []cluster.Reply[any]) {
		requests := map[int32]*request[Q]{}
		for node, t := range targets {
			requests[node] = &request[Q]{t, body}
		}
		for _, r := range e.method().Each(c.peers, requests).Wait(ctx) {
			all = append(all, cluster.Reply[any]{Node: r.Node, Response: r.Response, Err: r.Err})
		}
		return all
	}
	return g
}

func responsesOf[A any](g *gathering) (all []A) {
	for _, response := range g.responses {
		all = append(all, response.(A))
	}
	return all
}

// run collects the responses of all leaders.
func (g *gathering) run(ctx context.Context) error {
	if err := g.begin(ctx); err != nil {
		return err
	}
	if g.b == nil {
		g.runAlone(ctx)
	} else if err := g.b.Retry(ctx, leaderTimeout, func() bool { return g.round(ctx) }); err != nil {
		return err
	}
	if g.err == nil && len(g.remaining) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(g.remaining)))
		g.err = fmt.Errorf("%w: partition %s has no reachable leader; run chronos cluster status to "+
			"see which brokers are down", ErrUnavailable, g.remaining[first])
	}
	return g.err
}

// runAlone replaces the rounds on a single node, which has no leader to wait for. Nothing can take
// over an offline partition there, so the operation serves the others.
func (g *gathering) runAlone(ctx context.Context) {
	n := g.c.newLeaderView(g.image)
	_ = g.target.each(g.image, func(t *metadata.Topic, index int32) { // The plan had no error.
		p, err := g.c.peers.Leading(t.ID, index)
		n.parts[t.Partitions[index].Number] = ledPartition{p, err}
		if errors.Is(err, partition.ErrOffline) && !t.Internal && len(g.gaps.Offline) < offlineNamedMax {
			g.gaps.Offline = append(g.gaps.Offline, fmt.Sprintf("%s-%d", t.Name, index))
		}
	})
	response, err := g.do(ctx, n)
	g.responses, g.remaining, g.err = []any{response}, nil, err
}

// unreachable returns the brokers whose partitions have not responded.
func (g *gathering) unreachable() (nodes []int32) {
	for id := range g.remaining {
		nodes = append(nodes, g.c.blamedFor(id)...)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// runPartial collects the responses that arrive within the timeout.
func (g *gathering) runPartial(ctx context.Context, timeout time.Duration) error {
	if err := g.begin(ctx); err != nil {
		return err
	}
	if g.b == nil {
		g.runAlone(ctx)
		return cmp.Or(g.err, ctx.Err())
	}
	g.isPartial = true
	short, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := g.b.Retry(short, timeout, func() bool { return g.round(short) })
	if short.Err() != nil {
		err = ctx.Err()
	}
	return cmp.Or(g.err, err)
}

// blamedFor returns the leader of a Raft group that has not responded. If the group has no working
// leader, it returns the members that are down, or else all members.
func (c *Operations) blamedFor(id metadata.ReplicaGroupID) []int32 {
	view := c.peers.Broker().View()
	leader := view.Leadership(id).Node
	if leader != topology.NoNode && !view.LacksQuorum(id) {
		return []int32{leader}
	}
	var members []int32
	if g := view.Image.ReplicaGroup(id); g != nil {
		for _, m := range g.Members {
			members = append(members, m.Node)
		}
	}
	if down := slices.DeleteFunc(slices.Clone(members), view.IsAlive); len(down) > 0 {
		return down
	}
	return members
}

func (g *gathering) begin(ctx context.Context) error {
	if g.plan(g.c.node.Image()) == nil {
		return nil
	}
	if err := g.c.SyncPartitions(ctx); err != nil { // Another broker may have just created the topic.
		return err
	}
	return g.plan(g.c.node.Image())
}

// gathering is the state of one call of gather.
type gathering struct {
	// do runs the operation on a single node, and call on the leaders.
	do   func(ctx context.Context, n *leaderView) (any, error)
	call func(ctx context.Context, targets map[int32]target) []cluster.Reply[any]

	c      *Operations
	b      *cluster.Broker // nil on a single node
	image  *metadata.Image // the metadata that the last plan has used
	target target
	// remaining maps each Raft group that has not responded to the name of one of its partitions, for
	// the error message.
	remaining      map[metadata.ReplicaGroupID]string
	responses      []any
	gaps           Gaps
	err            error // the first permanent error
	wasInterrupted bool  // an earlier call had an unknown outcome

	isPartial bool    // a partial result will do
	skipped   []int32 // the brokers that are not called any more
}

func (g *gathering) plan(image *metadata.Image) error {
	g.target.Version, g.remaining = image.Version(), map[metadata.ReplicaGroupID]string{}
	g.image = image
	return g.target.each(image, func(t *metadata.Topic, index int32) {
		if id := t.Partitions[index].Group; g.remaining[id] == "" {
			g.remaining[id] = fmt.Sprintf("%s-%d", t.Name, index)
		}
	})
}

// followRegroups plans again if a remaining Raft group no longer exists.
func (g *gathering) followRegroups() error {
	image := g.c.node.Image()
	if !hasDeleted(image, slices.Collect(maps.Keys(g.remaining))) {
		return nil
	}
	done := slices.Clone(g.target.Done)
	_ = g.target.each(g.image, func(t *metadata.Topic, index int32) { // The plan had no error.
		if meta := &t.Partitions[index]; g.remaining[meta.Group] == "" {
			done = append(done, meta.Number)
		}
	})
	slices.Sort(done)
	g.target.Done = done
	return g.plan(image)
}

// round calls the leaders of the remaining Raft groups. isOver reports that another round is
// unnecessary or cannot succeed.
func (g *gathering) round(ctx context.Context) (isOver bool) {
	g.err = g.followRegroups()
	if g.err != nil {
		return true
	}
	view, targets := g.b.View(), map[int32]target{}
	for _, id := range slices.Sorted(maps.Keys(g.remaining)) {
		if node := view.Leadership(id).Node; !slices.Contains(g.skipped, node) {
			t := g.target
			t.Groups = append(targets[node].Groups, id)
			targets[node] = t
		}
	}
	isOver = true
	for _, r := range g.call(ctx, targets) {
		response, err, asked := r.Response, r.Err, targets[r.Node].Groups
		switch e, isEffect := response.(effect); {
		case err == nil && isEffect && !e.isDone() && g.wasInterrupted:
			g.err = fmt.Errorf(
				"%w: the leader changed during the request, and the previous leader may have executed it",
				ErrUnavailable)
		case err == nil:
			g.responses = append(g.responses, response)
			for _, id := range asked {
				delete(g.remaining, id)
			}
		case g.isPartial && (errors.Is(err, ctx.Err()) || errors.Is(err, ErrUnavailable)):
			g.skipped = append(g.skipped, r.Node)
		case errors.Is(err, errRetry), errors.Is(err, cluster.ErrNoResponse):
			g.wasInterrupted = g.wasInterrupted || r.Node != topology.NoNode
			for _, id := range asked {
				isOver = isOver && view.LacksQuorum(id)
			}
		default:
			g.err = cmp.Or(g.err, err)
		}
	}
	return isOver || g.err != nil
}

// serve registers the RPC handler of the operation.
func (e fanOut[Q, A]) serve(c *Operations) {
	b := c.peers.Broker()
	e.method().Serve(b, func(ctx context.Context, q *request[Q]) (response A, err error) {
		n, err := confirmLeadership(ctx, c, &q.target)
		if err != nil {
			return response, c.toWireError(err)
		}
		response, err = e.do(ctx, n, q.Body)
		if !n.isDone && n.hasResigned() {
			// The result may be stale after a leader change.
			err = errRetry
		}
		return response, c.toWireError(err)
	})
}

// toWireError maps an error to one of wireErrors. Only errFault may contain file paths.
func (c *Operations) toWireError(err error) error {
	is := func(kind error) bool { return errors.Is(err, kind) }
	matches := func(kind cluster.WireError) bool { return is(kind.Err) }
	switch {
	case err == nil, slices.ContainsFunc(wireErrors, matches):
		return err
	case is(partition.ErrNotLeader), is(partition.ErrOffline), is(partition.ErrClosed),
		is(timer.ErrClosed), is(context.Canceled):
		return errRetry
	case is(partition.ErrSiblingOffline):
		return fmt.Errorf("%w: %v", ErrUnavailable, err.Error())
	case is(partition.ErrStorage), log.IsTransient(err):
		return fmt.Errorf("%w: broker %d has run out of disk space or file descriptors; see its /health",
			ErrUnavailable, c.peers.Self())
	default:
		return fmt.Errorf("%w: broker %d: %w", errFault, c.peers.Self(), err)
	}
}

// leaderView is a Node that has only the partitions of one request, all of which this node leads.
type leaderView struct {
	Node
	image  *metadata.Image
	parts  map[metadata.PartitionNumber]ledPartition
	epochs map[*partition.Partition]batch.LeaderEpoch // for one partition of each Raft group
	isDone bool                                       // a command has been committed
	atOnce int                                        // the limit on concurrent pauses
}

// ledPartition is a partition, or the reason why a single node cannot serve it.
type ledPartition struct {
	*partition.Partition
	err error
}

func (c *Operations) newLeaderView(image *metadata.Image) *leaderView {
	return &leaderView{
		Node: c.node, image: image, atOnce: c.pausesAtOnce,
		parts:  map[metadata.PartitionNumber]ledPartition{},
		epochs: map[*partition.Partition]batch.LeaderEpoch{},
	}
}

// confirmLeadership collects the partitions of a request, and confirms the leadership of each Raft
// group with a quorum. A deposed leader would otherwise report a record as not pending that its
// successor has accepted.
func confirmLeadership(ctx context.Context, c *Operations, q *target) (*leaderView, error) {
	n := c.newLeaderView(c.node.Image())
	if n.image.Version() < q.Version || hasDeleted(n.image, q.Groups) {
		return nil, errRetry
	}
	var firsts []*partition.Partition
	isMissing, isSeen := false, map[metadata.ReplicaGroupID]bool{}
	err := q.each(n.image, func(t *metadata.Topic, index int32) {
		meta := &t.Partitions[index]
		if _, isAsked := slices.BinarySearch(q.Groups, meta.Group); !isAsked {
			return
		}
		p, err := c.peers.Leading(t.ID, index)
		if isMissing = isMissing || err != nil; isMissing {
			return
		}
		n.parts[meta.Number] = (ledPartition{Partition: p})
		if !isSeen[meta.Group] {
			isSeen[meta.Group], n.epochs[p], firsts = true, p.LeaderEpoch(), append(firsts, p)
		}
	})
	if isMissing {
		return nil, errRetry
	}
	for _, p := range firsts {
		if err == nil {
			err = p.InEpoch(n.epochs[p]).Confirm(ctx)
		}
	}
	return n, err
}

func (n *leaderView) hasResigned() bool {
	for p, epoch := range n.epochs {
		if !p.IsLeader() || p.LeaderEpoch() != epoch {
			return true
		}
	}
	return false
}

// Image implements Node.
func (n *leaderView) Image() *metadata.Image { return n.image }

// Partition implements Node.
func (n *leaderView) Partition(id metadata.TopicID, index int32) (*partition.Partition, error) {
	if p, ok := n.parts[n.image.TopicByID(id).Partitions[index].Number]; ok {
		return p.Partition, p.err
	}
	return nil, partition.ErrNotLeader
}
