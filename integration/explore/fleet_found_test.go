package explore

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// These are the shortest histories of faults that random incidents have found.

// inIncident runs faults on three brokers with records in the main topic, under all checks and with the operator.
func inIncident(t *testing.T, bringFaults func(o *office, m []*machine)) {
	t.Helper()
	inIncidentOf(t, 3, bringFaults)
}

func inIncidentOf(t *testing.T, size int, bringFaults func(o *office, m []*machine)) {
	t.Helper()
	inOffice(t, func(o *office) {
		o.afterRound, o.scrubEvery = o.watch, scrubInterval
		o.start(o.add())
		for len(o.machines) < size {
			o.join()
			o.converge()
		}
		o.makeMain(o.machines[0])
		o.postToAll(o.main, 4)
		o.during(func() { bringFaults(o, o.machines) })
	})
}

func TestABrokerSaysHowToRepairItsFormatFile(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		o.stop(m[1])
		o.flip(m[1], dataDir+"/FORMAT", 0)
	})
}

func TestAnEmptyDirectoryWithACorruptFormatFile(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		o.replaceDisk(m[1])
		o.start(m[1])
		o.end(m[1])
		o.flip(m[1], dataDir+"/FORMAT", 0)
	})
}

// restoreVotersBehindALearner restores the three voters of the metadata from before a topic was created. Only a fourth
// broker, which stays down until the function that is returned is called, still has the topic.
func (o *office) restoreVotersBehindALearner() (made *metadata.Topic, release func()) {
	m := o.machines
	leader := m[m[0].broker.View().Controller()-1]
	for _, voter := range m[:3] {
		o.backUp(voter)
	}
	// The learner hears nothing of the followers, and so cannot tell that their Raft logs have become shorter.
	o.loses = func(one *frame) bool { return one.to == m[3] && one.from != leader }
	made = o.create(leader, onBrokers("t", 1, 2, 3))
	o.rounds(5)
	o.end(m[3])
	o.destroy(func() {
		for _, voter := range m[:3] {
			o.restore(voter)
		}
	})
	o.loses, o.network = nil, nil
	return made, m[3].keepDown()
}

func TestRestoredVotersKeepWhatALearnerHasApplied(t *testing.T) {
	inIncidentOf(t, 4, func(o *office, _ []*machine) {
		_, release := o.restoreVotersBehindALearner()
		release()
	})
}

func TestAMemberDoesNotFollowAnotherHistory(t *testing.T) {
	inIncidentOf(t, 4, func(o *office, m []*machine) {
		made, release := o.restoreVotersBehindALearner()
		o.deleted[made.ID], m[3].isRestored = false, true // The others go on without it, so its disk is of no use.
		o.until("the voters serve", func() bool { o.operate(); return m[0].isUp() && m[0].broker.Serves() })
		o.create(m[0], onBrokers("other", 1, 2, 3))
		release()
		o.start(m[3])
		if o.rounds(15); o.said("the other disks were restored from backups") == 0 {
			o.fail("the learner has not noticed that the leader has another history")
		}
	})
}

func TestTwoEmptyBrokersJoinAtEachOthersAddresses(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		o.replaceDisk(m[1])
		o.replaceDisk(m[2])
		m[1].addr, m[2].addr = m[2].addr, m[1].addr
	})
}

// A restarted broker has to read the last block of a log before it can append.
func TestALeaderThatCannotReadItsLastBlockIsReported(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		o.stop(m[1])
		o.stop(m[2])
		o.until("the cluster is whole", func() bool { o.operate(); return o.isWhole() })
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
	inIncident(t, func(o *office, m []*machine) {
		made := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.backUp(m[1])
		o.backUp(m[2])
		o.deleted[made.ID] = o.do(m[0], func() error { return m[0].m.DeleteTopic(made.ID) }) == nil
		o.until("the topic is forgotten", func() bool { return !m[0].m.Image().IsDeleted(made.ID) })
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
	inIncident(t, func(o *office, m []*machine) {
		id := m[0].m.Image().TopicByID(o.main).Partitions[0].Group
		o.replaceDisk(m[0])
		o.stop(m[2])
		o.flip(m[2], newestSegment(m[2], fmt.Sprintf("%s/groups/%d", dataDir, id)), batch.HeaderBytes+1)
	})
}

func TestALeaderDoesNotSendACorruptMetadataSnapshot(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		leader := m[0].broker.View().Controller() - 1
		o.flip(m[leader], dataDir+"/metadata/snapshot", 88)
		o.replaceDisk(m[(leader+1)%3])
	})
}

// Broker 3 has been admitted, and has no metadata yet. It must not tell broker 1 that the cluster does not know it.
func TestABrokerWithoutMetadataRefusesNoReplacement(t *testing.T) {
	inIncidentOf(t, 5, func(o *office, m []*machine) {
		o.loses = func(f *frame) bool { return f.to == m[2] && f.isOfMetadata() }
		o.replaceDisk(m[2])
		o.start(m[2])
		o.until("it is admitted", func() bool { return o.said("a broker is admitted") == 5 })
		o.loses = func(f *frame) bool { return f.to == m[2] && f.isOfMetadata() || f.to == m[0] && f.from != m[2] }
		o.replaceDisk(m[0])
		o.start(m[0])
		o.rounds(60)
		o.loses = nil
	})
}

// The new broker is still a learner when the second voter loses its Raft log.
func TestARecoveryIsAdvisedWhileALearnerNamesTheLastLeader(t *testing.T) {
	inIncident(t, func(o *office, m []*machine) {
		id := m[0].m.Image().TopicByID(o.main).Partitions[0].Group
		leader := m[0].broker.View().Leadership(id).Node
		emptied, corrupt := m[leader%3], m[(leader+1)%3]
		o.loses = func(f *frame) bool { return f.to == emptied && f.data[1] == 1 && !f.isOfMetadata() }
		o.replaceDisk(emptied)
		o.until("it serves", func() bool { o.operate(); return emptied.isUp() && emptied.broker.Serves() })
		o.end(corrupt)
		o.flip(corrupt, newestSegment(corrupt, fmt.Sprintf("%s/groups/%d", dataDir, id)), batch.HeaderBytes+1)
		o.loses = nil
	})
}

// TestAnEmptyDiskJoinsPastAStuckSeed: the only broker that --join names cannot change the metadata.
func TestAnEmptyDiskJoinsPastAStuckSeed(t *testing.T) {
	inOffice(t, func(o *office) {
		o.start(o.add())
		for len(o.machines) < 5 {
			o.join()
			o.converge()
		}
		seed, empty := o.machines[0], o.machines[4]
		o.loses = func(f *frame) bool { return (f.from == seed || f.to == seed) && f.from != empty && f.to != empty }
		o.wipe(empty)
		empty.flags.Join = []string{seed.addr}
		o.start(empty)
		o.until("the empty disk is admitted", empty.isUp)
	})
}
