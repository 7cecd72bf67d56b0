package simulation

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func idsOf(machines []*machine) (ids []int32) {
	for _, m := range machines {
		ids = append(ids, m.id)
	}
	return ids
}

// tryPlan asks a broker for the plan of a recovery.
func (o *scenario) tryPlan(at *machine, lost ...*machine) (plan *topology.RecoveryPlan, err error) {
	b := at.broker
	err = o.do(at, func() (err error) { plan, err = b.PlanRecovery(o.ctx(), idsOf(lost)); return err })
	o.logf("broker %d plans a recovery: %+v, %v", at.id, plan, err)
	return plan, err
}

// tryRecover confirms a plan, with all its losses.
func (o *scenario) tryRecover(at *machine, plan *topology.RecoveryPlan) error {
	b, r := at.broker, topology.RecoveryRequest{Lost: plan.Lost, PlanID: plan.ID, AcceptLoss: true, AcceptEmpty: true}
	err := o.do(at, func() error { _, err := b.Recover(o.ctx(), r); return err })
	o.logf("broker %d recovers: %v", at.id, err)
	return err
}

// mustRecover plans and confirms a recovery, and returns the plan.
func (o *scenario) mustRecover(at *machine, lost ...*machine) *topology.RecoveryPlan {
	o.until("the broker is open", at.isUp)
	plan, err := o.tryPlan(at, lost...)
	if err == nil {
		err = o.tryRecover(at, plan)
	}
	if err != nil {
		o.fail("recover: %w", err)
	}
	return plan
}

// plannedFor returns what a plan says about the first partition of a topic.
func plannedFor(plan *topology.RecoveryPlan, topic string) topology.PartitionRecovery {
	for _, g := range plan.Groups {
		for _, p := range g.Partitions {
			if p.Topic == topic && p.Index == 0 {
				return p
			}
		}
	}
	return topology.PartitionRecovery{}
}

func (o *scenario) wantRefusal(err error, text string) {
	if !errors.Is(err, topology.ErrRecoveryRefused) || !strings.Contains(err.Error(), text) {
		o.fail("want a refusal with %q, got %v", text, err)
	}
}

func (o *scenario) wipeAll(machines ...*machine) {
	for _, m := range machines {
		o.wipe(m)
	}
}

// fillMain acknowledges a plain and a scheduled record in each partition of the main topic.
func (o *scenario) fillMain() {
	o.postToAll(o.main, 4)
	for i := range int32(4) {
		o.finish("a record is acknowledged", o.post(&message{topic: o.main, index: i, due: o.now.Add(farAhead)}))
	}
	o.rounds(3)
}

// expectLost runs a part of a history whose records and topics will be lost.
func (o *scenario) expectLost(do func()) {
	messages, created := len(o.messages), len(o.created)
	do()
	for _, l := range o.messages[messages:] {
		l.mayBeLost = true
	}
	o.created = o.created[:created]
}

// wantThreeReplicas lets all brokers run, and checks that the groups are complete and their epochs have risen.
func (o *scenario) wantThreeReplicas() {
	o.converge()
	for _, g := range o.machines[0].m.Image().ReplicaGroups() {
		if len(g.Members) < 3 {
			o.fail("group %d has the members %v", g.ID, g.Members)
		}
	}
	o.checkFinalEpochs()
	o.postToAll(o.main, 4)
}

// inFleetOfFive is inFleet with five brokers, of which all vote in the metadata.
func inFleetOfFive(t *testing.T, history func(o *scenario, m []*machine)) {
	t.Helper()
	inFleet(t, func(o *scenario, _ []*machine) {
		o.join()
		o.join()
		o.converge()
		history(o, o.machines)
	})
}

func TestRecoveryFromOneOfThreeDisks(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.fillMain()
		o.wipeAll(m[0], m[2])
		o.stop(m[1])
		o.start(m[1]) // It never becomes ready.
		o.start(m[2]) // It waits to be registered.
		plan := o.mustRecover(m[1], m[0], m[2])
		if !plan.MayLose() || plan.EmptiesPartitions() || len(plan.Groups) != 7 {
			o.fail("the plan is %+v", plan)
		}
		o.fillMain()
		if again, err := o.tryPlan(m[1], m[0]); err != nil || !again.IsEmpty() {
			o.fail("a second plan is %+v, %v", again, err)
		}
		o.wantThreeReplicas()
	})
}

