package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// inRegroups runs a history in which broker 1 is the controller and broker 4, if there is one, is a learner of the
// metadata. lists has the brokers of the partitions of the main topic, and is repeated to fill four.
func inRegroups(t *testing.T, size int, lists [][]int32, history func(o *regrouper, m []*machine)) {
	t.Helper()
	inScenario(t, func(s *scenario) {
		o := newRegrouper(s)
		o.start(o.add())
		for range size - 1 {
			o.join()
			o.converge()
		}
		spec := onBrokers("main")
		for i := range int32(4) {
			spec.Assignment[i] = lists[int(i)%len(lists)]
		}
		o.main = o.create(o.machines[0], spec).ID
		o.afterRound = o.watchEpochs
		o.fillMain()
		history(o, o.machines)
		o.converge()
		o.postToAll(o.main, 4)
		o.verifyRegroups()
	})
}

var (
	oneGroup  = [][]int32{{2, 1, 3}}
	twoGroups = [][]int32{{2, 1, 3}, {3, 1, 2}}
)

// propose commits a command at broker 1.
func (o *regrouper) propose(c metadata.Command) *task {
	b := o.machines[0].broker
	return o.spawn(o.machines[0], func() {
		_, err := b.Change(o.ctx(), func(*metadata.Image) ([]metadata.Command, error) { return []metadata.Command{c}, nil })
		o.logf("a command is proposed: %v", err)
	})
}

// sealOfMain merges the Raft groups of the main topic, and splits off the given partitions.
func (o *regrouper) sealOfMain(split ...int32) *metadata.Seal {
	seal, main := &metadata.Seal{}, o.machines[0].m.Image().TopicByID(o.main)
	for _, p := range main.Partitions {
		if !slices.Contains(seal.Sources, p.Group) {
			seal.Sources = append(seal.Sources, p.Group)
		}
	}
	for _, i := range split {
		seal.Parts = append(seal.Parts, metadata.Part{Partitions: []metadata.PartitionNumber{main.Partitions[i].Number}})
	}
	return seal
}

// seal commits a seal, and returns its first source.
func (o *regrouper) seal(s *metadata.Seal) metadata.ReplicaGroupID {
	o.logf("seals %+v", *s)
	o.finish("the seal is committed", o.propose(metadata.Command{Seal: s}))
	return s.Sources[0]
}

// awaitEnd waits until broker 1 has seen the end of a seal, and checks which end it is.
func (o *regrouper) awaitEnd(id metadata.ReplicaGroupID, isRegrouped bool) {
	r := o.machines[0].m
	o.round()
	o.until("the seal has ended", func() bool { return !r.Image().IsSealed(id) })
	if (r.Image().ReplicaGroup(id) == nil) != isRegrouped {
		o.fail("group %d has been regrouped: %v", id, !isRegrouped)
	}
}

func (o *regrouper) regroup(split ...int32) { o.awaitEnd(o.seal(o.sealOfMain(split...)), true) }

// withoutRebuild runs a part of a history in which no member may be replaced.
func (o *regrouper) withoutRebuild(do func()) {
	before := o.machines[0].m.Image().NextIncarnation()
	do()
	o.converge()
	if o.machines[0].m.Image().NextIncarnation() != before {
		o.fail("an intact member was rebuilt")
	}
}

// wantVerified checks the data directory of a stopped broker, as chronos verify does.
func (o *regrouper) wantVerified(m *machine) {
	_, err := inspect.Verify(o.ctx(), inspect.VerifyOptions{FS: m.fs, DataDir: dataDir, OnFinding: func(f log.Finding) {
		if f.Severity == log.SeverityCorrupt || strings.Contains(f.File, "/topics/") {
			o.logf("verifying broker %d finds %+v", m.id, f)
			o.totals[findings]++
		}
	}})
	if err != nil || o.totals[findings] > 0 {
		o.fail("the directory of broker %d is not verified: %v", m.id, err)
	}
}

const findings counter = "findings in data directories"

func (f *frame) isHeartbeat() bool { return f.data[1] == 2 }

