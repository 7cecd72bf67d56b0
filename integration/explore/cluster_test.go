package explore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// patienceTicks is how long a cluster is left in the state that it is in, when a commit or a leader
	// is waited for. Then it is mended.
	patienceTicks = 45
	// waitTicksMax is after how long it counts as standing still.
	waitTicksMax = 1000
)

// cluster is the members of one group, of which the world's node is the one that serves the workload. To
// that, a change of leader is a crash and a start: so the books of a single node judge a cluster, too.
type cluster struct {
	w       *world
	members []*member // by id, from 1
	wanted  []group.MemberID
	options replication.Options

	serving *member
	term    group.Term // in which it serves

	network []*group.Message
	// topics are as the serving node had them last. The cluster gives them to the others.
	topics      []*metadata.Topic
	producerIDs batch.ProducerID
	checked     [partitionCount]map[batch.Offset]uint32 // checksums of what was committed
}

// member is a node of a cluster.
type member struct {
	*node
	id        group.MemberID
	isCutOff  bool
	isPaused  bool // it is given neither messages nor time
	isGone    bool
	isCopying bool
	image     *vfs.Crash      // of its disk, from earlier
	shared    *metadata.Image // that the others were given
}

func (n *member) status() group.Status { return n.m.Group().Status() }

func (n *member) isUp() bool { return n.m != nil }

// replicate makes a cluster of a world that has not run yet.
func (w *world) replicate(size int) {
	c := &cluster{w: w, options: w.options}
	for i := range size {
		c.wanted = append(c.wanted, group.MemberID(i+1))
	}
	for range size {
		c.add(c.wanted)
	}
	w.cluster, w.node = c, c.members[0].node
}

// add makes a member with an empty disk and no process.
func (c *cluster) add(first []group.MemberID) *member {
	n, o := &member{id: group.MemberID(len(c.members) + 1)}, c.options
	o.NodeID = int32(n.id)
	o.Member = &replication.MemberOptions{
		ID: n.id, First: first, Transport: c, MarkBytes: oneOf(c.w.rng, 4<<10, 32<<10, 0), MessageBytes: 8 << 10,
		ReserveBytes: 16 << 10, Await: func() error { return c.await(n) },
	}
	n.node = newNode(c.w.rng.Uint64(), o)
	c.members = append(c.members, n)
	return n
}

func (c *cluster) up() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(n *member) bool { return !n.isUp() })
}

// isDeposed says that the world's node was the leader, and is not any more.
func (w *world) isDeposed() bool {
	c := w.cluster
	if c == nil || c.serving == nil || w.node != c.serving.node || w.m == nil {
		return false
	}
	s := c.serving.status()
	return !s.Leads || s.Term != c.term || c.serving.isPaused
}

// isDown says whether the world's node serves no more, although nobody has noticed yet.
func (w *world) isDown() bool { return w.node.isDown() || w.isDeposed() }

// nextProducerID is the metadata's, which in a cluster is not replicated yet.
func (w *world) nextProducerID() (batch.ProducerID, error) {
	if w.cluster == nil {
		return w.m.NextProducerID()
	}
	w.cluster.producerIDs++
	return w.cluster.producerIDs, nil
}

// on does something to a member that does not serve, and buries it if it is gone then.
func (c *cluster) on(n *member, f func() error) (lived bool) {
	w := c.w
	was := w.node
	defer func() { w.node = was }()
	w.node = n.node
	if lived = w.survives(func() { w.mustLive(f()) }); !lived {
		w.note("member %d is gone", n.id)
		w.bury()
	}
	return lived
}

// start begins the process of a member, with the hazards of any start.
func (c *cluster) start(n *member) {
	w := c.w
	w.note("member %d starts", n.id)
	n.shared = nil
	c.on(n, func() error {
		w.beginProcess()
		if _, err := n.fs.Stat(dataDir); err == nil && !w.quiet {
			w.endangerStart(w.oneIn(2))
		}
		if err := w.open(); err != nil {
			return err
		}
		return errors.Join(w.m.Group().Want(c.wanted), c.giveTopics(n))
	})
}

// giveTopics makes a member's topics those of the cluster.
func (c *cluster) giveTopics(n *member) error {
	for _, t := range c.topics {
		own := n.m.Image().TopicByID(t.ID)
		if own == nil {
			spec := replication.TopicSpec{
				ID: t.ID, Name: t.Name, Partitions: int32(len(t.Partitions)), ReplicationFactor: -1, Configs: t.Configs,
			}
			if _, err := n.m.CreateTopic(spec, false); err != nil {
				return err
			}
		} else if !maps.Equal(own.Configs, t.Configs) {
			set := map[string]*string{}
			for key := range own.Configs {
				set[key] = nil
			}
			for key, value := range t.Configs {
				set[key] = &value
			}
			if err := n.m.SetConfigs(t.ID, set); err != nil {
				return err
			}
		}
	}
	return nil
}

// shareTopics gives all members the topics of the one that serves, if those have changed.
func (c *cluster) shareTopics() {
	if c.serving == nil || !c.serving.isUp() || c.serving.m.Image() == c.serving.shared {
		return
	}
	c.serving.shared = c.serving.m.Image()
	c.topics = slices.SortedFunc(slices.Values(c.serving.shared.Topics()), func(a, b *metadata.Topic) int {
		return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number)
	})
	for _, n := range c.others() {
		c.on(n, func() error { return c.giveTopics(n) })
	}
}

// others returns the members that are up and do not serve.
func (c *cluster) others() []*member {
	return slices.DeleteFunc(c.up(), func(n *member) bool { return n == c.serving })
}

