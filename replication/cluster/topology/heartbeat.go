package topology

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Ticks is the broker's logical time. It does not advance while the process is paused.
type Ticks int64

const (
	// SilenceTicks is how long a broker counts as alive after its last heartbeat.
	SilenceTicks Ticks = 20
	// lateTicks is far shorter than an election timeout. A leader that hands over on purpose reports
	// that at once, and so is never late.
	lateTicks Ticks = 4
	// forgetTicks is how long the status of a silent broker is kept if the metadata does not list it.
	forgetTicks Ticks = 600
	// TrackedMax limits the number of other brokers for which state is kept.
	TrackedMax = 2 * BrokersMax
	// FlushMsMax limits Heartbeat.FlushMs.
	FlushMsMax = 3_600_000
)

// Heartbeat is the status that each broker sends directly to all others.
type Heartbeat struct {
	PeerAddr     string           `json:"PeerAddr"`
	Token        string           `json:"Token"`
	SentAt       clock.UnixMs     `json:"SentAt"`
	Version      metadata.Version `json:"Version"` // applied metadata version
	Serves       bool             `json:"Serves"`  // accepts clients
	Level        int              `json:"Level"`   // highest supported feature level
	IsReconciled bool             `json:"IsTidy"`  // Version was applied without errors
	Groups       []MemberState    `json:"Groups"`
	DiskHangs    bool             `json:"DiskHangs,omitempty"`
	DiskLevel    space.Level      `json:"DiskLevel,omitempty"`
	IsCatchingUp bool             `json:"IsCatchingUp,omitempty"` // serves, but is not ready
	Reachable    []int32          `json:"Hears"`                  // brokers whose heartbeats arrive
	// ReachableRuns has the first and last of further consecutive node IDs whose heartbeats arrive.
	// Both lists are sorted.
	ReachableRuns [][2]int32 `json:"HearsRuns,omitempty"`
	// IsPeriodic is set if no change of status has triggered this heartbeat.
	IsPeriodic bool `json:"IsPeriodic,omitempty"`
	// Addrs has the peer addresses of reachable brokers that some other broker cannot reach.
	Addrs map[int32]string `json:"Addrs,omitempty"`
	// ProducerDelays is the result of timer.Resources.ProducerDelays.
	ProducerDelays map[string]time.Duration `json:"ProducerDelays,omitempty"`
	// FlushMs is the mean time of the flushes in the last second: at least 1, or 0 if there were none.
	// SlowTo has the brokers to which the network was too slow in that second.
	FlushMs int64   `json:"FlushMs,omitempty"`
	SlowTo  []int32 `json:"SlowTo,omitempty"`

	// Arrive sets the remaining fields. The sender counts as alive until aliveUntil.
	aliveUntil Ticks
	// downUntil is set when the sender's process appears to have exited. Until that tick, followers
	// that still report it as their leader are ignored.
	downUntil Ticks
	aheadMs   int64
	disk      metadata.Member // the sender
}

// MemberState describes one Raft member in a heartbeat.
type MemberState struct {
	Group     metadata.ReplicaGroupID `json:"Group"`
	Condition raftgroup.Condition     `json:"Condition"`
	Term      raftgroup.Term          `json:"Term"`
	Leader    int32                   `json:"Leader"`
	// Leads is set if this member is the Raft leader and its partitions accept writes.
	Leads bool `json:"Leads"`
	// Last is the member's last Raft index. Only a leader sets Voters and InSync.
	Last   raftgroup.Index `json:"Last"`
	Voters []int32         `json:"Voters,omitempty"`
	InSync []int32         `json:"InSync,omitempty"`
	// These three are the fields of the same names in a leader's raftgroup.Status.
	Promoting []int32           `json:"Promoting,omitempty"`
	CaughtUp  []metadata.Member `json:"CaughtUp,omitempty"`
	Removed   []metadata.Member `json:"Removed,omitempty"`
	// Sealed is the report of a sealed member. Such a member gives neither Term nor Leader.
	Sealed *SealReport `json:"Sealed,omitempty"`
	// AwaitsVoters are the brokers that must respond before this member votes again.
	AwaitsVoters []int32 `json:"AwaitsVoters,omitempty"`
	// CommitsNothing is set by a leader that has committed no outstanding entry for commitTimeout.
	CommitsNothing bool `json:"CommitsNothing,omitempty"`
	// CannotAppend is set by a leader if read errors make some partition reject writes.
	CannotAppend bool `json:"CannotAppend,omitempty"`
	// RefusesRecords is set by a leader if no quorum has disk space for records.
	RefusesRecords bool `json:"RefusesRecords,omitempty"`
	// IsCopyPaused is set while the member's snapshot transfer waits for disk space.
	IsCopyPaused bool `json:"IsCopyPaused,omitempty"`
	// OfflineCount counts a leader's offline partitions. Offline lists up to offlineNamedMax of them.
	OfflineCount int                        `json:"OfflineCount,omitempty"`
	Offline      []metadata.PartitionNumber `json:"Offline,omitempty"`
}