func (f *frame) isOfData() bool { return f.data[1] == 1 && !f.isOfMetadata() }

// freezeOnceSealed keeps the given brokers from seeing any metadata after a seal.
func (o *regrouper) freezeOnceSealed(frozen ...*machine) {
	hasSeal := map[*machine]bool{}
	o.drops = func(one *frame) bool {
		to := one.to
		hasSeal[to] = hasSeal[to] || to.m != nil && len(to.m.Image().Seals()) > 0
		return hasSeal[to] && slices.Contains(frozen, to) && one.isOfMetadata()
	}
}

// roundsPerChange is the time of a metadata change, in which each wait of the simulation takes a round.
const roundsPerChange = 3

func TestARegroupIsBriefAndKeepsThePartitionsOpen(t *testing.T) {
	inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
		o.converge()
		before, _ := m[1].m.Partition(o.main, 0)
		o.afterRound = func() {
			o.watchEpochs()
			for _, one := range m {
				if problems := one.m.ClusterReport().Problems(); len(problems) > 0 || len(one.broker.View().OutOfSync()) > 0 {
					o.fail("broker %d reports %+v, and lags in %v", one.id, problems, one.broker.View().OutOfSync())
				}
			}
		}
		epoch := before.LeaderEpoch()
		o.propose(metadata.Command{Seal: o.sealOfMain(0, 3)})
		o.until("the partition is sealed", func() bool { return !before.IsLeader() })
		o.rounds(roundsPerChange) // No other step may wait for a tick.
		if p, _ := m[1].m.Partition(o.main, 0); p != before || !p.IsLeader() || p.LeaderEpoch() <= epoch {
			o.fail("the preferred leader does not lead the same partition in a later epoch")
		}
		o.rounds(60)
		o.afterRound = o.watchEpochs
	})
}

func TestPlanSealWaitsUntilARegroupCanSucceed(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
		want := func(text string) {
			s := o.sealOfMain(1)
			commands, waitsFor := m[0].broker.View().PlanSeal(m[0].m.Image(), s.Sources, s.Parts)
			if !strings.Contains(waitsFor, text) || (len(commands) > 0) != (text == "") {
				o.fail("the plan is %v and waits for %q, want %q", commands, waitsFor, text)
			}
		}
		o.converge()
		want("")
		o.end(m[2])
		o.rounds(25)
		want("broker 3 is down")
		o.converge()
		o.regroup()
		o.rounds(90)
		want("a moment ago")
		o.rounds(15)
		want("")
	})
}

func TestPowerFailsAtEachStepOfARegroup(t *testing.T) {
	// Broker 1 begins as the controller, and broker 2 is the preferred leader.
	for name, victims := range map[string][]int{"controller": {0}, "leader": {1}, "all": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
				for nth, isCut := 1, true; isCut; nth++ {
					o.withoutRebuild(func() {
						o.sendScheduleID()
						o.send()
						for _, i := range victims {
							m[i].armCut(nth, otherPath, float64(nth%3)/2, o.rng)
						}
						next := m[0].m.Image().NextReplicaGroup()
						o.propose(metadata.Command{Seal: o.sealOfMain(int32(nth % 4))})
						o.until("the power has failed, or the regroup is done", func() bool {
							return len(o.up()) < len(m) || o.groupOf(0).ID >= next
						})
						o.round()
						isCut = len(o.up()) < len(m)
					})
				}
				if o.totals[powerCuts] < 20 || o.totals[groupsMerged] < 10 {
					o.fail("the history is too short: %v", o.totals)
				}
			})
		})
	}
}

func TestALaggingMemberPreventsARegroup(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
		o.withoutRebuild(func() {
			o.drops = func(one *frame) bool { return one.to == m[2] && one.isOfData() }
			o.postToAll(o.main, 4)
			o.awaitEnd(o.seal(o.sealOfMain(0)), false)
			o.round()
			if p, _ := m[1].m.Partition(o.main, 0); !p.IsLeader() {
				o.fail("the leader does not lead again right after the seal")
			}
		})
	})
}

