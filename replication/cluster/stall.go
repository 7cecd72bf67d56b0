package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// When a disk hangs, a Raft goroutine may be blocked in a system call and unable to transfer
// leadership. The broker therefore drops all outgoing Raft messages, which Raft treats as a network
// partition. It also reports the hang in its heartbeats, which speeds up the elections. No state is
// persisted, so nothing has to be undone when the disk responds again.

// hangs reports whether this broker's disk hangs.
func (b *Broker) hangs() bool { return b.stalls.Stall() > 0 }

// errDiskHangs fails a metadata change whose result this broker could not apply. Callers treat it
// like ErrNoMetadataQuorum: the change may have been committed, and can be retried.
var errDiskHangs error = diskHangsError{}

type diskHangsError struct{}

// Error implements error.
func (diskHangsError) Error() string {
	return "this broker's disk hangs, so it cannot tell whether the change was made; ask" +
		" another broker"
}

// Unwrap returns ErrNoMetadataQuorum.
func (diskHangsError) Unwrap() error { return ErrNoMetadataQuorum }

// stallFilter is a transport that drops all messages while the disk hangs.
type stallFilter struct {
	raftgroup.Transport
	stalls *vfs.StallTimer
}

// Send implements raftgroup.Transport.
func (t stallFilter) Send(m *raftgroup.Message) {
	if t.stalls.Stall() > 0 {
		m.Release()
		return
	}
	t.Transport.Send(m)
}

// reportDown tells all Raft groups that a broker has exited or has a hung disk.
func (b *Broker) reportDown(node int32) {
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) {
		s := r.Status()
		for _, id := range slices.Concat(s.Voters, s.Learners) {
			if topology.NodeOf(id) == node {
				r.Group().ReportDown(id)
			}
		}
	})
}

// commitTimeout is how long a leader may fail to commit outstanding entries before that is
// reported.
const commitTimeout topology.Ticks = 50

// leaderProgress tracks a Raft group that this broker leads. Only the heartbeat loop uses it.
type leaderProgress struct {
	term       raftgroup.Term
	applied    raftgroup.Index
	progressAt topology.Ticks // when the leader last committed an entry or had none outstanding
	// hasRefused is set if a log has refused appends since progressAt. The log may accept them again
	// while the leader still commits nothing, and the report must not call that a recovery.
	hasRefused bool
	// offline is the result of the last search for offline partitions; the next is due at searchAt.
	offline  []metadata.PartitionNumber
	searchAt topology.Ticks
}

const (
	// offlineNamedMax limits the offline partitions that a heartbeat lists per Raft group.
	offlineNamedMax = 256
	// offlineSearchTicks is the time between two searches for offline partitions.
	offlineSearchTicks topology.Ticks = 5
)

// addLeaderState fills in the fields of state that only a leader reports.
func (b *Broker) addLeaderState(state *topology.MemberState, s *raftgroup.Status) {
	if !s.Leads {
		delete(b.leading, state.Group)
		return
	}
	l, now := b.leading[state.Group], b.now()
	if l.term != s.Term || l.applied != s.Applied || s.Applied == s.Last || b.hangs() {
		l.term, l.applied, l.progressAt, l.hasRefused = s.Term, s.Applied, now, false
	}
	// A member avoids leadership while its reads fail, and keeps leading only if no other member can.
	if m := b.Member(state.Group); m != nil && s.Condition == raftgroup.NotServing {
		l.hasRefused = l.hasRefused || m.cannotAppend()
	}
	if m := b.Member(state.Group); m != nil && m.hasFailed.Load() && now >= l.searchAt {
		l.offline, l.searchAt = m.offlinePartitions(), now+offlineSearchTicks
	}
	b.leading[state.Group] = l
	state.Voters, state.InSync = topology.NodesOf(s.Voters), topology.NodesOf(s.InSync)
	state.Promoting = topology.NodesOf(s.Promoting)
	state.Removed = membersOf(s.Removed)
	if state.Group != metadata.MetadataGroup {
		state.CaughtUp = membersOf(s.CaughtUp)
	}
	state.CommitsNothing = now-l.progressAt >= commitTimeout
	state.CannotAppend = l.hasRefused
	state.Offline = l.offline[:min(len(l.offline), offlineNamedMax)]
	state.OfflineCount = len(l.offline)
}

// cannotAppend reports whether read errors make a log of this member refuse appends.
func (m *Member) cannotAppend() bool {
	refuses := func(l *log.Log) bool { return l != nil && l.CannotAppend() }
	return slices.ContainsFunc(m.all(), func(p *partition.Partition) bool {
		return refuses(p.Replica().Log(progress.PartitionLog)) ||
			refuses(p.Replica().Log(progress.Staging))
	})
}

// offlinePartitions returns the member's partitions that are not in service, in order.
func (m *Member) offlinePartitions() (offline []metadata.PartitionNumber) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for id, p := range m.mu.partitions {
		if p == nil || p.IsClosed() {
			offline = append(offline, metadata.PartitionNumber(id))
		}
	}
	slices.Sort(offline)
	return offline
}

func membersOf(ids []raftgroup.MemberID) (members []metadata.Member) {
	for _, id := range ids {
		members = append(members, topology.MemberOf(id))
	}
	return members
}