// Arrive records who has sent the heartbeat, and the recipient's logical and wall time.
func (n *Heartbeat) Arrive(from metadata.Member, now Ticks, wall clock.UnixMs) {
	n.disk, n.aliveUntil, n.aheadMs = from, now+SilenceTicks, int64(n.SentAt-wall)
}

// IsAlive reports whether the heartbeat is recent. n may be nil.
func (n *Heartbeat) IsAlive(now Ticks) bool { return n != nil && now < n.aliveUntil }

// SetReachable records the sorted brokers whose heartbeats arrive. It abbreviates consecutive node
// IDs, so that only a missing broker adds to the size.
func (n *Heartbeat) SetReachable(nodes []int32) {
	for len(nodes) > 0 {
		length := 1
		for length < len(nodes) && nodes[length]-1 == nodes[length-1] {
			length++
		}
		if length <= 2 {
			n.Reachable = append(n.Reachable, nodes[:length]...)
		} else {
			n.ReachableRuns = append(n.ReachableRuns, [2]int32{nodes[0], nodes[length-1]})
		}
		nodes = nodes[length:]
	}
}

// Reaches reports whether the sender gets heartbeats from node.
func (n *Heartbeat) Reaches(node int32) bool {
	runs := n.ReachableRuns
	if i := sort.Search(len(runs), func(i int) bool { return runs[i][1] >= node }); i < len(runs) &&
		runs[i][0] <= node {
		return true
	}
	_, isListed := slices.BinarySearch(n.Reachable, node)
	return isListed
}

// SetHung reports a hung disk in the heartbeat, and removes every claim to lead or serve.
func (n *Heartbeat) SetHung(self int32) {
	n.DiskHangs, n.Serves = true, false
	for i := range n.Groups {
		if m := &n.Groups[i]; m.Leader == self {
			m.Leader, m.Leads, m.InSync = NoNode, false, nil
		}
	}
}

// Heartbeats has the last heartbeat of each broker, by node ID. An entry is replaced but never
// changed, so a shallow copy of the map can be read without a lock.
type Heartbeats map[int32]*Heartbeat

// MarkExited records that no process listens at addr. It returns the broker there, or NoNode.
func (all Heartbeats) MarkExited(addr string, now Ticks) int32 {
	down := NoNode
	for node, n := range all {
		if n.PeerAddr == addr && n.aliveUntil > 0 {
			last := *n
			last.aliveUntil, last.downUntil = 0, now+SilenceTicks
			all[node], down = &last, node
		}
	}
	return down
}

// ForgetBanned drops the heartbeats of the disks that an operator has removed.
func (all Heartbeats) ForgetBanned(image *metadata.Image) {
	maps.DeleteFunc(all, func(node int32, n *Heartbeat) bool {
		return image.WasRemoved(node) && image.IsBanned(n.disk)
	})
}

// ForgetRemoved drops the status of brokers that have left the cluster, so that they get no more
// heartbeats and do not count towards TrackedMax. A broker that has reported a newer metadata
// version may only be unknown here, and is kept.
func (all Heartbeats) ForgetRemoved(image *metadata.Image, now Ticks) {
	maps.DeleteFunc(all, func(node int32, n *Heartbeat) bool {
		return now >= max(n.aliveUntil, n.downUntil)+forgetTicks && n.Version <= image.Version() &&
			image.Broker(node) == nil
	})
}

// Route returns the next hop for an RPC from self to node: node itself, a relay, or NoNode.
func (all Heartbeats) Route(self, node int32, now Ticks) int32 {
	if n := all[node]; node == self || n.IsAlive(now) && n.Reaches(self) {
		return node
	}
	via := NoNode
	for other, n := range all {
		if n.IsAlive(now) && n.Reaches(self) && n.Reaches(node) {
			via = max(via, other)
		}
	}
	if via == NoNode && all[node].IsAlive(now) {
		return node
	}
	return via
}