func TestRecoveryRefusesAndChangesNothing(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.fillMain()
		o.end(m[2])
		_, err := o.tryPlan(m[0], m[1], m[2])
		o.wantRefusal(err, "broker 2 is named in --lost")
		_, err = o.tryPlan(m[0], m[0])
		o.wantRefusal(err, "broker 1 is named in --lost")
		o.end(m[1])
		_, err = o.tryPlan(m[0], m[1])
		o.wantRefusal(err, "broker 3 does not respond")
		_, err = o.tryPlan(m[0], m[1], m[2], &machine{id: 7})
		o.wantRefusal(err, "has only [2 3]")
		plan, _ := o.tryPlan(m[0], m[1], m[2])
		request := func(r topology.RecoveryRequest) error {
			r.Lost = plan.Lost
			return o.do(m[0], func() error { _, err := m[0].broker.Recover(o.ctx(), r); return err })
		}
		o.wantRefusal(request(topology.RecoveryRequest{PlanID: plan.ID}), "--accept-loss")
		o.converge()
		o.fillMain()
		o.end(m[1])
		o.end(m[2])
		o.wantRefusal(request(topology.RecoveryRequest{PlanID: plan.ID, AcceptLoss: true}), "the plan has changed")
		o.converge()
		if m[0].m.Image().RecoveryIncarnation() != 0 || o.countLogged("suspended") > 0 {
			o.fail("something was changed")
		}
	})
}

// Broker 1 misses records, a topic and producer IDs, and then is the only survivor.
func TestRecoveryFromALaggingSurvivor(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.fillMain()
		o.end(m[0])
		o.expectLost(func() {
			o.fillMain()
			o.postToAll(o.create(m[1], onBrokers("lost", 2, 3, 1)).ID, 1)
			o.stop(m[1])
			o.start(m[1])
			o.until("the broker is open", m[1].isUp)
			var id batch.ProducerID
			_ = o.do(m[1], func() (err error) { id, err = m[1].m.NextProducerID(); return err })
			o.ids[id] = true
		})
		lostAt := batch.UnixMs(o.now.UnixMilli())
		o.wipeAll(m[1], m[2])
		o.start(m[0])
		for _, g := range o.mustRecover(m[0], m[1], m[2]).Groups {
			for _, p := range g.Partitions {
				if !g.MayLose || p.End != 1 || p.StagingEnd != 1 {
					o.fail("the plan says %+v", g)
				}
			}
		}
		image := m[0].m.Image()
		for i := range int32(4) { // A consumer may have committed the offset 2.
			if got := image.ResumeOffset(image.TopicByID(o.main).Name, i, 2, lostAt); got != 1 {
				o.fail("a consumer of partition %d resumes at %d", i, got)
			}
		}
		highest := slices.Max(slices.Collect(maps.Keys(o.ids)))
		o.finish("an id is handed out", o.client(func() {
			if id := o.producerID(); id <= highest {
				o.fail("producer id %d follows %d", id, highest)
			}
		}))
		o.wantThreeReplicas()
	})
}

// Broker 1 lags and broker 2 does not. One topic has its only replicas on the lost brokers.
func TestRecoveryFromTwoOfFiveDisks(t *testing.T) {
	inFleetOfFive(t, func(o *scenario, m []*machine) {
		wide, kept := o.create(m[0], onBrokers("wide", 1, 2, 3, 4, 5)), o.create(m[0], onBrokers("kept", 3, 1, 2))
		gone := o.create(m[0], onBrokers("gone", 3, 4, 5))
		o.expectLost(func() { o.postToAll(gone.ID, 1) })
		o.postToAll(wide.ID, 1)
		o.end(m[0])
		o.fillMain()
		o.postToAll(wide.ID, 1)
		o.postToAll(kept.ID, 1)
		o.rounds(3)
		o.wipeAll(m[2:]...)
		o.start(m[0])
		o.until("the broker is open", m[0].isUp)
		plan, err := o.tryPlan(m[0], m[2:]...)
		if err != nil {
			o.fail("plan: %w", err)
		}
		o.wantRefusal(o.do(m[0], func() error {
			r := topology.RecoveryRequest{Lost: plan.Lost, PlanID: plan.ID, AcceptLoss: true}
			_, err := m[0].broker.Recover(o.ctx(), r)
			return err
		}), "--accept-empty")
		for _, g := range o.mustRecover(m[0], m[2:]...).Groups {
			if g.ID == kept.Partitions[0].Group || g.ID == wide.Partitions[0].Group && (g.Source != 2 || g.Rebuilt != nil) {
				o.fail("the plan says %+v", g)
			}
		}
		for _, topic := range []*metadata.Topic{wide, kept, gone} {
			o.postToAll(topic.ID, 1)
		}
		o.wantThreeReplicas()
	})
}