func TestALateReportCountsOnlyForItsSeal(t *testing.T) {
	inRegroups(t, 3, [][]int32{{2}}, func(o *regrouper, m []*machine) {
		var late []byte
		o.drops = func(one *frame) bool {
			isReport := one.isHeartbeat() && one.to == m[0] && bytes.Contains(one.data, []byte(`"Sealed"`))
			if isReport {
				late = bytes.Clone(one.data)
			}
			return isReport
		}
		o.awaitEnd(o.seal(o.sealOfMain(0)), false)
		o.postToAll(o.main, 4)
		o.isolate(m[1])
		m[0].check(m[0].broker.Receive(late))
		o.awaitEnd(o.seal(o.sealOfMain(0)), false)
	})
}

func TestMembersThatMissARegroupStaySealed(t *testing.T) {
	inRegroups(t, 4, [][]int32{{1, 3, 4}}, func(o *regrouper, m []*machine) {
		o.freezeOnceSealed(m[2], m[3])
		o.regroup(0)
		term, frozen := o.groupOf(0).Origin.Term(), o.drops
		o.afterRound = func() {
			o.watchEpochs()
			for _, one := range slices.DeleteFunc(o.up(), func(one *machine) bool { return one.id < 3 }) {
				v := one.broker.View()
				if p, _ := one.m.Partition(o.main, 0); p.IsLeader() || int32(v.LeaderOf(v.Image.Topic("main"), 0).Term) > term {
					o.fail("broker %d leads a sealed group, or shows a later term of it", one.id)
				}
			}
		}
		for range 2 { // The two elect a leader each time.
			o.drops = func(one *frame) bool { return frozen(one) || one.isOfData() }
			o.rounds(25)
			o.drops = frozen
			o.rounds(40)
		}
		for _, one := range m[2:] {
			one.cutPower(0, o.rng)
			o.end(one)
			o.start(one)
		}
		o.rounds(100)
		o.afterRound = o.watchEpochs
		o.withoutRebuild(func() {})
	})
}

func TestABrokerDiesAfterItsReportAndMissesLaterChanges(t *testing.T) {
	inRegroups(t, 4, twoGroups, func(o *regrouper, m []*machine) {
		o.freezeOnceSealed(m[2])
		o.regroup(0, 1)
		o.end(m[2])
		o.postToAll(o.main, 4)
		for i := range int32(2) {
			o.moveGroupOf(i, []int32{1, 2, 4}, func() {})
		}
		merge := &metadata.Seal{Sources: []metadata.ReplicaGroupID{o.groupOf(0).ID, o.groupOf(1).ID}}
		o.awaitEnd(o.seal(merge), true)
		o.postToAll(o.main, 4)
		// The broker becomes a member again before it has learned that its replicas are outdated.
		rounds := 0
		o.moveGroupOf(0, []int32{1, 2, 3}, func() {
			rounds++
			if rounds == 30 {
				o.clearFaults()
			}
		})
		o.withoutRebuild(func() { o.regroup() })
		if successors := o.groupOf(2).Origin; len(successors) != 2 {
			o.fail("the groups were not merged: %+v", successors)
		}
	})
}

// stopBeforeSuccessorsOpen regroups while m cannot create Raft logs, and then kills it.
func (o *regrouper) stopBeforeSuccessorsOpen(m *machine) {
	o.regroupWithout(m)
	o.end(m)
}

func (o *regrouper) regroupWithout(m *machine) {
	next := m.m.Image().NextReplicaGroup()
	isNew := func(path string) bool { return strings.Contains(path, fmt.Sprint("/groups/", next)) }
	m.disk.Add(vfs.Fault{Op: vfs.OpMkdir, If: isNew, Err: vfs.ErrNoSpace})
	o.regroup(0)
	o.rounds(3)
	if m.broker.Member(next).Group() != nil {
		o.fail("the successor has opened")
	}
	o.postToAll(o.main, 1)
}

func TestASuccessorStartsFromTheRaftLogsOnItsDisk(t *testing.T) {
	inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
		o.withoutRebuild(func() {
			o.stopBeforeSuccessorsOpen(m[2])
			o.wantVerified(m[2])
		})
	})
}

