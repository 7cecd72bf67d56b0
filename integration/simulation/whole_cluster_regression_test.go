package simulation

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// These tests are minimal reproductions of bugs that random incidents have found.

// inIncident runs faults on three brokers with records in the main topic, under all checks and with the operator.
func inIncident(t *testing.T, injectFaults func(o *scenario, m []*machine)) {
	t.Helper()
	inIncidentOf(t, 3, injectFaults)
}

func inIncidentOf(t *testing.T, size int, injectFaults func(o *scenario, m []*machine)) {
	t.Helper()
	inScenario(t, func(o *scenario) {
		o.afterRound, o.scrubEvery = o.watch, scrubInterval
		o.start(o.add())
		for len(o.machines) < size {
			o.join()
			o.converge()
		}
		o.makeMain(o.machines[0])
		o.postToAll(o.main, 4)
		o.during(func() { injectFaults(o, o.machines) })
	})
}

func TestABrokerSaysHowToRepairItsFormatFile(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		o.stop(m[1])
		o.flip(m[1], dataDir+"/FORMAT", 0)
	})
}

func TestAnEmptyDirectoryWithACorruptFormatFile(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		o.replaceDisk(m[1])
		o.start(m[1])
		o.end(m[1])
		o.flip(m[1], dataDir+"/FORMAT", 0)
	})
}

// restoreVotersBehindALearner restores the three voters of the metadata from before a topic was created. Only a fourth
// broker, which stays down until the function that is returned is called, still has the topic.
func (o *scenario) restoreVotersBehindALearner() (created *metadata.Topic, release func()) {
	m := o.machines
	leader := m[m[0].broker.View().Controller()-1]
	for _, voter := range m[:3] {
		o.backUp(voter)
	}
	// The learner receives nothing from the followers, so it cannot detect that their Raft logs have
	// shrunk.
	o.drops = func(one *frame) bool { return one.to == m[3] && one.from != leader }
	created = o.create(leader, onBrokers("t", 1, 2, 3))
	o.rounds(5)
	o.end(m[3])
	o.destroy(func() {
		for _, voter := range m[:3] {
			o.restore(voter)
		}
	})
	o.drops, o.network = nil, nil
	return created, m[3].keepDown()
}

func TestRestoredVotersKeepWhatALearnerHasApplied(t *testing.T) {
	inIncidentOf(t, 4, func(o *scenario, _ []*machine) {
		_, release := o.restoreVotersBehindALearner()
		release()
	})
}

func TestAMemberDoesNotFollowAnotherHistory(t *testing.T) {
	inIncidentOf(t, 4, func(o *scenario, m []*machine) {
		created, release := o.restoreVotersBehindALearner()
		o.deleted[created.ID], m[3].isRestored = false, true // The others diverge, so the learner's disk is unusable.
		o.until("the voters serve", func() bool { o.operate(); return m[0].isUp() && m[0].broker.Serves() })
		o.create(m[0], onBrokers("other", 1, 2, 3))
		release()
		o.start(m[3])
		o.rounds(15)
		if o.countLogged("the other disks were restored from copies") == 0 {
			o.fail("the learner has not noticed that the leader has another history")
		}
	})
}

func TestTwoEmptyBrokersJoinAtEachOthersAddresses(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		o.replaceDisk(m[1])
		o.replaceDisk(m[2])
		m[1].addr, m[2].addr = m[2].addr, m[1].addr
	})
}

// A restarted broker has to read the last block of a log before it can append.
func TestALeaderThatCannotReadItsLastBlockIsReported(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		o.stop(m[1])
		o.stop(m[2])
		o.until("the cluster has converged", func() bool { o.operate(); return o.isConverged() })
		o.end(m[0])
		defer m[0].keepDown()()
		for _, one := range m[1:] {
			one.readFaults.Add(1)
			defer one.readFaults.Add(-1)
		}
		o.rounds(int(2 * falseOKMax / roundTime))
	})
}

// The restored brokers get the newest metadata as a snapshot, which has forgotten the topic.
func TestRestoredBrokersRemoveATopicThatWasDeletedAndForgotten(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		created := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.backUp(m[1])
		o.backUp(m[2])
		o.deleted[created.ID] = o.do(m[0], func() error { return m[0].m.DeleteTopic(created.ID) }) == nil
		o.until("the topic is forgotten", func() bool { return !m[0].m.Image().IsDeleted(created.ID) })
		o.limits.SnapshotEvery = 2
		o.stop(m[0])
		o.destroy(func() {
			o.restore(m[1])
			o.restore(m[2])
		})
	})
}

