package simulation

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// victim is a partition on three brokers. Its five batches are in the segment files, and are not
// cached.
type victim struct {
	*scenario
	topic *metadata.Topic
}

const firstSegment = "/00000000000000000000.log"

func withVictim(t *testing.T, history func(v victim, m []*machine)) {
	t.Helper()
	inFleet(t, func(o *scenario, m []*machine) {
		v := victim{o, o.create(m[0], onBrokers("t", 1, 2, 3))}
		for range 5 {
			o.postToAll(v.topic.ID, 1)
		}
		o.converge()
		for _, one := range m {
			o.stop(one)
		}
		o.converge()
		v.until("the first broker leads", func() bool { return v.member(m[0]).Leads })
		history(v, m)
	})
}

func (v victim) segment() string {
	return dataDir + "/topics/" + v.topic.ID.String() + "-0" + firstSegment
}

func (v victim) member(m *machine) raftgroup.Status {
	return m.broker.Member(v.topic.Partitions[0].Group).Status()
}

func (v victim) isRebuilt(m *machine) bool {
	return m.broker.Member(v.topic.Partitions[0].Group).RebuildIncarnation() != 0
}

// flipInBatch flips a bit in a byte of the nth batch of a segment; -1 is the last one.
func flipInBatch(m *machine, path string, nth, at int) {
	data, err := m.fs.ReadFile(path)
	m.check(err)
	var starts []int
	for pos := 0; pos+batch.HeaderBytes <= len(data) && data[pos+16] != 0; pos += batch.Batch(data[pos:]).Length() {
		starts = append(starts, pos)
	}
	pos := starts[(nth+len(starts))%len(starts)]
	f, err := m.fs.OpenLog(path)
	m.check(err)
	_, err = f.WriteAt([]byte{data[pos+at] ^ 1}, int64(pos+at))
	m.check(errors.Join(err, f.SyncData(), f.Close()))
}

func newestSegment(m *machine, dir string) string {
	names, err := m.fs.List(dir)
	m.check(err)
	return dir + "/" + slices.Max(slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".log") }))
}

// flip corrupts the records of a batch.
func (v victim) flip(m *machine, nth int) { flipInBatch(m, v.segment(), nth, batch.HeaderBytes+3) }

// hitCorruption makes a broker read its corrupt replica, as a fetch or a job would.
func (v victim) hitCorruption(m *machine) {
	p, err := m.m.Partition(v.topic.ID, 0)
	m.check(err)
	if err = p.ReadAll(0, func(batch.Batch) error { return nil }); !errors.Is(err, log.ErrCorrupt) {
		v.fail("broker %d reads its corrupt replica with %v", m.id, err)
	}
	p.JobFailed("a read", err)
}

// awaitRepair waits until the partition accepts writes, and checks that the given replicas were
// repaired without a rebuild.
func (v victim) awaitRepair(m ...*machine) {
	v.rounds(2)
	v.postToAll(v.topic.ID, 1)
	v.converge()
	for _, one := range m {
		if v.isRebuilt(one) || one.broker.Repairs() == 0 {
			v.fail("broker %d has made %d repairs; rebuilt: %t", one.id, one.broker.Repairs(), v.isRebuilt(one))
		}
	}
}

// scrubOften restarts a broker with a scrub that begins every five seconds.
func (v victim) scrubOften(m *machine) {
	v.stop(m)
	m.options.ScrubInterval = 5 * time.Second
	v.converge()
}

func TestThreeReplicasAreCorruptInDifferentBatches(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		flipInBatch(m[0], v.segment(), 1, 11) // the length field, which makes all later batches unreadable
		v.flip(m[1], 2)
		v.flip(m[2], 3)
		for _, one := range m {
			v.hitCorruption(one)
		}
		v.awaitRepair(m...)
	})
}

func TestOneDiskIsEmptyAndTwoReplicasAreCorrupt(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.flip(m[0], 3)
		v.flip(m[1], 1) // This corruption is undetected, and precedes the other corrupt batch.
		v.wipe(m[2])
		v.start(m[2])
		v.awaitRepair(m[0], m[1])
	})
}