func TestASuccessorWithShorterLogsIsRebuilt(t *testing.T) {
	for _, hasInventory := range []bool{true, false} { // Without it, only the Raft log shows the loss.
		inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
			o.regroupWithout(m[2])
			if hasInventory {
				o.end(m[2])
			} else {
				o.stop(m[2])
				const marked = dataDir + "/metadata/log/recovery-point" // Version 0.4.0 leaves none of these.
				state, err := m[2].fs.ReadFile(marked)
				m[2].check(errors.Join(err, m[2].fs.WriteFileAtomic(marked, bytes.TrimSuffix(state, []byte("inventory\n"))),
					m[2].fs.Remove(dataDir+"/inventory"), m[2].fs.Remove(dataDir+"/index/STAMP")))
			}
			m[2].check(m[2].fs.RemoveAll(dataDir + "/topics/" + datadir.PartitionDir(o.main, 2)))
			o.converge()
			if own, _ := o.groupOf(2).MemberOn(3); slices.Contains(o.groupOf(2).Origin.Successors(), own) {
				o.fail("the member was not rebuilt")
			}
		})
	}
}

func TestASuccessorWithoutTheFormerRaftLogIsRebuilt(t *testing.T) {
	inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
		old := o.groupOf(1).ID
		o.stopBeforeSuccessorsOpen(m[2])
		m[2].check(m[2].fs.RemoveAll(fmt.Sprint(dataDir, "/groups/", old)))
		o.converge()
		if own, _ := o.groupOf(2).MemberOn(3); slices.Contains(o.groupOf(2).Origin.Successors(), own) {
			o.fail("the member was not rebuilt")
		}
	})
}

func TestMergedMembersKeepTheirDirectories(t *testing.T) {
	inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
		for i, one := range m[1:] { // The first source is rebuilt on broker 2, and the second on broker 3.
			before := m[0].m.Image().NextIncarnation()
			p, _ := one.m.Partition(o.main, int32(i))
			p.JobFailed("a test", log.ErrCorrupt)
			o.until("the member is rebuilt", func() bool { return m[0].m.Image().NextIncarnation() > before })
			o.converge()
		}
		o.withoutRebuild(func() {
			for range 2 {
				o.regroup(3)
				o.postToAll(o.main, 4)
				for _, one := range m[1:] {
					one.cutPower(0, o.rng)
					o.end(one)
					o.converge()
					o.stop(one)
					o.wantVerified(one)
					o.converge()
				}
			}
		})
	})
}

// holdReports keeps the controller from finishing a seal until o.drops is cleared.
func (o *regrouper) holdReports() {
	o.drops = func(one *frame) bool { return one.isHeartbeat() && bytes.Contains(one.data, []byte(`"Sealed"`)) }
}

func TestTopicsChangeDuringASeal(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
		gone := o.create(m[0], onBrokers("gone", 2, 1, 3))
		o.postToAll(gone.ID, 1)
		o.holdReports()
		s := o.sealOfMain(0)
		s.Parts = append(s.Parts, metadata.Part{Partitions: []metadata.PartitionNumber{gone.Partitions[0].Number}})
		id, made := o.seal(s), metadata.TopicID{9}
		groups := []metadata.ReplicaGroupID{id}
		for _, c := range []metadata.Command{
			{DeleteTopic: &metadata.DeleteTopic{ID: gone.ID}},
			{CreateTopic: &metadata.CreateTopic{Name: "made", ID: made, Groups: groups}},
			{AddPartitions: &metadata.AddPartitions{ID: o.main, From: 4, Groups: groups}},
		} {
			o.finish("the change is committed", o.propose(c))
		}
		o.deleted[gone.ID], o.drops = true, nil
		o.withoutRebuild(func() { o.awaitEnd(id, true) })
		o.postToAll(made, 1)
		o.postToAll(o.main, 5)
		if n := o.groupOf(4).Partitions; n != 5 {
			o.fail("the rest has %d partitions", n)
		}
	})
}

