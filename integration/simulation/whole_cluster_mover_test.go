package simulation

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var (
	moverSeed  = flag.String("mover.seed", "", "the seeds of member changes to run, separated by commas")
	moverSeeds = flag.Int("mover.seeds", 0, "how many random seeds of member changes to run")
	moverSteps = flag.Int("mover.ops", 80, "operations per seed of member changes")
)

// Counters of member changes.
const (
	memberCommands counter = "commands that change members"
	cancelledMoves counter = "member changes cancelled or redirected"
	removedBrokers counter = "brokers removed"
)

// mover changes the members of Raft groups and removes brokers, in place of the controller's steering. Any broker may
// plan a step, so the plans also meet outdated views.
type mover struct {
	*scenario
	targets map[metadata.ReplicaGroupID][]int32
	// removing lists the brokers to remove. The mover does not move their replicas by itself.
	removing []int32
	// isHeld stops the mover. onlyFrom, if set, is the only result of membersIn from which it takes a step.
	isHeld   bool
	onlyFrom string
	proposal *task
}

func newMover(o *scenario) *mover {
	d := &mover{scenario: o, targets: map[metadata.ReplicaGroupID][]int32{}}
	o.extraExchanges = 2
	o.afterRound = func() {
		for _, m := range o.up() {
			m.broker.SetSteering(nil)
		}
		o.watch()
		d.propose()
	}
	return d
}

// plan returns the next step of every change, and counts a change without a target as cancelled.
func (d *mover) plan(image *metadata.Image, v *topology.View) (commands []metadata.Command) {
	if d.isHeld || len(image.ReplicaGroups()) == 0 || d.onlyFrom != "" && d.onlyFrom != membersIn(image) {
		return nil
	}
	for _, g := range image.ReplicaGroups()[1:] {
		target := d.targets[g.ID]
		if target == nil {
			target = g.Nodes()
		}
		if next, ok := v.NextMembers(image, g, target); ok {
			if !slices.Equal(next.Members, g.Members) {
				next.ReplicationFactor = min(next.ReplicationFactor, len(target))
			}
			set := metadata.Command{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{next}}}
			image, _, _ = metadata.Apply(image, set)
			commands = append(commands, set)
		}
	}
	if len(d.removing) > 0 {
		commands = append(commands, v.NextRemoval(image, d.removing)...)
	}
	return commands
}

func membersIn(image *metadata.Image) (text string) {
	for _, g := range image.ReplicaGroups() {
		text += fmt.Sprintln(g.Members, g.Joining, g.Leaving)
	}
	return text
}

// propose lets a random broker propose the next steps, unless a proposal is outstanding.
func (d *mover) propose() {
	up := d.up()
	if len(up) == 0 || d.proposal != nil && !d.proposal.isDone {
		return
	}
	m := oneOf(d.rng, up...)
	if v := m.broker.View(); v.Controller() == topology.NoNode || len(d.plan(v.Image, v)) == 0 {
		return
	}
	d.proposal = d.spawn(nil, func() {
		var commands []metadata.Command
		var err error
		survived := d.call(m, func(r *replication.Manager) {
			_, err = r.Broker().Change(d.ctx(), func(image *metadata.Image) ([]metadata.Command, error) {
				commands = d.plan(image, r.Broker().View())
				return commands, nil
			})
		})
		switch {
		case survived && err != nil && strings.Contains(err.Error(), "invalid metadata change"):
			d.fail("broker %d plans an invalid step: %w", m.id, err)
		case err == nil && len(commands) > 0:
			d.logCommands(m, commands)
			d.totals[memberCommands]++
		}
	})
}

func (d *mover) logCommands(m *machine, commands []metadata.Command) {
	for _, c := range commands {
		if c.RemoveBrokers != nil {
			d.logf("broker %d has removed the brokers %v", m.id, c.RemoveBrokers.Nodes)
			continue
		}
		g := c.SetReplicaGroups.Groups[0]
		d.logf("broker %d has set group %d to %v, joining %v, leaving %v", m.id, g.ID, g.Members, g.Joining, g.Leaving)
	}
}

