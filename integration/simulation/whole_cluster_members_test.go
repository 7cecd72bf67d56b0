package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// moved is a topic with one partition, and a Raft group of its own.
type moved struct {
	*mover
	topic *metadata.Topic
	id    metadata.ReplicaGroupID
}

// withMover runs a history on a number of brokers that have no topic, and verifies the result.
func withMover(t *testing.T, size int, history func(d *mover, m []*machine)) {
	t.Helper()
	inScenario(t, func(o *scenario) {
		d, peers := newMover(o), map[int32]string{}
		for range size {
			m := o.add()
			m.flags.Peers, peers[m.id] = peers, m.addr
		}
		o.converge()
		history(d, o.machines)
		d.settle()
	})
}

// withMoved is withMover with a filled partition on the given brokers.
func withMoved(t *testing.T, size int, on []int32, history func(d moved, m []*machine)) {
	t.Helper()
	withMover(t, size, func(d *mover, m []*machine) {
		topic := d.create(m[0], onBrokers("t", on...))
		one := moved{d, topic, topic.Partitions[0].Group}
		one.fill()
		history(one, m)
	})
}

// fill acknowledges a plain record, one that is due in a moment, one that is due at the end, and a retried one.
func (d moved) fill() {
	for _, l := range []*message{
		{}, {due: d.now.Add(time.Second)}, {due: d.now.Add(farAhead), scheduleID: "replaced"}, {id: "retried"},
	} {
		l.topic = d.topic.ID
		d.finish("a record is acknowledged", d.post(l))
	}
}

func (d moved) group() *metadata.ReplicaGroup { return d.image().ReplicaGroup(d.id) }

// takeStep lets the mover commit exactly one command.
func (d *mover) takeStep() {
	before := membersIn(d.image())
	d.isHeld, d.onlyFrom = false, before
	d.until("the next step has committed", func() bool { return membersIn(d.image()) != before })
	d.isHeld, d.onlyFrom = true, ""
}