// Send implements group.Transport.
func (c *cluster) Send(m *group.Message) {
	if from := c.members[m.From-1]; !from.node.isDown() && !from.isCutOff {
		m.Loans = nil // It may be delivered twice.
		c.network = append(c.network, m)
	}
}

func (c *cluster) deliver(m *group.Message) {
	if to := c.members[m.To-1]; to.isUp() && !to.isCutOff && !to.isPaused {
		to.m.Group().Receive(m)
	}
}

// advance lets a member do what it can. The error is that of the one that serves.
func (c *cluster) advance(n *member) error {
	switch {
	case !n.isUp() || n.isPaused:
	case n == c.serving:
		return n.m.AdvanceGroup()
	case !c.on(n, n.m.AdvanceGroup):
	case n.status().Condition == group.Damaged:
		c.w.fail(fmt.Errorf("member %d takes its disk for damaged", n.id))
	case n.status().Condition == group.Outdated && !n.isGone:
		c.w.fail(fmt.Errorf("member %d takes its disk for an old one", n.id))
	case n.isCopying != (n.status().Condition == group.Copying):
		if n.isCopying = !n.isCopying; !n.isCopying {
			c.w.note("member %d has its copy", n.id)
			c.w.totals[copies]++
		}
	case n.status().Condition == group.Out:
		c.w.note("member %d is out", n.id)
		c.w.totals[putOut]++
		c.remove(n)
	}
	return nil
}

// remove ends a member for good.
func (c *cluster) remove(n *member) {
	if n.isGone = true; n.isUp() {
		n.endProcess()
	}
}

// settle lets all messages arrive, and all that come of them.
func (c *cluster) settle() error {
	c.shareTopics()
	for range 100_000 {
		for _, n := range c.members {
			if err := c.advance(n); err != nil {
				return err
			}
		}
		sent := c.network
		if c.network = nil; len(sent) == 0 {
			return nil
		}
		for _, m := range sent {
			c.deliver(m)
		}
	}
	return errors.New("the messages between the members do not end")
}

func (c *cluster) tick() {
	for _, n := range c.up() {
		if !n.isPaused {
			n.m.Group().Tick()
		}
	}
}

// until lets time go by until something is so. If it takes long, all that is broken is mended.
func (c *cluster) until(what string, isSo func() bool) error {
	for ticks := range waitTicksMax {
		if err := c.settle(); err != nil || isSo() {
			return err
		}
		if ticks > 0 && ticks%patienceTicks == 0 {
			c.mend()
		}
		c.tick()
	}
	text := ""
	for _, n := range c.up() {
		text += fmt.Sprintf("\nmember %d: %+v", n.id, n.status())
	}
	c.w.fail(fmt.Errorf("it does not come to be that %s; wanted are %v%s", what, c.wanted, text))
	return nil
}

// mend lets all members run and talk.
func (c *cluster) mend() {
	c.w.note("the cluster is mended")
	for _, n := range c.members {
		n.isCutOff, n.isPaused = false, false
		if !n.isUp() && !n.isGone {
			c.start(n)
		}
	}
}

// await is a node's wait for a commit. The one that serves comes back with all committed that it has
// appended, or serves no more. Others do not wait.
func (c *cluster) await(n *member) error {
	if n != c.serving {
		return n.m.AdvanceGroup()
	}
	if c.w.isRemoving { // What is committed here may be gone before the step is over.
		defer c.w.survives(c.w.load.look)
	}
	return c.until("the leader's marks are committed", func() bool {
		if c.w.isDown() {
			return true
		}
		isCommitted := n.status().Applied == n.status().Last && !n.status().Changing
		for _, t := range c.topics {
			for i := range t.Partitions {
				p, err := n.m.Partition(t.ID, int32(i))
				isCommitted = isCommitted && (err != nil || isAllCommitted(p))
			}
		}
		return isCommitted
	})
}

// elect lets a member serve that leads in a later term than any before.
func (c *cluster) elect() {
	w, before := c.w, group.Term(0)
	if old := c.serving; old != nil {
		before, c.serving = c.term, nil
		if !old.isUp() && (w.quiet || w.oneIn(2)) {
			c.start(old)
		}
	}
	var leader *member
	w.judge(c.until("a member leads", func() bool {
		for _, n := range c.up() {
			if s := n.status(); s.Leads && s.Term > before && !n.isPaused {
				leader, before = n, s.Term
			} else if s.Leads { // It has woken before another one could be elected.
				n.m.Group().HandOver(oneOf(w.rng, c.wanted...))
			}
		}
		return leader != nil
	}))
	w.note("member %d serves in term %d", leader.id, before)
	w.totals[takeOvers]++
	c.serving, c.term, w.node = leader, before, leader.node
	leader.shared = leader.m.Image()
	leader.mendDisk() // The workloads expect room after a start.
	c.disturbFormerLeaders()
}

// begin starts all members for the first time.
func (c *cluster) begin() {
	for _, n := range c.members {
		c.start(n)
	}
	c.elect()
}

// end ends the processes of a history that is over.
func (c *cluster) end() {
	for _, n := range c.up() {
		_ = n.m.Close()
		n.m = nil
	}
}

// calm ends the faults of the members that do not serve.
func (c *cluster) calm() {
	for _, n := range c.others() {
		c.on(n, func() error {
			n.disarmCut()
			n.mendDisk()
			if c.w.isDoomed() {
				return errKilled
			}
			return nil
		})
	}
	for _, n := range c.members {
		n.disarmCut()
	}
	c.mend()
}
