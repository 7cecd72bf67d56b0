package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

const (
	// faultTicksMax is how long a wait for a commit or a leader lasts before the faults are cleared.
	faultTicksMax = 45
	// dataGroup is the Raft group that replicates all partitions of a cluster.
	dataGroup = 1
)

// cluster runs the workload of a world on a fleet. The world's node is the leader of dataGroup. The workload
// treats a change of leader as a crash and a restart, so the models of a single node also check a cluster.
// The workload owns the clock and the deliveries, so a cluster uses the parts of a fleet's round separately.
type cluster struct {
	*fleet
	w        *world
	serving  *machine
	term     raftgroup.Term // the term of the serving broker
	isolated map[*machine]bool

	isChanging  bool             // a metadata change is under way
	version     metadata.Version // includes the last change
	producerIDs batch.ProducerID
	checked     [partitionCount]map[batch.Offset]uint32 // checksums of committed batches
}

// status returns the state of a broker's member of dataGroup. A broker without one counts as copying.
func (m *machine) status() raftgroup.Status {
	if m.m == nil || m.m.Broker().Member(dataGroup) == nil {
		return raftgroup.Status{Condition: raftgroup.Copying}
	}
	return m.m.Broker().Member(dataGroup).Status()
}

// replicate makes a cluster of a world that has not run yet.
func (w *world) replicate(size int) {
	c := &cluster{fleet: newFleet(w.rng.Uint64()), w: w, isolated: map[*machine]bool{}}
	w.cluster, c.driver, c.totals = c, c, w.totals
	c.drops = func(f *frame) bool { return c.isolated[f.from] || c.isolated[f.to] }
	peers := map[int32]string{}
	for range size {
		m, o := c.add(), w.options
		o.NodeID, o.Logger = m.id, m.options.Logger
		m.options, m.clock, m.flags.Peers, peers[m.id] = o, w.clock, peers, m.addr
	}
}

// begin starts the brokers, and creates dataGroup by assigning a topic to all of them.
func (c *cluster) begin() {
	c.clearFaults()
	c.waitUntil("the cluster has formed", c.isConverged)
	c.w.node = c.machines[0].node
	_, err := c.w.addTopic(replication.TopicSpec{Name: "first", Partitions: 1, ReplicationFactor: -1})
	c.w.noError(err)
	c.elect()
}

// prepareStart injects the world's faults into a start, and turns off the return to the preferred leader.
func (c *cluster) prepareStart(m *machine) {
	m.broker.SetTransferHook(func(metadata.ReplicaGroupID, raftgroup.Term) bool { return false })
	if _, err := m.fs.Stat(dataDir); err == nil && !c.w.quiet {
		c.as(m, func() { c.w.injectStartFaults(c.oneIn(2)) })
	}
}

// expectsExit reports whether an injected fault explains an error. The world's clock may jump while
// a broker joins.
func (c *cluster) expectsExit(m *machine, err error) bool {
	return m.isIndexFailure(err) || c.w.hazards.diskErrorsKill && m.diskFailed() ||
		strings.Contains(err.Error(), "its clock differs")
}

// endTasks fails the tasks that wait in the world's node, whose process is about to end.
func (w *world) endTasks() {
	if c := w.cluster; c != nil {
		m := c.machines[w.options.NodeID-1]
		m.isRunning, m.isEnding, m.isPaused = false, false, false
		c.drain(m)
	}
}

// isDeposed reports whether the world's node has lost its leadership.
func (w *world) isDeposed() bool {
	c := w.cluster
	if c == nil || c.serving == nil || w.node != c.serving.node || w.m == nil {
		return false
	}
	s := c.serving.status()
	return !s.Leads || s.Term != c.term || c.serving.isPaused || c.serving.isEnding
}

// isDown reports whether the world's node has crashed or was deposed, even if no error has shown it
// yet.
func (w *world) isDown() bool { return w.node.isDown() || w.isDeposed() }

// nextProducerID uses a local counter in a cluster, because the workloads cannot wait for a quorum
// here.
func (w *world) nextProducerID() (batch.ProducerID, error) {
	if w.cluster == nil {
		return w.m.NextProducerID()
	}
	w.cluster.producerIDs++
	return w.cluster.producerIDs, nil
}

// addTopic creates a topic. In a cluster it assigns all partitions to dataGroup.
func (w *world) addTopic(spec replication.TopicSpec) (t *metadata.Topic, err error) {
	c := w.cluster
	if c == nil {
		return w.m.CreateTopic(spec, false)
	}
	spec.Assignment = map[int32][]int32{}
	for i := range spec.Partitions {
		spec.Assignment[i] = []int32{1, 2, 3, 4, 5}[:len(c.machines)]
	}
	spec.Partitions = -1
	request := c.spawn(nil, func() { t, err = w.m.CreateTopic(spec, false) })
	c.waitUntil("the topic exists", func() bool { return request.isDone })
	return t, err
}

