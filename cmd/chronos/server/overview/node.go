package overview

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// peerTimeout limits the wait for the reports of other brokers.
const peerTimeout = time.Second

// Options configures a Node. All fields are required, and only Check may block.
type Options struct {
	Replicas *replication.Manager
	Clock    clock.Clock // the system clock, even on a test server
	Version  string
	// KafkaAddr and KafkaProtocol describe the first listener.
	KafkaAddr     func() string
	KafkaProtocol string

	// Health returns the inputs of the last health check, and the active conditions.
	Health func() (health.Stats, []condition.Condition)
	// Check runs a health check, unless one has just run. It may wait for a moment.
	Check func()
	// Unready returns why the broker fails its readiness probe, or "".
	Unready func() string
	// IsOfCluster reports whether a condition describes the cluster instead of this broker.
	IsOfCluster  func(name string) bool
	Certificates func() []Certificate
}

// Parts selects the optional parts of a Report.
type Parts struct {
	Topics  bool `json:"Topics"`
	Traffic bool `json:"Traffic"`
	// Check asks for a health check first.
	Check bool `json:"Check,omitempty"`
}

// request asks for a Report.
type request struct {
	Parts
	// KnownCensus is the broker's census whose topics the sender already has, or 0.
	KnownCensus int64 `json:"KnownCensus,omitempty"`
}

// Report is what one broker knows about itself.
type Report struct {
	Node         int32         `json:"Node"`
	Version      string        `json:"Version"`
	StartedMs    int64         `json:"StartedMs"`
	Unready      string        `json:"Unready,omitempty"`
	Conditions   []Condition   `json:"Conditions,omitempty"`
	Limits       []Limit       `json:"Limits,omitempty"`
	Disk         *Disk         `json:"Disk,omitempty"`
	Certificates []Certificate `json:"Certificates,omitempty"`
	Census       int64         `json:"Census,omitempty"` // identifies the value of Topics
	Topics       []Topic       `json:"Topics,omitempty"` // of the partitions that the broker leads
	Samples      []sample      `json:"Samples,omitempty"`
}

// Gathered holds the reports of all brokers that have responded.
type Gathered struct {
	Reports     []Report // The first is from the broker that has gathered them.
	Unreachable []int32  // the other brokers, in ascending order
	Topics      []Topic  // summed over the reports, the most records first; must not be modified
	Now         clock.UnixMs
	SystemTime  time.Time // differs from Now on a test server

	// A single node has no cluster report, so Brokers needs these fields.
	KafkaAddr, KafkaProtocol string
	Partitions               int
}

var reportMethod = cluster.Method[request, Report]{
	Name: "report for overview", Timeout: peerTimeout,
}

// Node makes and gathers the reports on one server. It is safe for concurrent use.
type Node struct {
	o       Options
	started time.Time
	census  *health.Sampler[census]
	sums    atomic.Pointer[topicSums] // of the last Gather with topics
	tasks   *task.Group

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		ring ring
	}
}

// Open starts to record the traffic, and registers the RPC handler.
func Open(o Options) *Node {
	n, cache := &Node{o: o, started: o.Clock.Now(), tasks: task.NewGroup()}, &censusCache{}
	n.census = health.NewSampler(func() census { return cache.get(&n.o) }, o.Clock,
		o.Replicas.StallTimer().Stalled)
	n.sums.Store(&topicSums{})
	n.mu.ring.open = stepAt(n.started)
	reportMethod.Handle(o.Replicas.Peers(), func(_ context.Context, q *request) (Report, error) {
		return n.report(q), nil
	})
	n.tasks.Loop(o.Clock, 0, nil, n.record)
	return n
}

// Close stops the recording of traffic.
func (n *Node) Close() { n.tasks.Stop() }

// record takes a sample at the end of a step, and returns the time until the next one ends.
func (n *Node) record() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.advanceLocked()
	return stepAt(now).end().Sub(now)
}

// advanceLocked reads the time under the lock, so that concurrent callers cannot reopen a step.
func (n *Node) advanceLocked() time.Time {
	now := n.o.Clock.Now()
	n.mu.ring.advance(stepAt(now), n.o.Replicas.Activity())
	return now
}

func (n *Node) samples() []sample {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.advanceLocked() // The timer may be late.
	return n.mu.ring.recent()
}

func (n *Node) report(q *request) Report {
	if q.Check {
		n.o.Check()
	}
	stats, active := n.o.Health()
	c := n.census.Get()
	r := Report{
		Node: n.o.Replicas.NodeID(), Version: n.o.Version, StartedMs: n.started.UnixMilli(),
		Unready: n.o.Unready(), Certificates: n.o.Certificates(),
	}
	about := func(name string) *int32 {
		if n.o.Replicas.Broker() == nil || n.o.IsOfCluster(name) {
			return nil
		}
		return new(r.Node)
	}
	for _, one := range active {
		r.Conditions = append(r.Conditions, Condition{
			Name: one.Name, Broker: about(one.Name), Level: one.Level, Summary: one.Summary,
			Remedy: one.Remedy, Seconds: int64(one.Duration.Seconds()),
		})
	}
	for _, l := range append([]condition.Limit{stats.Disk.Limit()}, stats.Limits...) {
		one := Limit{l.Title, about(l.Name), l.Used, l.Max, unitCount, l.Remedy}
		if l.Bytes {
			one.Unit = unitBytes
		}
		r.Limits = append(r.Limits, one)
	}
	r.Limits = append(r.Limits, c.fullest)
	r.Limits = slices.DeleteFunc(r.Limits, func(l Limit) bool { return l.Limit <= 0 })
	if stats.Disk.Total > 0 {
		r.Disk = &Disk{stats.Disk.Total, stats.Disk.Free, c.dataBytes}
	}
	r.Census = c.id
	if q.Topics && q.KnownCensus != c.id {
		r.Topics = c.topics
	}
	if q.Traffic {
		r.Samples = n.samples()
	}
	return r
}

// Gather returns the reports of all brokers. A broker that is down or slow counts as unreachable.
func (n *Node) Gather(ctx context.Context, parts Parts) *Gathered {
	m := n.o.Replicas
	g := &Gathered{
		Now: m.ClockState().Now, SystemTime: n.o.Clock.Now(),
		KafkaAddr: n.o.KafkaAddr(), KafkaProtocol: n.o.KafkaProtocol,
		Partitions: m.Image().Partitions(),
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	running, absent := m.Peers().Running(cluster.Alive)
	sums, requests := n.sums.Load(), map[int32]*request{}
	for _, node := range running {
		requests[node] = &request{parts, sums.censuses[node]}
	}
	requests[m.NodeID()].KnownCensus = 0 // The local topics cost no transfer.
	for _, r := range reportMethod.Each(m.Peers(), requests).Wait(ctx) {
		switch {
		case r.Err != nil:
			absent = append(absent, r.Node)
		case r.Node == m.NodeID():
			g.Reports = slices.Insert(g.Reports, 0, r.Response)
		default:
			g.Reports = append(g.Reports, r.Response)
		}
	}
	g.Unreachable = slices.Sorted(slices.Values(absent))
	if parts.Topics {
		sums = sums.with(g.Reports)
		n.sums.Store(sums)
		g.Topics = sums.sums
	}
	return g
}