func TestStartsMeetCorruptionOnAllReplicas(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		for range 3 {
			v.postToAll(v.topic.ID, 1)
		}
		v.converge()
		for i, one := range m {
			p, err := one.m.Partition(v.topic.ID, 0)
			one.check(err)
			_, err = p.Replica().Log(0).Flush() // The batches are beyond the recovery point.
			one.check(err)
			v.end(one)
			v.flip(one, 5+i)
		}
		v.clearFaults()
		v.awaitRepair(m...)
	})
}

func TestACorruptLeaderEpochIsNotCopied(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		flipInBatch(m[0], v.segment(), 2, 13)
		p, err := m[0].m.Partition(v.topic.ID, 0)
		m[0].check(err)
		if err := p.ReadAll(0, func(batch.Batch) error { return nil }); !errors.Is(err, log.ErrCorrupt) {
			v.fail("a scan ends with %v", err)
		}
		v.wipe(m[2])
		v.start(m[2])
		v.until("it is repaired", func() bool { return m[0].broker.Repairs() == 1 })
	})
}

func TestAStartDoesNotBelieveACorruptLeaderEpoch(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.postToAll(v.topic.ID, 1)
		v.converge()
		p, err := m[1].m.Partition(v.topic.ID, 0)
		m[1].check(err)
		_, err = p.Replica().Log(0).Flush()
		m[1].check(err)
		v.end(m[1])
		flipInBatch(m[1], v.segment(), -1, 13)
		v.converge()
		v.postToAll(v.topic.ID, 1)
		v.converge()
		if p, err = m[1].m.Partition(v.topic.ID, 0); err != nil || p.Replica().Log(0).EpochAt(5) >= 1<<16 {
			v.fail("the replica has kept the epoch, or is offline: %v", err)
		}
	})
}

// The third broker is down, so a rebuild is not possible.
func TestACorruptLeaderEpochAfterTheRecoveryPointIsRepaired(t *testing.T) {
	for name, nth := range map[string]int{"last batch": -1, "batch before intact ones": -3} {
		t.Run(name, func(t *testing.T) {
			withVictim(t, func(v victim, m []*machine) {
				for range 3 {
					v.postToAll(v.topic.ID, 1)
				}
				v.converge()
				p, err := m[1].m.Partition(v.topic.ID, 0)
				m[1].check(err)
				want := p.Replica().Log(0).LastEpoch()
				_, err = p.Replica().Log(0).Flush()
				m[1].check(err)
				v.end(m[1])
				v.end(m[2])
				flipInBatch(m[1], v.segment(), nth, 13)
				v.start(m[1])
				v.until("the replica is repaired", func() bool { return m[1].isUp() && m[1].broker.Repairs() == 1 })
				v.awaitRepair(m[1])
				p, err = m[1].m.Partition(v.topic.ID, 0)
				m[1].check(err)
				if p.Replica().Log(0).EpochAt(7) != want {
					v.fail("offset 7 has epoch %d, want %d", p.Replica().Log(0).EpochAt(7), want)
				}
			})
		})
	}
}

func TestAScrubFindingIsRepairedWhileThePartitionLeads(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.scrubOften(m[0])
		v.until("the first broker leads", func() bool { return v.member(m[0]).Leads })
		term := v.member(m[0]).Term
		flipInBatch(m[0], v.segment(), 2, 15) // the leader epoch, which no read checks
		v.until("it is found", func() bool { return len(m[0].m.ScrubReport().Corrupt) == 1 })
		v.until("it is gone", func() bool { return len(m[0].m.ScrubReport().Corrupt) == 0 })
		v.awaitRepair(m[0])
		if v.member(m[0]).Term != term {
			v.fail("the leader has changed")
		}
	})
}

func TestTheScrubHealsTheMetadataLogAndARaftLog(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.scrubOften(m[1])
		v.create(m[0], onBrokers("later", 1, 2, 3))
		v.converge()
		paths := []string{newestSegment(m[1], dataDir+"/metadata/log")}
		for _, l := range m[1].broker.RaftLogs() {
			paths = append(paths, newestSegment(m[1], l.Stored().Dir()))
		}
		for _, path := range paths {
			flipInBatch(m[1], path, 0, batch.HeaderBytes+3)
		}
		v.until("all are found", func() bool { return v.countLogged("the scrub has found") == len(paths) })
		v.until("all are gone", func() bool { return len(m[1].m.ScrubReport().Corrupt) == 0 })
		if v.countLogged("rebuilding it from the leader") > 0 {
			v.fail("a replica was rebuilt")
		}
		v.stop(m[1])
	})
}

