package replication

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// trioTicksMax is the number of ticks after which a wait times out.
const trioTicksMax = 500

// trioGroup is the Raft group that replicates the topic of a trio.
const trioGroup = 1

// trio is a cluster of three brokers without goroutines. One Raft group replicates all partitions of its topic.
// Only the leader's schedules make steps, unless a test steps those of a follower.
type trio struct {
	t        *testing.T
	nodes    []*node
	brokers  [3]*cluster.Broker // set before the manager opens, because a joining broker needs responses
	leader   *node
	network  []trioFrame
	isolated *node                           // the broker that neither sends nor receives
	stale    *node                           // receives only messages of trioGroup, so it misses metadata changes
	adjust   func(*Options, *cluster.Limits) // changes the options of each start
	// keepsLeader prevents the two leader changes that restarts of followers can cause. The network loses
	// pre-votes, so two restarted followers cannot elect one of themselves. The leader gets no ticks while
	// a follower starts beside an isolated one, so it does not step down for lack of a quorum.
	keepsLeader bool
}

type trioFrame struct {
	to   int // index of the broker
	data []byte
}

// isOfTrioGroup reads the frame header, which cluster/FORMAT.md describes.
func (f trioFrame) isOfTrioGroup() bool {
	return f.data[1] == 1 && f.data[3+int(f.data[2])+2] == trioGroup
}

func (f trioFrame) isPreVote() bool {
	if !f.isOfTrioGroup() {
		return false
	}
	m, err := raftgroup.Decode(f.data[3+int(f.data[2])+3:])
	if err != nil {
		panic(err)
	}
	r, ok := m.Body.(*raftgroup.Raft)
	return ok && r.Message.GetType() == raftpb.MsgPreVote
}

// trioNetwork is a cluster.Network in which the address of a broker is its index.
type trioNetwork func(trioFrame)

func (send trioNetwork) Send(addr string, _ bool, parts [][]byte, written func()) {
	send(trioFrame{int(addr[0] - '0'), bytes.Join(parts, nil)})
	if written != nil {
		written()
	}
}

// newTrioBroker returns the broker with index i. The first broker bootstraps the cluster, and the others join it.
// Leadership does not return to the preferred leader, so it stays where the test moves it.
func newTrioBroker(i int, o cluster.Options) *cluster.Broker {
	o.Node, o.PeerAddr, o.ClientAddr = int32(i+1), strconv.Itoa(i), strconv.Itoa(i)
	if i > 0 {
		o.Join = []string{"0"}
	} else {
		o.Peers = map[int32]string{1: "0"}
	}
	b := cluster.New(o)
	b.SetTransferHook(func(metadata.ReplicaGroupID, raftgroup.Term) bool { return false })
	return b
}

// inTrioGroup assigns all partitions of a topic to trioGroup.
func inTrioGroup(spec TopicSpec) TopicSpec {
	spec.Assignment = map[int32][]int32{}
	for i := range spec.Partitions {
		spec.Assignment[i] = []int32{1, 2, 3}
	}
	spec.Name, spec.ID, spec.Partitions, spec.ReplicationFactor = "t", metadata.TopicID{1}, -1, -1
	return spec
}

// startTrio starts a trio with a single-partition topic, and waits for a leader.
func startTrio(t *testing.T) *trio {
	t.Helper()
	return startTrioWith(t, 1, TopicSpec{
		Partitions: 1, Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	})
}

func startTrioWith(t *testing.T, seed uint64, spec TopicSpec) *trio {
	t.Helper()
	return startTrioBy(t, seed, spec, func(*Options, *cluster.Limits) {})
}