// image returns the newest metadata of any running broker.
func (d *mover) image() (newest *metadata.Image) {
	d.until("a broker runs", func() bool { return len(d.up()) > 0 })
	for _, m := range d.up() {
		if newest == nil || m.m.Image().Version() > newest.Version() {
			newest = m.m.Image()
		}
	}
	return newest
}

func (d *mover) setTarget(id metadata.ReplicaGroupID, target ...int32) {
	d.logf("group %d is to be on %v", id, target)
	d.targets[id] = target
}

func (d *mover) hasArrived() bool {
	return (d.proposal == nil || d.proposal.isDone) &&
		!slices.ContainsFunc(d.image().ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
			return g.IsChanging() || d.targets[g.ID] != nil && !slices.Equal(g.Nodes(), d.targets[g.ID])
		})
}

// move changes the members of a Raft group, and waits until it has arrived.
func (d *mover) move(id metadata.ReplicaGroupID, target ...int32) {
	d.setTarget(id, target...)
	d.until("the members have changed", d.hasArrived)
}

// settle clears all faults, finishes all changes, and checks that former members have left no files.
func (d *mover) settle() {
	d.isHeld = false
	for range 2 { // A proposal that has timed out may commit late.
		d.converge()
		d.until("all changes have finished", d.hasArrived)
	}
	d.converge()
	clear(d.targets)
	for _, m := range d.machines {
		d.until(fmt.Sprint("broker ", m.id, " has only its own files"), func() bool { return len(d.strayFiles(m)) == 0 })
	}
}

// strayFiles returns the Raft logs and partition directories of the Raft groups that do not list a broker.
func (d *mover) strayFiles(m *machine) (stray []string) {
	image := d.image()
	isStray := func(id metadata.ReplicaGroupID) bool {
		_, isListed := image.ReplicaGroup(id).ReplicaOn(m.id)
		return !isListed && id != metadata.MetadataGroup
	}
	logs, _ := m.fs.List(dataDir + "/" + datadir.Groups)
	for _, g := range image.ReplicaGroups() {
		for _, name := range logs {
			if datadir.WithoutIncarnation(name) == fmt.Sprint(g.ID) && isStray(g.ID) {
				stray = append(stray, name)
			}
		}
	}
	partitions, _ := m.fs.List(dataDir + "/" + datadir.Topics)
	for _, name := range partitions {
		id, index, _ := datadir.ParsePartitionDir(name)
		if t := image.TopicByID(id); t != nil && isStray(t.Partitions[index].Group) {
			stray = append(stray, name)
		}
	}
	return stray
}

// commit retries a metadata change until some broker has committed it.
func (d *mover) commit(plan func(image *metadata.Image) []metadata.Command) {
	d.until("a metadata change has committed", func() bool {
		up := d.up()
		m := oneOf(d.rng, up...)
		b := m.broker
		return d.do(m, func() error {
			_, err := b.Change(d.ctx(), func(image *metadata.Image) ([]metadata.Command, error) { return plan(image), nil })
			return err
		}) == nil
	})
}

// storeRemoval stores an operation that removes brokers, and returns a function that ends it.
func (d *mover) storeRemoval(nodes ...int32) (end func()) {
	o := metadata.Operation{ID: d.image().NextOperation(), Kind: metadata.OperationRemove, Brokers: nodes, StartedAt: 1}
	store := func(*metadata.Image) []metadata.Command {
		return []metadata.Command{{SetOperation: &metadata.SetOperation{Operation: o}}}
	}
	d.commit(store)
	return func() {
		o.EndedAt = 2
		d.commit(store)
	}
}