func TestCorruptMetadataMemberIsRepairedAndReopened(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.stop(m[2])
		v.create(m[0], onBrokers("a", 1, 2, 3))
		v.create(m[0], onBrokers("b", 1, 2, 3))
		for i, one := range m[:2] { // Each detects it as the leader, while the third broker catches up.
			flipInBatch(one, newestSegment(one, dataDir+"/metadata/log"), -1-i, batch.HeaderBytes+3)
		}
		v.converge()
		if v.countLogged("are intact; reopening them") == 0 {
			v.fail("no member was opened again")
		}
		v.create(m[0], onBrokers("later", 1, 2, 3))
	})
}

// The released version durably marked a member as corrupt after any read error.
func TestStartClearsCorruptStateOnlyIfIntact(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		for _, one := range m {
			v.flip(one, 2)
			v.hitCorruption(one)
		}
		restartAll := func() {
			v.rounds(20)
			for _, one := range m {
				v.stop(one)
			}
			v.clearFaults()
			v.rounds(100)
		}
		restartAll()
		for _, one := range m {
			if c := v.member(one).Condition; c != raftgroup.Corrupt {
				v.fail("broker %d is %s with a corrupt replica", one.id, c)
			}
		}
		for _, one := range m {
			v.stop(one)
			v.flip(one, 2)
		}
		v.clearFaults()
		v.rounds(100)
		for _, one := range m {
			if c := v.member(one).Condition; c != raftgroup.Healthy || v.isRebuilt(one) {
				v.fail("broker %d is %s with an intact replica", one.id, c)
			}
		}
		restartAll()
		if v.member(m[0]).Condition != raftgroup.Healthy {
			v.fail("the member is marked as corrupt again")
		}
	})
}

// The short file cannot be repaired in place, and it has the only intact copy of batch 1.
func TestASourceIsVerifiedBeforeAReplicaIsDropped(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.flip(m[0], 1)
		v.flip(m[2], 1)
		data, err := m[1].fs.ReadFile(v.segment())
		m[1].check(err)
		f, err := m[1].fs.OpenLog(v.segment())
		m[1].check(err)
		m[1].check(errors.Join(f.Truncate(int64(len(bytes.TrimRight(data, "\x00"))-10)), f.Close()))
		v.stop(m[1])
		v.start(m[1])
		v.until("the replica is rebuilt", func() bool { return m[1].isUp() && v.isRebuilt(m[1]) })
		v.awaitRepair(m[0])
	})
}

func TestALeaderWhoseReadsFailHandsOver(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		m[0].disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: v.segment(), Err: vfs.ErrIO})
		p, err := m[0].m.Partition(v.topic.ID, 0)
		m[0].check(err)
		read := partition.FetchRead{MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1}
		if _, _, err := p.Read(nil, read); !partition.IsTransient(err) {
			v.fail("the fetch ends with %v", err)
		}
		for range 3 { // It does not take the lead back either.
			v.rounds(40)
			if v.member(m[0]).Leads || len(m[0].m.ScrubReport().Unreadable) != 1 {
				v.fail("it still leads, or reports %v", m[0].m.ScrubReport().Unreadable)
			}
		}
		m[0].disk.Clear()
		v.until("it leads again", func() bool { return v.member(m[0]).Leads })
		if v.loggedCorruption() || v.countLogged("reads from the disk fail") != 1 || v.isRebuilt(m[0]) {
			v.fail("the read error is treated as corruption, or is not logged exactly once")
		}
	})
}

// startUnreadable restarts a broker that cannot read a file of the partition.
func (v victim) startUnreadable(m *machine) {
	v.stop(m)
	v.start(m)
	path := strings.TrimSuffix(v.segment(), firstSegment) + "/recovery-point"
	m.disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: path, Err: vfs.ErrIO})
	v.until("the start ends", m.isUp)
}

func TestAReadErrorAtAStartIsRetried(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.startUnreadable(m[1])
		v.rounds(100)
		v.converge()
		if v.loggedCorruption() || v.isRebuilt(m[1]) {
			v.fail("the read error is treated as corruption")
		}
	})
}

func TestAReplicaWhoseReadsKeepFailingIsRebuilt(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.startUnreadable(m[1])
		v.until("the replica is rebuilt", func() bool { return v.isRebuilt(m[1]) })
	})
}
