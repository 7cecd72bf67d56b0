package replication

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// trioTicksMax is after how long a group counts as standing still.
const trioTicksMax = 500

// trioGroup is the Raft group that replicates the topic of a trio.
const trioGroup = 1

// trio is a cluster of three brokers without goroutines. One Raft group replicates all partitions of its topic.
// Only the leader's schedules make steps, unless a test steps those of a follower.
type trio struct {
	t       *testing.T
	nodes   []*node
	brokers [3]*cluster.Broker // set before the manager opens, because a joining broker needs responses
	leader  *node
	network []trioFrame
	away    *node                           // neither sends nor receives
	stale   *node                           // receives only messages of trioGroup, so it misses metadata changes
	adjust  func(*Options, *cluster.Limits) // changes the options of each start
}

type trioFrame struct {
	to   int // index of the broker
	data []byte
}

// isOfTrioGroup reads the frame header, which cluster/FORMAT.md describes.
func (f trioFrame) isOfTrioGroup() bool {
	return f.data[1] == 1 && f.data[3+int(f.data[2])+2] == trioGroup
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
	o.Node, o.PeerAddr, o.ClientAddr, o.Limits.ReserveBytes = int32(i+1), strconv.Itoa(i), strconv.Itoa(i), 4<<10
	if i > 0 {
		o.Join = []string{"0"}
	}
	b := cluster.New(o)
	b.SetTransferHook(func(metadata.ReplicaGroupID, group.Term) bool { return false })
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

// startTrio has a topic of one partition, and a leader.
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
	cryptotest.SetGlobalRandom(t, seed) // Raft draws its timeouts from there.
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
		if n != c.away {
			c.network = append(c.network, f)
		}
	}
	b := cluster.Options{Clock: n.clock, Network: trioNetwork(send), Await: func() error {
		lockorder.Apart(func() { c.await(n) }) // It stands for other goroutines and other machines.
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
		_ = n.Manager.Close() // A test that looks at the files has done so.
	}
}

func raftGroupOf(m *Manager) *group.Group { return m.broker.Member(trioGroup).Group() }

func (n *node) status() group.Status { return raftGroupOf(n.Manager).Status() }

// memberID returns the Raft ID of a node. The voters are sorted in the order in which their brokers joined.
func (c *trio) memberID(n *node) group.MemberID { return c.leader.status().Voters[n.NodeID()-1] }

// beginTransfer asks the leader to transfer its leadership.
func (c *trio) beginTransfer(to *node) { raftGroupOf(c.leader.Manager).HandOver(c.memberID(to)) }

// carry lets all members advance, and what they have sent arrive. It reports whether there was any.
func (c *trio) carry() bool {
	for i := range c.nodes {
		c.must(c.brokers[i].Step())
	}
	sent := c.network
	c.network = nil
	for _, f := range sent {
		if to := c.nodes[f.to]; to != c.away && (to != c.stale || f.isOfTrioGroup()) {
			c.must(c.brokers[f.to].Receive(f.data))
		}
	}
	return len(sent) > 0
}

func (c *trio) tick() {
	for i := range c.nodes {
		c.brokers[i].Tick()
	}
}

// until lets the group's time go by until something is so.
func (c *trio) until(what string, isSo func() bool) {
	c.t.Helper()
	for range trioTicksMax {
		for c.carry() {
		}
		if isSo() {
			return
		}
		c.tick()
	}
	c.t.Fatalf("it does not come to be that %s: %+v, %+v, %+v", what, c.nodes[0].status(), c.nodes[1].status(),
		c.nodes[2].status())
}

// await lets a tick pass. A leader that is not away also waits until its marks are committed.
func (c *trio) await(n *node) {
	c.tick()
	c.until("the leader's marks are committed", func() bool {
		return c.leader == nil || n == c.away || !n.status().Leads || n.status().Applied == n.status().Last
	})
}

// elect waits until a member leads that is not away, in the newest term.
func (c *trio) elect() *node {
	c.t.Helper()
	c.until("a member leads", func() bool {
		i := slices.IndexFunc(c.nodes, func(n *node) bool { return n != c.away && n.status().Leads })
		if i >= 0 {
			c.leader = c.nodes[i]
		}
		return i >= 0
	})
	return c.leader
}

// catchUp lets all members be heard, until they have applied all marks of one leader.
func (c *trio) catchUp() {
	c.t.Helper()
	c.away = nil
	c.until("all members are fit and have all marks", func() bool {
		leader := c.leader.status()
		return !slices.ContainsFunc(c.nodes, func(n *node) bool {
			s := n.status()
			return s.Condition != group.Fit || s.Term != leader.Term || s.Leader != leader.Leader || s.Applied != leader.Last
		})
	})
}

func (c *trio) followers() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == c.leader })
}

// handTo lets a member lead.
func (c *trio) handTo(heir *node) {
	c.t.Helper()
	c.catchUp()
	c.beginTransfer(heir)
	c.until("the heir leads", func() bool { return heir.status().Leads })
	c.leader = heir
}

// syncMetadata lets the stale broker catch up with the metadata.
func (c *trio) syncMetadata() {
	c.t.Helper()
	n := c.stale
	c.stale = nil
	c.must(n.broker.Sync(c.t.Context()))
}

// follow lets a follower's schedule take in what is committed.
func (c *trio) follow(n *node) {
	c.t.Helper()
	c.catchUp()
	_, err := n.DeliverOnce()
	c.must(err)
}

// cutPower starts a member again, with a share of what it had not synced.
func (c *trio) cutPower(n *node, keep float64, rng *rand.Rand) {
	c.t.Helper()
	left, away := n.fs.Crash(keep, rng), c.away
	c.away = n
	_ = n.Manager.Close() // of the dead process
	n.fs, c.away = left, away
	c.must(c.open(n))
	// A restarted member waits for its peers for one election timeout. If a peer is away, the leader would lose its
	// quorum meanwhile, so that time passes for this member only.
	for range 10 {
		raftGroupOf(n.Manager).Tick()
	}
}

// disturb does something to a follower, or lets it do one of its jobs.
func (c *trio) disturb(rng *rand.Rand) {
	c.t.Helper()
	n := c.followers()[rng.IntN(2)]
	switch rng.IntN(12) {
	case 0:
		c.cutPower(n, rng.Float64(), rng)
	case 1:
		c.away = n
	case 2:
		c.away = nil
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

// failOver ends the leadership while its last marks are somewhere on their way.
func (c *trio) failOver(rng *rand.Rand) *node {
	c.t.Helper()
	for range rng.IntN(4) {
		c.carry()
	}
	if c.away = c.leader; rng.IntN(2) == 0 {
		c.cutPower(c.leader, rng.Float64(), rng)
	}
	old := c.leader
	c.elect()
	c.away = nil
	c.until("the old leader follows", func() bool { return old.status().Term == c.leader.status().Term })
	return c.leader
}
