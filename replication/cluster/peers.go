package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Peers reaches the nodes of a cluster, including the local one. A single node has Peers too: it
// leads all its partitions, and its metadata is always current. It is safe for concurrent use.
type Peers struct {
	self      int32
	b         *Broker // nil on a single node
	partition func(metadata.TopicID, int32) (*partition.Partition, error)
	handlers  sync.Map // the functions of Method.Handle, by the method's name
}

// Alone returns the Peers of a single node, whose partitions find returns.
func Alone(node int32, find func(metadata.TopicID, int32) (*partition.Partition, error)) *Peers {
	return &Peers{self: node, partition: find}
}

// Peers returns the broker's Peers.
func (b *Broker) Peers() *Peers { return b.peers }

// Self returns the ID of the local node.
func (p *Peers) Self() int32 { return p.self }

// Broker returns nil on a single node.
func (p *Peers) Broker() *Broker { return p.b }

// Leading returns a partition that this node leads, or an error.
func (p *Peers) Leading(id metadata.TopicID, index int32) (*partition.Partition, error) {
	return p.partition(id, index)
}

// LeaderOf returns the leadership of a partition.
func (p *Peers) LeaderOf(t *metadata.Topic, index int32) topology.Leadership {
	if p.b == nil {
		return topology.Leadership{Node: p.self, IsConfirmed: true}
	}
	return p.b.View().LeaderOf(t, index)
}

// Need is what a caller of Running needs of a broker.
type Need uint8

// Each need includes Alive.
const (
	Alive       Need = iota // its heartbeats arrive
	Serving                 // it accepts clients, or is the local broker
	WorkingDisk             // its disk does not hang
)

// Running returns the nodes that meet a need, and the other registered ones, in ascending order.
func (p *Peers) Running(need Need) (running, absent []int32) {
	if p.b == nil {
		return []int32{p.self}, nil
	}
	view := p.b.View()
	if view.Broker(p.self) == nil { // It has not registered yet.
		running = append(running, p.self)
	}
	for _, s := range view.Brokers {
		responds := s.Node == p.self || s.IsAlive && (s.Serves || need != Serving)
		if hangs := need == WorkingDisk && s.DiskHangs; responds && !hangs {
			running = append(running, s.Node)
		} else {
			absent = append(absent, s.Node)
		}
	}
	slices.Sort(running)
	return running, absent
}

// Sync is Broker.Sync.
func (p *Peers) Sync(ctx context.Context) error {
	if p.b == nil {
		return nil
	}
	return p.b.Sync(ctx)
}

// AwaitApplied is Broker.AwaitApplied.
func (p *Peers) AwaitApplied(ctx context.Context, version metadata.Version) error {
	if p.b == nil {
		return nil
	}
	return p.b.AwaitApplied(ctx, version)
}

// Handle is like Serve, but also works on a single node. At and Each call fn directly for the local
// node: with the caller's goroutine and context, without encoding, checks or the method's timeout.
// A method whose caller must outlast a hung local disk uses Serve instead.
func (m Method[Q, A]) Handle(p *Peers, fn func(ctx context.Context, req *Q) (A, error)) {
	p.handlers.Store(m.Name, fn)
	if p.b != nil {
		m.Serve(p.b, fn)
	}
}

var errSingleNode = fmt.Errorf("%w: this server is a single node", ErrNoResponse)

// direct returns the function that responds for a node without the transport, or nil.
func (m Method[Q, A]) direct(p *Peers, node int32) func(context.Context, *Q) (A, error) {
	if fn, ok := p.handlers.Load(m.Name); ok && node == p.self {
		return fn.(func(context.Context, *Q) (A, error))
	}
	if p.b != nil {
		return nil
	}
	return func(context.Context, *Q) (none A, _ error) { return none, errSingleNode }
}

// At runs the method on one node, and waits for the response.
func (m Method[Q, A]) At(ctx context.Context, p *Peers, node int32, req *Q) (A, error) {
	if fn := m.direct(p, node); fn != nil {
		return fn(ctx, req)
	}
	return m.Begin(p.b, node, req).Wait(ctx)
}

// Each sends each node its request, in the order of their IDs. It neither blocks nor starts a
// goroutine, so a simulation can use it. A direct call runs only when the caller waits.
func (m Method[Q, A]) Each(p *Peers, requests map[int32]*Q) Calls[A] {
	nodes := make([]int32, 0, len(requests))
	for node := range requests { // Each method would get its own copy of maps.Keys.
		nodes = append(nodes, node)
	}
	slices.Sort(nodes)
	var all Calls[A]
	for _, node := range nodes {
		one, req := nodeCall[A]{node: node}, requests[node]
		if fn := m.direct(p, node); fn != nil {
			one.direct = func(ctx context.Context) (A, error) { return fn(ctx, req) }
		} else {
			one.sent, one.sentAt = m.Begin(p.b, node, req), p.b.o.Clock.Elapsed()
		}
		all = append(all, one)
	}
	return all
}

// ToAll returns the argument of Each that sends the same request to all nodes.
func ToAll[Q any](nodes []int32, req *Q) map[int32]*Q {
	requests := make(map[int32]*Q, len(nodes))
	for _, node := range nodes {
		requests[node] = req
	}
	return requests
}

// Calls are the calls that Each has begun. The caller may wait for them once.
type Calls[A any] []nodeCall[A]

// nodeCall has either direct or sent.
type nodeCall[A any] struct {
	node   int32
	direct func(context.Context) (A, error)
	sent   *Call[A]
	sentAt time.Duration
}

// Reply is the outcome of the call to one node.
type Reply[A any] struct {
	Node     int32
	Response A
	Err      error
}

// Wait returns a reply for each node, in the order of their IDs.
func (all Calls[A]) Wait(ctx context.Context) []Reply[A] { return all.WaitFor(ctx, time.Hour) }

// WaitFor is like Wait, but gives up on a request that was sent more than d ago. d does not limit a
// direct call.
func (all Calls[A]) WaitFor(ctx context.Context, d time.Duration) []Reply[A] {
	replies := make([]Reply[A], len(all))
	for i, c := range all { // This node works while the others do.
		replies[i].Node = c.node
		if c.direct != nil {
			replies[i].Response, replies[i].Err = c.direct(ctx)
		}
	}
	for i, c := range all {
		if c.sent != nil {
			left := d - (c.sent.b.o.Clock.Elapsed() - c.sentAt)
			replies[i].Response, replies[i].Err = c.sent.WaitFor(ctx, left)
		}
	}
	return replies
}

// Responses waits, and returns the successful responses by node, and the first error.
func (all Calls[A]) Responses(ctx context.Context) (_ map[int32]A, first error) {
	responses := map[int32]A{}
	for _, r := range all.Wait(ctx) {
		if first = cmp.Or(first, r.Err); r.Err == nil {
			responses[r.Node] = r.Response
		}
	}
	return responses, first
}