// leader waits until a running broker leads the group.
func (d moved) leader() (leader *machine) {
	d.until("the group has a leader", func() bool {
		for _, m := range d.up() {
			if member := m.broker.Member(d.id); member != nil && member.Status().Leads {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// withholdMetadata keeps new metadata from a broker, which first hands over the leadership of the metadata.
func (d *mover) withholdMetadata(m *machine) {
	if m.broker.View().Controller() == m.id {
		d.setDrained(m, true)
		d.until("another broker is the controller", func() bool {
			return m.broker.View().Leadership(metadata.MetadataGroup).IsConfirmed && m.broker.View().Controller() != m.id
		})
	}
	d.drops = func(one *frame) bool { return one.to == m && one.isOfMetadata() }
}

func (d *mover) setDrained(m *machine, isDrained bool) {
	at := d.up()[0]
	if err := d.do(at, func() error { return at.broker.Drain(d.ctx(), m.id, isDrained) }); err != nil {
		d.fail("drain broker %d: %w", m.id, err)
	}
}

// wantNoAlarm fails unless every broker is ready and reports a healthy cluster.
func (d *mover) wantNoAlarm() {
	for _, m := range d.up() {
		r := m.m.ClusterReport()
		if s := r.Stats(); len(r.Problems())+len(r.Down())+s.UnderReplicated > 0 || !m.broker.View().IsReady() {
			d.fail("broker %d reports %+v", m.id, r)
		}
	}
}

func TestAGroupGrowsShrinksAndMoves(t *testing.T) {
	withMoved(t, 6, []int32{1, 2, 3}, func(d moved, _ []*machine) {
		for _, target := range [][]int32{
			{4, 2, 3}, {1, 5, 6}, {6, 5, 1}, {5}, {2}, {3, 2, 1}, {1, 2, 3, 4, 5}, {6}, {1, 2, 3},
		} {
			d.move(d.id, target...)
			d.settle()
			d.until("the first broker leads", func() bool { return d.leader().id == target[0] })
			d.fill()
		}
		if d.loggedCorruption() || d.countLogged("rebuilding") > 0 {
			d.fail("a move has looked like a fault")
		}
	})
}

func TestSomeBrokerDiesAtEachCommandOfAMove(t *testing.T) {
	withMoved(t, 5, []int32{1, 2, 3}, func(d moved, m []*machine) {
		for commands := 1; commands <= 3; commands++ {
			for _, role := range []string{"joiner", "leaver", "leader", "controller"} {
				target := d.group().Nodes()
				leaver := m[target[2]-1]
				joiner := m[slices.IndexFunc(m, func(one *machine) bool { return !slices.Contains(target, one.id) })]
				target[2] = joiner.id
				d.setTarget(d.id, target...)
				d.post(&message{topic: d.topic.ID, due: d.now.Add(time.Second)})
				for range commands {
					d.takeStep()
				}
				victim := map[string]*machine{"joiner": joiner, "leaver": leaver, "leader": d.leader()}[role]
				if victim == nil {
					victim = m[m[0].broker.View().Controller()-1]
				}
				d.logf("the %s dies after command %d", role, commands)
				victim.cutPower(d.rng.Float64(), d.rng)
				d.isHeld = false
				if victim != joiner {
					d.until("the move has finished without the broker", d.hasArrived)
				}
				d.fill()
				d.settle()
			}
		}
	})
}

func TestABrokerLeavesAndReturnsWhileItIsDown(t *testing.T) {
	withMoved(t, 4, []int32{1, 2, 3}, func(d moved, m []*machine) {
		d.end(m[2])
		d.move(d.id, 1, 2, 4)
		d.fill()
		d.setTarget(d.id, 3, 1, 2)
		d.takeStep()
		d.start(m[2])
		d.settle()
		d.until("the returned broker leads", func() bool { return d.leader() == m[2] })
		d.fill()
		if d.countLogged("rebuilding") > 0 {
			d.fail("the broker has returned as the member that was removed")
		}
	})
}

func TestACancelledMoveKeepsTheReplicas(t *testing.T) {
	withMoved(t, 5, []int32{1, 2, 3}, func(d moved, m []*machine) {
		before := d.group().Members
		d.drops = func(one *frame) bool { return one.to == m[4] && one.data[1] == 1 && !one.isOfMetadata() }
		d.setTarget(d.id, 1, 4, 5)
		for range 60 {
			d.round()
			d.wantNoAlarm() // A joiner that copies is not a missing replica.
		}
		d.move(d.id, 1, 2, 3)
		if after := d.group().Members; !slices.Equal(after, before) {
			d.fail("the members were %v, and are %v", before, after)
		}
	})
}

// swapToDeadMember makes broker 3 the only member in the metadata. It dies before the sole voter, on broker 2, learns
// of that.
func (d moved) swapToDeadMember(m []*machine) {
	d.setTarget(d.id, 3)
	d.takeStep()
	d.rounds(10)
	d.withholdMetadata(m[1])
	d.takeStep()
	d.end(m[2])
	d.rounds(30)
	d.drops, d.isHeld = nil, false
}

func TestALeaverVotesAfterARestart(t *testing.T) {
	withMoved(t, 5, []int32{2}, func(d moved, m []*machine) {
		d.swapToDeadMember(m)
		d.rounds(30)
		d.end(m[1])
		d.start(m[1])
		d.fill()
	})
}

func TestALeaverIsTakenBackIfTheNewMemberDies(t *testing.T) {
	withMoved(t, 5, []int32{2}, func(d moved, m []*machine) {
		d.swapToDeadMember(m)
		d.move(d.id, 2)
		d.fill()
	})
}

func TestALeaverIsTakenBackIfTheDiskOfTheNewMemberHangs(t *testing.T) {
	withMoved(t, 5, []int32{2}, func(d moved, m []*machine) {
		d.setTarget(d.id, 3)
		d.takeStep()
		d.rounds(10)
		d.withholdMetadata(m[1])
		d.takeStep()
		end := m[2].m.StallTimer().Begin()
		d.until("the disk is known to hang", func() bool { return m[0].broker.View().Hangs(3) })
		d.rounds(30)
		d.drops, d.isHeld = nil, false
		d.setTarget(d.id, 2)
		d.until("the leaver is back", func() bool { return slices.Equal(d.group().Nodes(), []int32{2}) })
		end.End()
		d.settle()
	})
}

func TestALeaverThatIsTakenBackTooLateJoinsAgain(t *testing.T) {
	withMoved(t, 4, []int32{1, 2, 3}, func(d moved, m []*machine) {
		d.setTarget(d.id, 1, 2, 4)
		d.takeStep()
		d.takeStep()
		d.rounds(20)
		d.end(m[2]) // A running member would ask for its own rebuild.
		g := *d.group()
		leaver := g.Leaving[0]
		g.Members, g.Leaving = append(slices.Clone(g.Members), leaver), nil
		d.commit(func(*metadata.Image) []metadata.Command {
			return []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{g}}}}
		})
		clear(d.targets)
		d.until("the member is new", func() bool { return !slices.Contains(d.group().Members, leaver) })
	})
}

func TestALeaderWithOldMetadataKeepsNewVoters(t *testing.T) {
	for name, seenCommands := range map[string]int{"unknown": 0, "joining": 1} {
		t.Run(name, func(t *testing.T) {
			withMoved(t, 5, []int32{1, 2, 3}, func(d moved, m []*machine) {
				d.isHeld = true
				d.setTarget(d.id, 1, 2, 3, 4, 5)
				for range seenCommands {
					d.takeStep()
				}
				d.rounds(5)
				d.withholdMetadata(m[1])
				d.isHeld = false
				old := m[1].broker.Member(d.id)
				d.until("the new members vote", func() bool { return len(old.Status().Voters) == 5 && !old.Status().Changing })
				voters := old.Status().Voters
				self, _ := d.group().MemberOn(2)
				d.leader().broker.Member(d.id).Group().TransferLeadership(
					raftgroup.MemberID(self.Incarnation)*10_000_000_000 + 2)
				d.until("the outdated broker leads", func() bool { return old.Status().Leads })
				d.rounds(10)
				if !slices.Equal(old.Status().Voters, voters) {
					d.fail("the outdated leader has changed the voters to %v", old.Status().Voters)
				}
			})
		})
	}
}

func TestACrashDuringTheDeletionOfAReplica(t *testing.T) {
	withMoved(t, 4, []int32{1, 2, 3}, func(d moved, m []*machine) {
		leaver := m[2]
		for nth, hasCrashed := 1, true; hasCrashed; nth++ {
			d.rounds(12)
			d.stop(leaver) // It writes its index.
			d.settle()
			d.setTarget(d.id, 1, 2, 4)
			d.takeStep()
			d.takeStep()
			d.rounds(10)
			leaver.armCut(nth, anyPath, 0.5, d.rng)
			d.takeStep()
			d.rounds(3)
			if hasCrashed = !leaver.isLive(); hasCrashed {
				d.end(leaver)
				d.wantNoCorruption(leaver)
			}
			d.settle()
			d.stop(leaver)
			d.wantNoIndexEntries(leaver)
			d.start(leaver)
			d.move(d.id, 1, 2, 3)
		}
	})
}

// wantNoCorruption runs chronos log verify on the directory of a stopped broker.
func (d moved) wantNoCorruption(m *machine) {
	_, err := inspect.Verify(d.ctx(), inspect.VerifyOptions{FS: m.fs, DataDir: dataDir, OnFinding: func(f log.Finding) {
		if f.Severity == log.SeverityCorrupt || strings.Contains(f.Err.Error(), "no topic") {
			d.logf("finding: %s: %v", f.File, f.Err)
		}
	}})
	if err != nil || d.countLogged("finding: ") > 0 {
		d.fail("the verification of broker %d fails: %v", m.id, err)
	}
}

func (d moved) wantNoIndexEntries(m *machine) {
	ix, err := index.Open(m.fs, indexDir, zap.NewNop())
	if err != nil {
		d.fail("open the index: %w", err)
	}
	_, has, err := ix.Load(index.PartitionNumber(d.topic.Partitions[0].Number))
	if err = errors.Join(err, ix.Close()); has || err != nil {
		d.fail("the index of broker %d still has the partition: %v", m.id, err)
	}
}

func TestADiskIsReplacedAtEachCommandOfAMove(t *testing.T) {
	withMoved(t, 4, []int32{1, 2, 3}, func(d moved, m []*machine) {
		for commands := 1; commands <= 2; commands++ {
			for _, victim := range m[1:] {
				d.setTarget(d.id, 1, 2, 4)
				for range commands {
					d.takeStep()
				}
				d.wipe(victim)
				d.start(victim)
				d.until("the disk is registered", victim.isUp)
				d.settle()
				d.fill()
				d.move(d.id, 1, 2, 3)
				d.settle()
			}
		}
	})
}

func TestADrainedBrokerLeadsOnlyIfItMust(t *testing.T) {
	withMoved(t, 3, []int32{1, 2, 3}, func(d moved, m []*machine) {
		alone := d.create(m[0], onBrokers("alone", 1)).Partitions[0].Group
		mayTransfer := false
		m[0].broker.SetTransferHook(func(id metadata.ReplicaGroupID, _ raftgroup.Term) bool { return mayTransfer })
		d.end(m[1])
		d.setDrained(m[0], true)
		d.rounds(30)
		want := []topology.LedGroup{
			{ID: 0, Successor: 3},
			{ID: d.id, Partitions: 1, Successor: 3},
			{ID: alone, Partitions: 1, Successor: topology.NoNode},
		}
		if led := m[2].broker.View().LedBy(1); !slices.Equal(led, want) {
			d.fail("before its share groups are ready, the drained broker leads %v", led)
		}
		mayTransfer = true
		d.rounds(5)
		if !slices.Equal(m[2].broker.View().LedBy(1), want[2:]) {
			d.fail("the drained broker leads %v", m[2].broker.View().LedBy(1))
		}
		d.stop(m[0])
		d.converge()
		for range 50 {
			d.round()
			d.wantNoAlarm()
		}
		if v := m[2].broker.View(); !slices.Equal(v.LedBy(1), want[2:]) || !v.Broker(1).IsDrained {
			d.fail("after a restart, the drained broker leads %v", v.LedBy(1))
		}
		d.setDrained(m[0], false)
		d.until("the broker leads again", func() bool { return len(m[2].broker.View().LedBy(1)) == 3 })
		if err := d.do(m[0], func() error { return m[0].broker.Drain(d.ctx(), 9, true) }); !errors.Is(err,
			topology.ErrUnknownBroker) {
			d.fail("the drain of an unknown broker ends with %v", err)
		}
	})
}

// remove removes brokers that have no replicas.
func (d *mover) remove(machines ...*machine) {
	d.removing = idsOf(machines)
	for _, m := range machines {
		m.mayBeRefused = true
	}
	d.until("the brokers are removed", func() bool { return len(d.image().Brokers()) == len(d.machines)-len(machines) })
	d.removing = nil
}

// rejoin starts removed brokers with empty disks.
func (d *mover) rejoin(machines ...*machine) {
	for _, m := range machines {
		d.wipe(m)
		m.mayBeRefused = false
	}
	d.settle()
}

func (d *mover) wantVoters(want ...int32) {
	voters := d.image().ReplicaGroup(metadata.MetadataGroup)
	if got := slices.Sorted(slices.Values(voters.Nodes())); !slices.Equal(got, want) || voters.IsChanging() {
		d.fail("the metadata group is %+v, want the voters %v", voters, want)
	}
}

func TestTheOnlyMetadataVoterIsRemoved(t *testing.T) {
	withMover(t, 2, func(d *mover, m []*machine) {
		d.remove(m[0])
		d.awaitBan(m[0])
		d.wantVoters(2)
		d.postToAll(d.create(m[1], onBrokers("t", 2)).ID, 1)
		d.awaitBan(m[0]) // The ban lasts.
		d.rejoin(m[0])
	})
}

func TestRemovalsReplaceMetadataVoters(t *testing.T) {
	withMover(t, 6, func(d *mover, m []*machine) {
		for _, gone := range [][]*machine{m[:1], m[4:], m[:3], m[1:5]} {
			d.end(gone[0])
			d.remove(gone...)
			for _, one := range gone {
				d.awaitBan(one)
			}
			if voters := len(d.image().ReplicaGroup(metadata.MetadataGroup).Members); voters < (5-len(gone))/2*2+1 {
				d.fail("%d brokers have %d voters", 6-len(gone), voters)
			}
			d.rounds(5)
			d.wantNoAlarm()
			d.rejoin(gone...)
		}
	})
}

func TestARemovalWaitsForThreeMetadataVoters(t *testing.T) {
	withMover(t, 4, func(d *mover, m []*machine) {
		d.end(m[3])
		d.rounds(30)
		d.removing, m[2].mayBeRefused = idsOf(m[2:3]), true
		d.rounds(50)
		d.wantVoters(1, 2, 3)
		d.start(m[3])
		d.remove(m[2])
		d.wantVoters(1, 2, 4)
		d.rejoin(m[2])
	})
}

func TestALearnerThatWasDownDuringARemovalIsPromoted(t *testing.T) {
	withMover(t, 6, func(d *mover, m []*machine) {
		d.end(m[5])
		d.rounds(30)
		d.remove(m[0])
		d.wantVoters(2, 3, 4, 5)
		d.start(m[5])
		d.rounds(60)
		d.wantVoters(2, 3, 4, 5, 6)
		d.rejoin(m[0])
	})
}

func TestTheRemovalOfAVoterFinishesAfterACancellation(t *testing.T) {
	withMover(t, 3, func(d *mover, m []*machine) {
		d.removing, m[2].mayBeRefused = []int32{3}, true
		d.takeStep()
		d.removing = nil
		d.awaitBan(m[2])
		d.wantVoters(1, 2)
		d.rejoin(m[2])
		d.wantVoters(1, 2, 3)
	})
}

func TestNobodyLooksForARemovedBroker(t *testing.T) {
	withMover(t, 4, func(d *mover, m []*machine) {
		d.isolate(m[3])
		d.remove(m[3])
		d.rounds(30)
		d.drops = func(one *frame) bool {
			if one.to == m[3] {
				d.fail("broker %d sends a frame of kind %d to the removed broker", one.from.id, one.data[1])
			}
			return one.from == m[3]
		}
		d.rounds(30)
		d.end(m[3])
		d.wantNoAlarm()
		added := d.add()
		added.flags.Peers = m[0].flags.Peers
		d.start(added)
		d.rounds(30)
		if !added.isUp() || !added.broker.Serves() {
			d.fail("a new broker waits for the removed one")
		}
		d.drops = nil
		d.awaitBan(m[3])
		d.rejoin(m[3])
	})
}

func TestABrokerThatIsBeingRemovedGetsNoReplicas(t *testing.T) {
	withMover(t, 2, func(d *mover, m []*machine) {
		d.create(m[0], replication.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1})
		before := d.image()
		d.storeRemoval(2)
		d.join()
		d.join()
		d.settle()
		for _, g := range d.image().ReplicaGroups() {
			_, had := before.ReplicaGroup(g.ID).MemberOn(2)
			if _, has := g.MemberOn(2); has != had || len(g.Members) != 3 {
				d.fail("group %d has the members %v", g.ID, g.Members)
			}
		}
	})
}

func TestRecoveryAtEachCommandOfAMove(t *testing.T) {
	for _, c := range []struct {
		from, to []int32
		commands int
		lost     []int32
	}{
		{[]int32{1}, []int32{2}, 1, []int32{1}},             // Only a joiner survives.
		{[]int32{1}, []int32{2}, 2, []int32{2}},             // Only a leaver survives.
		{[]int32{1, 2, 3}, []int32{1, 2, 4}, 1, []int32{1}}, // The group keeps its quorum.
		{[]int32{1, 2, 3}, []int32{1, 2, 4}, 1, []int32{1, 2}},
		{[]int32{1, 2, 3}, []int32{1, 2, 4}, 2, []int32{1, 2, 4}},
	} {
		t.Run(fmt.Sprintf("%d-%d-%d", len(c.from), c.commands, len(c.lost)), func(t *testing.T) {
			withMoved(t, 5, c.from, func(d moved, m []*machine) {
				d.storeRemoval(3)
				d.setTarget(d.id, c.to...)
				for range c.commands {
					d.takeStep()
				}
				d.rounds(30)
				var lost []*machine
				for _, node := range c.lost {
					lost = append(lost, m[node-1])
				}
				d.wipeAll(lost...)
				next := d.image().NextReplicaGroup()
				clear(d.targets)
				if plan := d.mustRecover(m[4], lost...); plan.EmptiesPartitions() {
					d.fail("the plan is %+v", plan)
				}
				if image := d.image(); image.IsBeingRemoved(3) || image.NextReplicaGroup() <= next {
					d.fail("the operation still runs, or the next group is %d", image.NextReplicaGroup())
				}
				d.settle()
				d.fill()
			})
		})
	}
}