// The metadata keeps its quorum, and the remaining brokers take the places of the lost ones.
func TestRecoveryOfOneGroup(t *testing.T) {
	inFleetOfFive(t, func(o *scenario, m []*machine) {
		topic := o.create(m[0], onBrokers("t", 4, 5, 1))
		o.postToAll(topic.ID, 1)
		o.fillMain()
		o.wipeAll(m[3], m[4])
		_, err := o.upgrade(m[1], m[3], m[4])
		o.wantRefusal(err, "chronos cluster recover")
		if plan := o.mustRecover(m[1], m[3], m[4]); plan.Groups[0].ID == metadata.MetadataGroup {
			o.fail("the plan is %+v", plan)
		}
		o.machines = m[:3]
		o.wantThreeReplicas()
		o.postToAll(topic.ID, 1)
	})
}

// Broker 3 has been replaced, and its group enters the joint change. Then brokers 1 and 3 are a majority of the new
// voters, but not of the old ones.
func TestRecoveryDuringAJointChange(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		topic := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.postToAll(topic.ID, 1)
		o.fillMain()
		o.wipe(m[2])
		o.start(m[2])
		id := topic.Partitions[0].Group
		isJoint := func() bool {
			s := m[0].broker.Member(id).Status()
			return s.Changing && len(s.Learners) == 0 && s.Voters[2]/10_000_000_000 > 3
		}
		isCaught := false
		o.drops = func(one *frame) bool {
			isCaught = isCaught || isJoint()
			return isCaught && (one.from == m[1] || one.to == m[1])
		}
		o.until("the change is joint", func() bool { return isCaught })
		o.wipe(m[1])
		o.drops = nil
		for _, g := range o.mustRecover(m[2], m[1]).Groups {
			if isCaught = isCaught && g.ID != id; g.ID == id && !g.MayLose {
				o.fail("the plan overlooks the outgoing voters: %+v", g)
			}
		}
		if isCaught {
			o.fail("the plan leaves group %d alone", id)
		}
		o.postToAll(topic.ID, 1)
		o.wantThreeReplicas()
	})
}

// A survivor loses power at each of its syncs in turn, until a recovery gets through without that.
func TestRecoveryIsFinishedAfterACrash(t *testing.T) {
	for _, victim := range []int{0, 1} {
		for nth, hasCrashed := 1, true; hasCrashed; nth += 1 + nth/4 {
			inFleet(t, func(o *scenario, m []*machine) {
				o.fillMain()
				lost := m[1:]
				if victim == 1 { // The victim is a second survivor, with a stale disk.
					o.backUp(m[1])
					o.fillMain()
					o.end(m[1])
					m[1].mount(m[1].backup)
					lost = m[2:]
				}
				o.wipeAll(lost...)
				if victim == 1 {
					o.start(m[1])
				}
				plan, err := o.tryPlan(m[0], lost...)
				if err != nil {
					o.fail("plan: %w", err)
				}
				m[victim].armCut(nth, otherPath, 0.5, o.rng)
				err = o.tryRecover(m[0], plan)
				if hasCrashed = !m[victim].isLive(); hasCrashed {
					o.end(m[victim])
					o.start(m[victim])
					o.until("the broker is open", m[victim].isUp)
					o.mustRecover(m[0], lost...)
				} else {
					m[victim].disarmCut()
					if err != nil {
						o.fail("recover: %w", err)
					}
				}
				o.wantThreeReplicas()
			})
		}
	}
}

// The brokers that were declared lost were only partitioned away, and have kept working.
func TestLostBrokersThatReturnAreStopped(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.fillMain()
		o.isolate(m[0])
		o.expectLost(o.fillMain)
		o.end(m[2])
		o.mustRecover(m[0], m[1], m[2])
		m[1].mayBeRefused, m[2].mayBeRefused, o.drops = true, true, nil
		o.start(m[2])
		for _, one := range m[1:] {
			o.until("the lost broker stops", func() bool { return !one.isRunning })
			if !strings.Contains(fmt.Sprint(one.refusal), "was declared lost") {
				o.fail("broker %d stops with %v", one.id, one.refusal)
			}
			one.mayBeRefused = false
		}
		o.fillMain()
		o.wipeAll(m[1], m[2])
		o.wantThreeReplicas()
	})
}

// restoreBackups puts all disks back, and starts some of the brokers.
func (o *scenario) restoreBackups(start ...*machine) {
	for _, m := range o.machines {
		o.end(m)
		m.mount(m.backup)
	}
	o.network = nil
	clear(o.watched.epochs)
	clear(o.ids)
	for _, m := range start {
		o.start(m)
	}
}