// awaitBan waits until a removed broker has stopped, and checks its last words.
func (d *mover) awaitBan(m *machine) {
	if !m.isRunning {
		d.start(m)
	}
	d.until("the removed broker has stopped", func() bool { return !m.isRunning })
	want := fmt.Sprintf("broker %d was removed from the cluster", m.id)
	if !strings.Contains(fmt.Sprint(m.refusal), want) {
		d.fail("the removed broker %d stops with %v", m.id, m.refusal)
	}
}

// randomNodes returns n brokers in random order, none of which is being removed.
func (d *mover) randomNodes(n int) (nodes []int32) {
	for _, i := range d.rng.Perm(len(d.machines)) {
		if id := d.machines[i].id; len(nodes) < n && !slices.Contains(d.removing, id) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// usedGroups returns the Raft groups that have partitions.
func (d *mover) usedGroups() []*metadata.ReplicaGroup {
	up := d.up()
	if len(up) == 0 {
		return nil
	}
	return slices.DeleteFunc(oneOf(d.rng, up...).m.Image().ReplicaGroups(),
		func(g *metadata.ReplicaGroup) bool { return g.Partitions == 0 })
}

func (d *mover) moveOne() {
	if groups := d.usedGroups(); len(groups) > 0 {
		g := oneOf(d.rng, groups...)
		if g.IsChanging() {
			d.totals[cancelledMoves]++
		}
		d.setTarget(g.ID, d.randomNodes(oneOf(d.rng, 1, 1, 3, 3, 3, 4, 5))...)
	}
}

func (d *mover) cancelOne() {
	for _, g := range d.usedGroups() {
		if g.IsChanging() && d.targets[g.ID] != nil {
			d.logf("the change of group %d is cancelled", g.ID)
			delete(d.targets, g.ID)
			d.totals[cancelledMoves]++
			return
		}
	}
}

// dieAtNextCommand injects a fault as soon as the next step has committed.
func (d *mover) dieAtNextCommand() {
	d.moveOne()
	commands := d.totals[memberCommands] + d.rng.Int64N(3)
	for i := 0; i < 30 && d.totals[memberCommands] <= commands; i++ {
		d.round()
	}
	oneOf(d.rng, d.injectFault, d.injectFault, d.cutLinks)()
}

func (d *mover) drainOne() {
	node, isDrained := oneOf(d.rng, d.machines...).id, d.oneIn(2)
	d.admin(fmt.Sprint("set the drain of ", node, " to ", isDrained), func(r *replication.Manager) error {
		return r.Broker().Drain(d.ctx(), node, isDrained)
	}, func() {})
}

// ensureThreeReplicas finishes all changes, and gives every Raft group enough replicas to lose one.
func (d *mover) ensureThreeReplicas() {
	d.settle()
	for _, g := range d.image().ReplicaGroups()[1:] {
		if len(g.Members) < 3 {
			d.setTarget(g.ID, d.randomNodes(3)...)
		}
	}
	d.settle()
}

// loseReplicaInAChange wipes a disk or corrupts a replica while members change.
func (d *mover) loseReplicaInAChange() {
	d.ensureThreeReplicas()
	for _, g := range d.usedGroups() {
		d.setTarget(g.ID, d.randomNodes(3)...)
	}
	d.rounds(d.rng.IntN(12))
	m := oneOf(d.rng, d.machines...)
	if d.oneIn(2) {
		d.wipe(m)
		d.start(m)
	} else if p, err := m.m.Partition(d.main, d.rng.Int32N(4)); err == nil {
		d.logf("%s of broker %d is corrupt", p.Name(), m.id)
		p.JobFailed("a test", log.ErrCorrupt)
	}
	d.settle()
}

// removeOne removes a live or dead broker under faults, and lets an empty disk join with its node ID.
func (d *mover) removeOne() {
	d.ensureThreeReplicas()
	m := oneOf(d.rng, d.machines...)
	isDead := d.oneIn(2)
	end := d.storeRemoval(m.id)
	d.removing, m.mayBeRefused = []int32{m.id}, true
	if isDead {
		d.end(m)
	}
	clearFaults := func() {
		d.drops, d.isLossy = nil, false
		for _, other := range d.machines {
			other.isPaused = false
			other.disarmCut()
			other.clearDiskFaults()
			if !other.isRunning && (other != m || !isDead) {
				d.start(other)
			}
		}
	}
	for i := 0; len(d.up()) == 0 || d.image().Broker(m.id) != nil; i++ {
		d.evacuate(m)
		switch {
		case i == roundsMax:
			d.fail("timed out waiting until broker %d is removed", m.id)
		case i < 40 && d.oneIn(8):
			oneOf(d.rng, d.injectFault, d.cutLinks, d.send, d.send)()
		case i%20 == 19:
			clearFaults()
		}
		d.round()
	}
	d.removing = nil
	clearFaults()
	d.rounds(1)
	clearFaults()
	d.awaitBan(m)
	m.mayBeRefused = false
	end()
	d.totals[removedBrokers]++
	d.wipe(m)
	d.settle()
}

// evacuate gives a new target to each Raft group that would stay on a broker.
func (d *mover) evacuate(m *machine) {
	if len(d.up()) == 0 {
		return
	}
	for _, g := range d.image().ReplicaGroups()[1:] {
		if _, isMember := g.MemberOn(m.id); isMember && d.targets[g.ID] == nil {
			d.setTarget(g.ID, d.randomNodes(3)...)
		}
	}
}

var moverOps = []op[*mover]{
	{"send", 300, (*mover).send},
	{"schedule ID", 120, (*mover).sendScheduleID},
	{"send twice", 60, (*mover).sendTwice},
	{"make a topic", 15, (*mover).makeTopic},
	{"delete a topic", 15, (*mover).deleteTopic},
	{"check", 60, (*mover).checkOneBroker},
	{"inject a fault", 40, (*mover).injectFault},
	{"cut links", 25, (*mover).cutLinks},
	{"start", 100, (*mover).startOne},
	{"clear faults", 60, (*mover).clearFaults},
	{"housekeeping", 8, func(d *mover) { d.settle(); d.housekeep() }},
	{"move", 120, (*mover).moveOne},
	{"cancel", 40, (*mover).cancelOne},
	{"die at a command", 50, (*mover).dieAtNextCommand},
	{"drain", 15, (*mover).drainOne},
	{"lose a replica", 8, (*mover).loseReplicaInAChange},
	{"remove a broker", 10, (*mover).removeOne},
}

var movers = exploration{
	test: "TestMemberChanges", flags: "mover", history: historyOfAMover, chunk: 4, fullOps: 80, meanSeeds: 40,
	minima: []minimum{
		{acked, 15, 1},
		{memberCommands, 10, 1},
		{cancelledMoves, 1, 0},
		{removedBrokers, 0.2, 0},
		{powerCuts, 1, 0},
	},
}

func historyOfAMover(seed uint64, ops int) (totals, error) {
	o := newScenario(seed)
	err := o.run(func() {
		d := newMover(o)
		o.begin([]int{4, 5, 6}[seed%3])
		weights := 0
		for _, one := range moverOps {
			weights += one.weight
		}
		for range ops {
			i, choice := 0, o.rng.IntN(weights)
			for ; choice >= moverOps[i].weight; i++ {
				choice -= moverOps[i].weight
			}
			moverOps[i].do(d)
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		d.settle()
		o.finishAll()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// TestMemberChanges explores random histories in which replicas move and brokers are drained and removed.
func TestMemberChanges(t *testing.T) {
	switch {
	case *moverSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400)) // The heap is small, and brokers allocate much.
		movers.runHere(t, *moverSeed, *moverSteps)
	case *moverSeeds > 0:
		movers.explore(t, randomSeeds(*moverSeeds), *moverSteps)
	default:
		t.Skip("run with -mover.seeds or -mover.seed; TestFewMemberChanges runs always")
	}
}

// TestFewMemberChanges runs the same few histories every time.
func TestFewMemberChanges(t *testing.T) {
	movers.explore(t, firstSeeds(8), *moverSteps)
}
