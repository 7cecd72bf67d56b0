package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// truncate stops a broker and cuts the end off its replica, which cannot be repaired in place.
func (v victim) truncate(m *machine) {
	v.stop(m)
	data, err := m.fs.ReadFile(v.segment())
	m.check(err)
	f, err := m.fs.OpenLog(v.segment())
	m.check(err)
	m.check(errors.Join(f.Truncate(int64(len(bytes.TrimRight(data, "\x00"))-10)), f.Sync(), f.Close()))
}

// No majority is in sync, so each of the two is replaced while the other one is a tiebreaker.
func TestTwoReplicasAreBeyondRepair(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.truncate(m[0])
		v.truncate(m[1])
		v.start(m[0])
		v.start(m[1])
		v.until("both are rebuilt", func() bool {
			return m[0].isUp() && m[1].isUp() && v.isRebuilt(m[0]) && v.isRebuilt(m[1])
		})
		v.postToAll(v.topic.ID, 1)
		v.converge()
	})
}

// corruptRaftLog stops a broker and flips a bit in the Raft log of the victim's replica group.
func (v victim) corruptRaftLog(m *machine) {
	v.stop(m)
	dir := fmt.Sprint(dataDir, "/groups/", v.topic.Partitions[0].Group)
	flipInBatch(m, newestSegment(m, dir), 1, batch.HeaderBytes+3)
}

// The broker starts, and keeps its replicas of other groups.
func TestACorruptRaftLogCostsOneReplica(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.corruptRaftLog(m[0])
		v.start(m[0])
		v.until("the replica is rebuilt", func() bool { return m[0].isUp() && v.isRebuilt(m[0]) })
		v.converge()
		if v.countLogged("Raft log is corrupt") != 1 {
			v.fail("the corruption is logged %d times", v.countLogged("Raft log is corrupt"))
		}
		v.postToAll(v.topic.ID, 1)
	})
}

// The replica whose Raft log is corrupt has the only intact copy of batch 2.
func TestASourceIsVerifiedBeforeAStaleReplicaIsDropped(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.flip(m[0], 2)
		v.flip(m[1], 2)
		v.corruptRaftLog(m[2])
		v.start(m[2])
		v.until("the replica is rebuilt", func() bool { return m[2].isUp() && v.isRebuilt(m[2]) })
		v.awaitRepair(m[0], m[1])
	})
}

// Only the leader is intact, and the member without a Raft log does not know the voters.
func TestALostRaftLogBesideAReplicaBeyondRepair(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.truncate(m[1])
		v.corruptRaftLog(m[2])
		v.start(m[1])
		v.start(m[2])
		v.until("both are rebuilt", func() bool {
			return m[1].isUp() && m[2].isUp() && v.isRebuilt(m[1]) && v.isRebuilt(m[2])
		})
		v.postToAll(v.topic.ID, 1)
		v.converge()
	})
}

// No replica has a Raft log any more, but each has all records.
func TestARecoveryNeedsNoRaftLog(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		for _, one := range m {
			v.corruptRaftLog(one)
		}
		for _, one := range m {
			v.start(one)
		}
		v.rounds(100)
		v.stop(m[0])
		v.start(m[0])
		v.rounds(100)
		v.mustRecover(m[0])
		v.converge()
		v.postToAll(v.topic.ID, 1)
	})
}

func TestARaftLogWhoseReadsKeepFailingCostsOneReplica(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.stop(m[1])
		v.start(m[1])
		segments := fmt.Sprint(dataDir, "/groups/", v.topic.Partitions[0].Group, "/*.log")
		m[1].disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: segments, Err: vfs.ErrIO})
		v.until("the start ends", m[1].isUp)
		v.rounds(100)
		if v.countLogged("Raft log is corrupt") > 0 {
			v.fail("the Raft log was given up before the error had lasted")
		}
		v.until("the replica is rebuilt", func() bool { return v.isRebuilt(m[1]) })
		v.converge()
		v.postToAll(v.topic.ID, 1)
	})
}

func TestNoSourceCountsAsVerifiedWithoutAResponse(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		replace := func(f *frame, old, with string) { f.data = bytes.Replace(f.data, []byte(old), []byte(with), 1) }
		wantKept := func(why string) {
			v.rounds(600)
			if v.isRebuilt(m[0]) {
				v.fail("the replica was dropped although %s", why)
			}
		}
		v.truncate(m[0])
		v.start(m[0])
		v.drops = func(f *frame) bool { return bytes.Contains(f.data, []byte(`"verify"`)) }
		wantKept("the requests were lost")
		v.drops = func(f *frame) bool {
			replace(f, `"verify"`, `"absent"`)
			return false
		}
		wantKept("the peers were busy")
		v.drops = func(*frame) bool { return false }
		v.until("the replica is rebuilt", func() bool { return v.isRebuilt(m[0]) })
	})
}