func TestRecoveryFromBackupsOfDifferentTimes(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		for i, one := range []*machine{m[0], m[2], m[1]} {
			for range 4 {
				o.fillMain()
			}
			o.postToAll(o.create(one, onBrokers(fmt.Sprint("t", i), 1, 2, 3)).ID, 1)
			o.rounds(10)
			o.backUp(one)
		}
		o.restoreBackups(m...)
		o.rounds(100)
		stale := o.countLogged("disk is stale")
		for _, g := range o.mustRecover(m[0]).Groups {
			if g.Rebuilt != nil || len(g.Partitions) > 0 && g.Source != 2 {
				o.fail("the plan says %+v", g)
			}
		}
		o.wantThreeReplicas()
		if o.countLogged("disk is stale") > stale {
			o.fail("a member is stale again after the recovery")
		}
	})
}

// Two restored brokers take records before the third one, whose backup has other records at the same offsets, is
// started.
func TestRecoveryNamesTheRecordsThatItDiscards(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		topic := o.create(m[0], onBrokers("t", 1, 2, 3))
		producer := batch.NoProducerID
		write := func(value string) {
			l := &message{topic: topic.ID, value: value}
			o.finish("a record is acknowledged", o.client(func() {
				for !o.offer(l, l.batch(o.now, producer)) {
					_ = o.await(nil)
				}
			}))
			o.rounds(5)
		}
		o.backUp(m[0])
		o.backUp(m[1])
		write("before")
		o.backUp(m[2])
		o.restoreBackups(m[0], m[1])
		write("after!")
		o.wipe(m[1])
		o.drops = func(one *frame) bool { return one.data[1] == 1 } // No Raft group learns of the diverged history.
		o.start(m[2])
		o.until("the broker is open", m[2].isUp)
		plan, err := o.tryPlan(m[0], m[1])
		if err != nil {
			o.fail("plan: %w", err)
		}
		if p := plannedFor(plan, "t"); !plan.MayLose() || !slices.Equal(p.DiscardedOn, []int32{3}) {
			o.fail("the plan is %+v", plan)
		}
		o.drops = func(one *frame) bool { return one.data[1] == 1 && m[0].m.Image().RecoveryIncarnation() == 0 }
		if err := o.tryRecover(m[0], plan); err != nil {
			o.fail("recover: %w", err)
		}
		o.wantThreeReplicas()
	})
}

// The only survivor has one corrupt partition. The other partitions of its group come back.
func TestRecoveryFromACorruptSurvivor(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		bad, good := o.create(m[0], onBrokers("bad", 1, 2, 3)), o.create(m[0], onBrokers("good", 1, 2, 3))
		o.postToAll(bad.ID, 1)
		o.postToAll(good.ID, 1)
		o.rounds(3)
		o.wipeAll(m[1], m[2])
		p, _ := m[0].m.Partition(bad.ID, 0)
		p.JobFailed("a test", log.ErrCorrupt)
		plan := o.mustRecover(m[0], m[1], m[2])
		if !plannedFor(plan, "bad").IsOffline || plannedFor(plan, "good").End != 1 {
			o.fail("the plan is %+v", plan)
		}
		o.postToAll(good.ID, 1)
		if err := o.do(m[0], func() error { return m[0].m.DeleteTopic(bad.ID) }); err != nil {
			o.fail("delete the topic: %w", err)
		}
		o.deleted[bad.ID] = true
		o.wantThreeReplicas()
	})
}

// Broker 1 cannot tell whether it has acknowledged its last write, and waits for a voter that is lost. So two
// running voters of three elect no leader.
func TestRecoveryEndsTheWaitAfterATornWrite(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		topic := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.postToAll(topic.ID, 1)
		o.fillMain()
		o.wipe(m[2])
		o.stop(m[1])
		o.stop(m[0])
		id := topic.Partitions[0].Group
		if err := m[0].fs.WriteFileAtomic(fmt.Sprint(dataDir, "/groups/", id, "/torn"), nil); err != nil {
			o.fail("mark a torn write: %w", err)
		}
		o.start(m[0])
		o.start(m[1])
		o.rounds(100)
		if len(m[0].broker.Member(id).Status().AwaitsVoters) == 0 {
			o.fail("broker 1 does not wait")
		}
		if plan := o.mustRecover(m[1], m[2]); len(plan.Groups) != 1 || !plan.MayLose() {
			o.fail("the plan is %+v", plan)
		}
		o.postToAll(topic.ID, 1)
		o.wantThreeReplicas()
	})
}