// setConfigs changes the configs of the topic. In a cluster it retries until a broker confirms the change, even
// across a change of leader: the workload cannot handle a change that takes effect at an unknown time.
func (w *world) setConfigs(set map[string]*string) error {
	c := w.cluster
	if c == nil {
		return w.m.SetConfigs(w.topic, set)
	}
	c.isChanging = true
	c.spawn(nil, func() {
		for m := c.serving; ; m = oneOf(c.rng, c.machines...) {
			if r := m.m; m.isUp() && r.SetConfigs(w.topic, set) == nil {
				c.isChanging, c.version = false, r.Image().Version()
				return
			}
			_ = c.await(nil)
		}
	})
	c.waitUntil("the leader has the configs", func() bool { return w.isDown() || c.hasMetadata(c.serving) })
	return nil
}

// pauseTopic pauses or resumes the topic on the world's node. A broker would forward the request to a later leader.
func (w *world) pauseTopic(ctx context.Context, name string, pause bool) error {
	if w.cluster == nil {
		return w.m.PauseTopic(ctx, name, pause)
	}
	return errors.Join(w.partition(0).Pause(ctx, pause), w.partition(1).Pause(ctx, pause))
}

func (c *cluster) hasMetadata(m *machine) bool {
	return !c.isChanging && m.m.Image().Version() >= c.version
}

// as makes a machine the world's node during f.
func (c *cluster) as(m *machine, f func()) {
	defer func(was *node) { c.w.node = was }(c.w.node)
	c.w.node = m.node
	f()
}

// on runs f on a broker that does not serve, and reports whether the broker has survived.
func (c *cluster) on(m *machine, f func() error) (survived bool) {
	c.as(m, func() { m.check(f()) })
	return m.isLive()
}

// others returns the brokers that are up and do not serve.
func (c *cluster) others() []*machine {
	return slices.DeleteFunc(c.up(), func(m *machine) bool { return m == c.serving })
}

// checkFollowers cleans up after crashed followers. None of the others may report a fault that its disk does not have.
func (c *cluster) checkFollowers() {
	for _, m := range c.machines {
		switch s := m.status().Condition; {
		case m == c.serving || !m.isRunning:
		case !m.isLive():
			c.as(m, c.w.reap)
		case s == raftgroup.Corrupt, s == raftgroup.StaleDisk && !m.isRestored:
			c.fail("broker %d reports its intact replica as %s", m.id, s)
		}
	}
}

// waitUntil ticks until cond is true. It clears the faults every faultTicksMax ticks.
func (c *cluster) waitUntil(what string, cond func() bool) {
	for ticks := range roundsMax {
		if !c.exchange(100_000) {
			c.fail("the brokers never stop sending frames")
		}
		c.checkFollowers()
		if cond() {
			return
		}
		if ticks > 0 && ticks%faultTicksMax == 0 {
			c.clearFaults()
		}
		c.tick()
		c.resumeAll()
	}
	c.fail("timed out waiting until %s", what)
}

// clearFaults lets all brokers run and reach each other.
func (c *cluster) clearFaults() {
	c.logf("the faults are cleared")
	clear(c.isolated)
	c.checkFollowers()
	for _, m := range c.machines {
		m.isPaused = false
		if !m.isRunning {
			c.start(m)
		}
	}
}

// awaitCommit returns when all appends of the serving broker are committed, or it is deposed. Others do not wait.
func (c *cluster) awaitCommit(m *machine) {
	if m != c.serving || !m.isLive() {
		c.step(m)
		return
	}
	if c.w.isRemoving { // Read the committed records before this step can remove them.
		defer c.w.survives(c.w.load.afterStep)
	}
	c.waitUntil("the leader's marks are committed", func() bool {
		isCommitted := m.status().Applied == m.status().Last && !m.status().Changing
		for t := range m.m.Image().EachTopic() {
			for i := range t.Partitions {
				p, err := m.m.Partition(t.ID, int32(i))
				isCommitted = isCommitted && (err != nil || partition.NewProbe(p).IsCommitted())
			}
		}
		return isCommitted || c.w.isDown()
	})
}

// elect waits for a leader with a higher term than any before, and makes it the serving broker.
func (c *cluster) elect() {
	w, old := c.w, c.serving
	c.serving = nil
	if old != nil && !old.isRunning && (w.quiet || w.oneIn(2)) {
		c.start(old)
	}
	c.waitUntil("a broker leads", func() bool {
		for _, m := range c.up() {
			if s := m.status(); s.Leads && s.Term <= c.term { // The old leader resumed before another was elected.
				c.transferFrom(m)
			} else if s.Leads && !m.isPaused && c.hasMetadata(m) {
				c.serving, c.term = m, s.Term
			}
		}
		return c.serving != nil
	})
	w.logf("broker %d serves in term %d", c.serving.id, c.term)
	w.totals[takeOvers]++
	w.node = c.serving.node
	w.clearDiskFaults() // The workloads expect free space after a start.
	c.disturbFormerLeaders()
}

// stopFaults ends the faults of all brokers except the serving one.
func (c *cluster) stopFaults() {
	for _, m := range c.machines {
		m.disarmCut()
		if m.isRunning && m != c.serving {
			m.clearDiskFaults()
			m.isEnding = m.isEnding || c.w.hazards.diskErrorsKill && m.diskFailed()
		}
	}
	c.clearFaults()
}
