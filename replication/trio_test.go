package replication

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// trioTicksMax is after how long a group counts as standing still.
const trioTicksMax = 500

var trioIDs = []group.MemberID{1, 2, 3}

// trio is three nodes without goroutines that are one group. Only its leader's schedules make steps,
// unless a test asks a follower's to.
type trio struct {
	t       *testing.T
	nodes   []*node
	leader  *node
	network []*group.Message
	away    *node // neither sends nor receives
	// advance is AdvanceGroup, unless a test measures that.
	advance func(n *node) error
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
	return startTrioBy(t, seed, spec, (*node).open)
}

func startTrioBy(t *testing.T, seed uint64, spec TopicSpec, open func(n *node)) *trio {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed) // Raft draws its timeouts from there.
	c := &trio{t: t, advance: (*node).AdvanceGroup}
	now := clock.NewManual(time.UnixMilli(1_700_000_000_000))
	spec.Name, spec.ID, spec.ReplicationFactor = "t", metadata.TopicID{1}, -1
	for _, id := range trioIDs {
		n := &node{t: t, fs: vfs.NewCrash(seed), clock: now}
		n.asMember = &MemberOptions{
			ID: id, First: trioIDs, Transport: c, ReserveBytes: 4 << 10,
			Await: func() error {
				lockorder.Apart(func() { c.await(n) }) // It stands for other goroutines, and other machines.
				return nil
			},
		}
		open(n)
		var err error
		n.topic, err = n.CreateTopic(spec, false)
		c.must(err)
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(c.close)
	c.elect()
	return c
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

func (n *node) status() group.Status { return n.Group().Status() }

// Send implements group.Transport.
func (c *trio) Send(m *group.Message) {
	if c.nodes[m.From-1] != c.away {
		c.network = append(c.network, m)
	}
}

// carry lets all members advance, and what they have sent arrive. It reports whether there was any.
func (c *trio) carry() bool {
	for _, n := range c.nodes {
		c.must(c.advance(n))
	}
	sent := c.network
	c.network = nil
	for _, m := range sent {
		if to := c.nodes[m.To-1]; to != c.away {
			to.Group().Receive(m)
		}
	}
	return len(sent) > 0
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
		for _, n := range c.nodes {
			n.Group().Tick()
		}
	}
	c.t.Fatalf("it does not come to be that %s: %+v, %+v, %+v", what, c.nodes[0].status(), c.nodes[1].status(),
		c.nodes[2].status())
}

// await is a node's wait for a commit. Only a leader that is heard gets one.
func (c *trio) await(n *node) {
	c.until("the leader's marks are committed", func() bool {
		return n == c.away || !n.status().Leads || n.status().Applied == n.status().Last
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
			return s.Condition != group.Fit || s.Term != leader.Term || s.Applied != leader.Last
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
	c.leader.Group().HandOver(heir.asMember.ID)
	c.until("the heir leads", func() bool { return heir.status().Leads })
	c.leader = heir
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
	n.open()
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