func startTrioBy(t *testing.T, seed uint64, spec TopicSpec, adjust func(*Options, *cluster.Limits)) *trio {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed) // Raft draws its election timeouts from crypto/rand.
	c := &trio{t: t, adjust: adjust}
	now := clock.NewManual(time.UnixMilli(1_700_000_000_000))
	for i := range c.brokers {
		c.nodes = append(c.nodes, &node{t: t, fs: vfs.NewCrash(seed), clock: now})
		c.must(c.open(c.nodes[i]))
		c.must(c.brokers[i].AwaitReady(t.Context()))
	}
	t.Cleanup(c.close)
	topic, err := c.nodes[0].CreateTopic(inTrioGroup(spec), false)
	c.must(err)
	for _, n := range c.nodes {
		n.topic = topic
	}
	c.elect()
	return c
}

// open starts the broker of a node.
func (c *trio) open(n *node) error {
	send := func(f trioFrame) {
		if n != c.isolated && !(c.keepsLeader && f.isPreVote()) {
			c.network = append(c.network, f)
		}
	}
	b := cluster.Options{Clock: n.clock, Network: trioNetwork(send), Await: func() error {
		lockorder.Detached(func() { c.await(n) }) // This call simulates other goroutines and machines.
		return nil
	}}
	i := slices.Index(c.nodes, n)
	o := Options{NodeID: int32(i + 1), DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true}
	c.adjust(&o, &b.Limits)
	o.Broker = newTrioBroker(i, b)
	c.brokers[i] = o.Broker
	m, err := Open(o)
	if err == nil {
		n.Manager = m
		o.Broker.Serve()
	}
	return err
}

func (c *trio) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *trio) close() {
	for _, n := range c.nodes {
		_ = n.Manager.Close() // A test that inspects the files has already closed it.
	}
}

func raftGroupOf(m *Manager) *raftgroup.Group { return m.broker.Member(trioGroup).Group() }

func (n *node) status() raftgroup.Status { return raftGroupOf(n.Manager).Status() }

// memberID returns the Raft ID of a node. The voters are sorted in the order in which their brokers joined.
func (c *trio) memberID(n *node) raftgroup.MemberID { return c.leader.status().Voters[n.NodeID()-1] }

// beginTransfer asks the leader to transfer its leadership.
func (c *trio) beginTransfer(to *node) {
	raftGroupOf(c.leader.Manager).TransferLeadership(c.memberID(to))
}

// exchange steps all brokers and delivers their frames. It reports whether any frame was sent.
func (c *trio) exchange() bool {
	for i := range c.nodes {
		c.must(c.brokers[i].Step())
	}
	sent := c.network
	c.network = nil
	for _, f := range sent {
		if to := c.nodes[f.to]; to != c.isolated && (to != c.stale || f.isOfTrioGroup()) {
			c.must(c.brokers[f.to].Receive(f.data))
		}
	}
	return len(sent) > 0
}

func (c *trio) tick() {
	mayLackQuorum := c.keepsLeader && c.isolated != nil &&
		slices.ContainsFunc(c.brokers[:], func(b *cluster.Broker) bool { return b.Member(trioGroup) == nil })
	for i, n := range c.nodes {
		if n != c.leader || !mayLackQuorum {
			c.brokers[i].Tick()
		}
	}
}

// until runs the cluster until cond is true.
func (c *trio) until(what string, cond func() bool) {
	c.t.Helper()
	for range trioTicksMax {
		for c.exchange() {
		}
		if cond() {
			return
		}
		c.tick()
	}
	c.t.Fatalf("timed out waiting until %s: %+v, %+v, %+v", what, c.nodes[0].status(), c.nodes[1].status(),
		c.nodes[2].status())
}

// await advances one tick. A leader that is not isolated also waits until its Raft entries are
// committed.
func (c *trio) await(n *node) {
	c.tick()
	c.until("the leader's marks are committed", func() bool {
		return c.leader == nil || n == c.isolated || !n.status().Leads || n.status().Applied == n.status().Last
	})
}

// elect waits until a broker that is not isolated is the leader, and returns it.
func (c *trio) elect() *node {
	c.t.Helper()
	c.until("a member leads", func() bool {
		i := slices.IndexFunc(c.nodes, func(n *node) bool { return n != c.isolated && n.status().Leads })
		if i >= 0 {
			c.leader = c.nodes[i]
		}
		return i >= 0
	})
	return c.leader
}

