package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// The goroutine of a replica group may be blocked in a system call, so a broker whose disk hangs
// does not rely on it to hand over. The broker stops sending for all of its groups, which Raft
// treats like a network partition, and says why in its heartbeats, which speeds up the elections.
// Nothing is stored, so nothing has to be undone when the disk responds again.

// hangs reports whether this broker's disk hangs.
func (b *Broker) hangs() bool { return b.stalls.Stall() > 0 }

// errDiskHangs ends a change of the metadata, whose result this broker could not apply. Callers
// treat it like ErrNoMajority: the change may have been made, and can be tried again.
var errDiskHangs error = diskHangsError{}

type diskHangsError struct{}

// Error implements error.
func (diskHangsError) Error() string {
	return "this broker's disk hangs, so it cannot tell whether the change was made; ask" +
		" another broker"
}

// Unwrap returns ErrNoMajority.
func (diskHangsError) Unwrap() error { return ErrNoMajority }

// silentInStall is a group's transport that drops all messages while the disk hangs.
type silentInStall struct {
	group.Transport
	stalls *vfs.StallTimer
}

// Send implements group.Transport.
func (t silentInStall) Send(m *group.Message) {
	if t.stalls.Stall() > 0 && !mutant.On(mutant.HungBrokerLeads) {
		m.Return()
		return
	}
	t.Transport.Send(m)
}

// withdraw removes from a broker's heartbeat every claim to lead or to serve.
func (n *news) withdraw(self int32) {
	n.DiskHangs, n.Serves = true, false
	for i := range n.Groups {
		if m := &n.Groups[i]; m.Leader == self {
			m.Leader, m.Leads, m.InSync = NoNode, false, nil
		}
	}
}

// miss tells all groups not to wait for a broker that has ended or whose disk hangs.
func (b *Broker) miss(node int32) {
	b.eachRunner(func(_ metadata.ReplicaGroupID, r *runner) {
		s := r.Status()
		for _, id := range slices.Concat(s.Voters, s.Learners) {
			if nodeOf(id) == node {
				r.Group().Miss(id)
			}
		}
	})
}

// Hangs reports whether a broker says that its disk hangs.
func (v *View) Hangs(node int32) bool {
	s := v.Broker(node)
	return s != nil && s.IsHeard && s.DiskHangs
}

// IsStale reports whether this broker's metadata is out of date and will stay so, because its disk
// hangs. Clients must then ask another broker.
func (v *View) IsStale() bool {
	return v.Hangs(v.Self) && slices.ContainsFunc(v.Brokers, func(s BrokerState) bool {
		return s.IsHeard && s.Serves && s.Version > v.Image.Version()
	})
}

// commitPatience is how long a leader may have entries of which none gets committed before it is
// reported.
const commitPatience ticks = 50

// leading is what a broker remembers about a group that it leads. Only beat uses it.
type leading struct {
	term    group.Term
	applied group.Index
	movedAt ticks // when it last committed an entry, or had none to commit
	// offline is the result of the last search for offline partitions; the next is due at searchAt.
	offline  []metadata.PartitionNumber
	searchAt ticks
}

const (
	// offlineNamedMax bounds the offline partitions of one group that a heartbeat names.
	offlineNamedMax = 256
	// offlineSearchTicks is the time between two searches for offline partitions.
	offlineSearchTicks ticks = 5
)

// describeLeading adds what only its leader knows about a group to state.
func (b *Broker) describeLeading(state *MemberState, s *group.Status) {
	if !s.Leads {
		delete(b.leading, state.Group)
		return
	}
	l, now := b.leading[state.Group], b.now()
	if l.term != s.Term || l.applied != s.Applied || s.Applied == s.Last || b.hangs() {
		l.term, l.applied, l.movedAt = s.Term, s.Applied, now
	}
	if m := b.Member(state.Group); m != nil && m.hasFailed.Load() && now >= l.searchAt {
		l.offline, l.searchAt = m.offlinePartitions(), now+offlineSearchTicks
	}
	b.leading[state.Group] = l
	state.Voters, state.InSync = nodesOf(s.Voters), nodesOf(s.InSync)
	state.CommitsNothing = now-l.movedAt >= commitPatience
	state.Offline = l.offline[:min(len(l.offline), offlineNamedMax)]
	// A member avoids leadership while its reads fail, and keeps leading only if no other member can.
	if m := b.Member(state.Group); m != nil && s.Condition == group.Aside {
		state.CannotAppend = m.cannotAppend()
	}
	state.OfflineCount = len(l.offline)
}

// cannotAppend reports whether read errors make a log of this member refuse appends.
func (b *Member) cannotAppend() bool {
	refuses := func(l *log.Log) bool { return l != nil && l.CannotAppend() }
	return slices.ContainsFunc(b.all(), func(p *partition.Partition) bool {
		return refuses(p.Replica().Log(progress.Visible)) || refuses(p.Replica().Log(progress.Staging))
	})
}

// offlinePartitions returns the member's partitions that are not in service, in order.
func (b *Member) offlinePartitions() (offline []metadata.PartitionNumber) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for id, p := range b.mu.partitions {
		if p == nil || p.IsClosed() {
			offline = append(offline, metadata.PartitionNumber(id))
		}
	}
	slices.Sort(offline)
	return offline
}