func TestADiskIsReplacedDuringASeal(t *testing.T) {
	for name, hasReported := range map[string]bool{"before its report": false, "after its report": true} {
		t.Run(name, func(t *testing.T) {
			inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
				o.freezeOnceSealed(m[2])
				if !hasReported {
					o.holdReports()
				}
				id := o.seal(o.sealOfMain(0))
				o.wipe(m[2])
				o.start(m[2])
				o.awaitEnd(id, hasReported)
			})
		})
	}
}

func TestARecoveryKeepsAReplicaThatHasMissedTheRegroup(t *testing.T) {
	inRegroups(t, 4, oneGroup, func(o *regrouper, m []*machine) {
		o.freezeOnceSealed(m[2])
		o.regroup(0)
		o.wipeAll(m[0], m[1])
		o.drops = nil
		o.rounds(30)
		for range 2 { // The first recovery restores the metadata, and the second the new groups.
			if plan := o.mustRecover(m[3], m[0], m[1]); plan.EmptiesPartitions() {
				o.fail("the recovery discards a replica: %+v", plan)
			}
			o.rounds(30)
		}
	})
}

func TestALookupFailsInAGroupThatARegroupHasReplaced(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
		p, _ := m[1].m.Partition(o.main, 0)
		old := partition.NewProbe(p).Siblings()
		lookUp := func() error {
			return o.do(m[1], func() error {
				l := &recordid.Lookup{Header: make([]byte, batch.HeaderBytes), MessageIDs: []string{"a"}}
				_, err := old.HandleLookup(o.ctx(), l, false)
				return err
			})
		}
		m[1].check(lookUp())
		o.regroup()
		o.converge()
		if !p.IsLeader() || lookUp() == nil {
			o.fail("a lookup has used the locks of a former group")
		}
	})
}

func TestAGroupWithoutPartitionsIsDeleted(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, m []*machine) {
		empty := o.create(m[0], replication.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1})
		o.postToAll(empty.ID, 1)
		o.end(m[2])
		id := empty.Partitions[0].Group
		o.finish("the topic is deleted", o.propose(metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: empty.ID}}))
		o.finish("the group is deleted", o.propose(metadata.Command{
			DeleteReplicaGroups: &metadata.DeleteReplicaGroups{IDs: []metadata.ReplicaGroupID{id}},
		}))
		o.deleted[empty.ID] = true
		o.converge()
		for _, one := range m {
			if one.broker.Member(id) != nil {
				o.fail("broker %d still runs the group", one.id)
			}
		}
	})
}

func TestATransactionOutlastsSplitsAndMerges(t *testing.T) {
	inRegroups(t, 3, oneGroup, func(o *regrouper, _ []*machine) {
		for offset := range 2 { // Each step runs once with the two partitions in one group, and once apart.
			steps, regroups := 0, 0
			transaction := o.transact(0, 1, func() {
				for steps++; regroups < steps; {
					_ = o.await(nil)
				}
			})
			for ; regroups < 4; regroups++ {
				o.until("the transaction has taken a step", func() bool { return steps > regroups })
				o.regroup([]int32{1}[:(regroups+offset+1)%2]...)
			}
			o.finish("the transaction is committed", transaction)
			o.regroup(1)
		}
	})
}

func TestADiskFromBeforeARegroupIsGivenUpOnceNoGroupNeedsIt(t *testing.T) {
	inRegroups(t, 3, twoGroups, func(o *regrouper, m []*machine) {
		o.backUp(m[2])
		o.regroup(0)
		o.postToAll(o.main, 4)
		o.end(m[2])
		m[2].mount(m[2].backup)
		m[2].isRestored = true
		o.drops = func(one *frame) bool { return one.isOfData() } // The new groups lose their leaders.
		o.rounds(30)
		o.start(m[2])
		o.rounds(50)
		if m[2].refusal != nil {
			o.fail("a broker exits although its groups have no quorum: %w", m[2].refusal)
		}
		o.drops = nil
		o.until("the broker asks for an empty directory", func() bool { return m[2].refusal != nil })
		o.wipe(m[2])
	})
}
