package simulation

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// corruptAll corrupts the same batch on the given brokers, so that none can repair another.
func (v victim) corruptAll(m []*machine) {
	for _, one := range m {
		v.flip(one, 2)
		v.hitCorruption(one)
	}
	v.rounds(50)
}

func TestDeletingACorruptTopicEndsItsRepair(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		good := v.create(m[0], onBrokers("good", 1, 2, 3))
		if good.Partitions[0].Group != v.topic.Partitions[0].Group {
			v.fail("the topics are in different groups")
		}
		v.corruptAll(m)
		m[0].check(v.do(m[0], func() error { return m[0].m.DeleteTopic(v.topic.ID) }))
		v.deleted[v.topic.ID] = true
		v.until("all members are healthy", func() bool {
			return !slices.ContainsFunc(m, func(one *machine) bool { return v.member(one).Condition != raftgroup.Healthy })
		})
		v.postToAll(good.ID, 1)
	})
}

func TestAClosedLogDoesNotCountAsIntact(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		closed := m[0].broker.Member(v.topic.Partitions[0].Group).Replica(raftgroup.PartitionID(v.topic.Partitions[0].Number))
		m[0].check(closed.Log(0).Close())
		v.flip(m[0], 2) // This member stays in service. A member marked as corrupt never reports intact logs.
		isVerified := false
		v.drops = func(f *frame) bool { // The other brokers keep asking for a verification.
			isVerified = isVerified || f.from == m[0] && bytes.Contains(f.data, []byte(`"Body":true`))
			return false
		}
		v.corruptAll(m[1:])
		v.rounds(600)
		if isVerified {
			v.fail("a corrupt log was taken for intact")
		}
		for _, one := range m {
			v.end(one)
			v.flip(one, 2)
		}
	})
}

func TestAReplicaWhoseIndexFileStaysUnreadableIsRebuilt(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		visible := func() *log.Log {
			p, err := m[1].m.Partition(v.topic.ID, 0)
			m[1].check(err)
			return p.Replica().Log(0)
		}
		for range 100 { // A segment of a few batches has no index entries.
			v.postToAll(v.topic.ID, 1)
		}
		v.converge()
		m[1].check(visible().Roll())
		v.postToAll(v.topic.ID, 1)
		v.stop(m[1])
		v.converge()
		m[1].disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: strings.TrimSuffix(v.segment(), "log") + "index", Err: vfs.ErrIO})
		_, _ = visible().Stored().Scrub(3, 1)
		if got := m[1].m.ScrubReport().Unreadable; len(got) != 1 {
			v.fail("the failed reads are %v", got)
		}
		v.until("the replica is rebuilt", func() bool { return v.isRebuilt(m[1]) })
	})
}

// A read has returned a wrong bit once, so the check finds nothing to repair. The group needs this replica.
func TestANeededReplicaWithoutCorruptionReturnsSoon(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.stop(m[2])
		defer m[2].keepDown()()
		flipInBatch(m[0], v.segment(), 2, batch.HeaderBytes+3)
		p, err := m[0].m.Partition(v.topic.ID, 0)
		m[0].check(err)
		_, _, _ = p.Read(nil, partition.FetchRead{MaxBytes: 1 << 20, CurrentEpoch: -1, LastFetchedEpoch: -1})
		flipInBatch(m[0], v.segment(), 2, batch.HeaderBytes+3)
		v.rounds(2)
		if v.member(m[0]).Condition != raftgroup.Corrupt {
			v.fail("the read did not detect the flipped bit, or it was repaired")
		}
		v.rounds(int(20 * time.Second / roundTime))
		if !v.member(m[0]).Leads && !v.member(m[1]).Leads {
			v.fail("the group has no leader: %+v", v.member(m[0]))
		}
	})
}