// catchUp ends any isolation, and waits until all members have applied the leader's entire Raft
// log.
func (c *trio) catchUp() {
	c.t.Helper()
	c.isolated = nil
	c.until("all members are healthy and caught up", func() bool {
		leader := c.leader.status()
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			s := n.status()
			return s.Condition != raftgroup.Healthy || s.Term != leader.Term || s.Leader != leader.Leader ||
				s.Applied != leader.Last
		})
	})
}

func (c *trio) followers() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == c.leader })
}

// transferTo transfers the leadership to target, and waits for the transfer.
func (c *trio) transferTo(target *node) {
	c.t.Helper()
	c.catchUp()
	c.beginTransfer(target)
	c.until("the transferee is the leader", func() bool { return target.status().Leads })
	c.leader = target
}

// syncMetadata lets the stale broker catch up with the metadata.
func (c *trio) syncMetadata() {
	c.t.Helper()
	n := c.stale
	c.stale = nil
	c.must(n.broker.Sync(c.t.Context()))
}

// stepFollower lets a follower catch up, and applies the committed batches to its schedule.
func (c *trio) stepFollower(n *node) {
	c.t.Helper()
	c.catchUp()
	_, err := n.DeliverOnce()
	c.must(err)
}

// cutPower crashes and restarts a broker. The fraction keep of its unsynced writes survives.
func (c *trio) cutPower(n *node, keep float64, rng *rand.Rand) {
	c.t.Helper()
	left, isolated := n.fs.Crash(keep, rng), c.isolated
	c.isolated = n
	_ = n.Manager.Close() // Stop the crashed node's goroutines.
	n.fs, c.isolated = left, isolated
	c.must(c.open(n))
	// A restarted member waits for its peers for one election timeout. If a peer is isolated, the
	// leader would lose its quorum meanwhile, so only this member is ticked.
	for range 10 {
		raftGroupOf(n.Manager).Tick()
	}
}

// disturb injects a random fault into a follower, or runs one of its background jobs. The leader stays
// the same until the next call of failOver.
func (c *trio) disturb(rng *rand.Rand) {
	c.t.Helper()
	c.keepsLeader = true
	n := c.followers()[rng.IntN(2)]
	switch rng.IntN(12) {
	case 0:
		c.cutPower(n, rng.Float64(), rng)
	case 1:
		c.isolated = n
	case 2:
		c.isolated = nil
	case 3:
		n.CleanStaging()
	case 4:
		n.CompactAll()
	case 5:
		c.must(n.CheckpointAll())
	default:
		_, err := n.DeliverOnce()
		c.must(err)
	}
}

// failOver isolates or crashes the leader while its last Raft entries are in flight, and returns
// the new leader.
func (c *trio) failOver(rng *rand.Rand) *node {
	c.t.Helper()
	c.keepsLeader = false
	for range rng.IntN(4) {
		c.exchange()
	}
	c.isolated = c.leader
	if rng.IntN(2) == 0 {
		c.cutPower(c.leader, rng.Float64(), rng)
	}
	old := c.leader
	c.elect()
	c.isolated = nil
	c.until("the old leader follows", func() bool { return old.status().Term == c.leader.status().Term })
	return c.leader
}

// TestDisturbedTrioKeepsItsLeader tests the harness. It restarts both followers in turn, before either
// has heard from the leader.
func TestDisturbedTrioKeepsItsLeader(t *testing.T) {
	c, rng := startTrio(t), rand.New(rand.NewPCG(1, 1))
	term := c.leader.status().Term
	c.disturb(rng)
	c.catchUp()
	for _, n := range c.followers() {
		c.cutPower(n, 1, rng)
	}
	for range 30 { // longer than any election timeout
		for _, n := range c.followers() {
			raftGroupOf(n.Manager).Tick()
		}
		for c.exchange() {
		}
	}
	c.catchUp()
	if s := c.leader.status(); !s.Leads || s.Term != term {
		t.Fatalf("the leader of term %d was replaced: %+v", term, s)
	}
}