// The third broker may lack records that the other two had acknowledged, so the group waits for a recovery.
func TestAnEmptyDiskBesideACorruptRaftLog(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		id := m[0].m.Image().TopicByID(o.main).Partitions[0].Group
		o.replaceDisk(m[0])
		o.stop(m[2])
		o.flip(m[2], newestSegment(m[2], fmt.Sprintf("%s/groups/%d", dataDir, id)), batch.HeaderBytes+1)
	})
}

func TestALeaderDoesNotSendACorruptMetadataSnapshot(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		leader := m[0].broker.View().Controller() - 1
		o.flip(m[leader], dataDir+"/metadata/snapshot", 88)
		o.replaceDisk(m[(leader+1)%3])
	})
}

// Broker 3 is registered, but has no metadata yet. It must not reject broker 1 as unknown to the
// cluster.
func TestABrokerWithoutMetadataRefusesNoReplacement(t *testing.T) {
	inIncidentOf(t, 5, func(o *scenario, m []*machine) {
		o.drops = func(f *frame) bool { return f.to == m[2] && f.isOfMetadata() }
		o.replaceDisk(m[2])
		o.start(m[2])
		o.until("the broker is registered", func() bool { return o.countLogged("registered a broker") == 5 })
		o.drops = func(f *frame) bool { return f.to == m[2] && f.isOfMetadata() || f.to == m[0] && f.from != m[2] }
		o.replaceDisk(m[0])
		o.start(m[0])
		o.rounds(60)
		o.drops = nil
	})
}

// The new broker is still a learner when the second voter loses its Raft log.
func TestARecoveryIsAdvisedWhileALearnerNamesTheLastLeader(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		id := m[0].m.Image().TopicByID(o.main).Partitions[0].Group
		leader := m[0].broker.View().Leadership(id).Node
		emptied, corrupt := m[leader%3], m[(leader+1)%3]
		o.drops = func(f *frame) bool { return f.to == emptied && f.data[1] == 1 && !f.isOfMetadata() }
		o.replaceDisk(emptied)
		o.until("the broker serves", func() bool { o.operate(); return emptied.isUp() && emptied.broker.Serves() })
		o.end(corrupt)
		o.flip(corrupt, newestSegment(corrupt, fmt.Sprintf("%s/groups/%d", dataDir, id)), batch.HeaderBytes+1)
		o.drops = nil
	})
}

// TestAnEmptyDiskJoinsPastAStuckSeed: the only broker that --join names cannot change the metadata.
func TestAnEmptyDiskJoinsPastAStuckSeed(t *testing.T) {
	inScenario(t, func(o *scenario) {
		o.start(o.add())
		for len(o.machines) < 5 {
			o.join()
			o.converge()
		}
		seed, empty := o.machines[0], o.machines[4]
		o.drops = func(f *frame) bool { return (f.from == seed || f.to == seed) && f.from != empty && f.to != empty }
		o.wipe(empty)
		empty.flags.Join = []string{seed.addr}
		o.start(empty)
		o.until("the broker with the empty disk is registered", empty.isUp)
	})
}

// Two brokers have acknowledged a record. One loses its last write, and the other one its Raft log but not the record.
func TestATornWriteBesideALostRaftLog(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		release := o.flipLastWrite(m[1])
		record := o.messages[len(o.messages)-1]
		if release == nil || record.acked == 0 {
			o.fail("no record was acknowledged")
		}
		holder := m[slices.IndexFunc(m, func(one *machine) bool { return one.keptDown > 0 })]
		id := o.incident.image.TopicByID(o.main).Partitions[record.index].Group
		o.flip(holder, newestSegment(holder, fmt.Sprintf("%s/groups/%d", dataDir, id)), batch.HeaderBytes+1)
		release()
	})
}

// Broker 2 has just been registered when the metadata loses its majority. It is a survivor without any metadata.
func TestARecoveryDoesNotStopABrokerWithoutMetadata(t *testing.T) {
	inIncident(t, func(o *scenario, m []*machine) {
		o.drops = func(f *frame) bool { return f.to == m[1] && f.isOfMetadata() }
		o.replaceDisk(m[1])
		o.until("the broker is open", func() bool { o.operate(); return m[1].isUp() })
		o.replaceDisk(m[0])
		o.rounds(50)
		o.drops = nil
	})
}
