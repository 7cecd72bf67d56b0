package topology

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Cause is the reason why a Raft group accepts no writes. The values appear in JSON and in metric
// labels.
type Cause string

// The causes.
const (
	CauseNone             Cause = ""
	CauseBrokersDown      Cause = "brokers_down"
	CauseDiskHangs        Cause = "disk_hangs"
	CauseCorrupt          Cause = "replica_corrupt"
	CauseStaleDisk        Cause = "replica_outdated"
	CauseAwaitsVoters     Cause = "awaits_voters"
	CauseDiskFull         Cause = "disk_full"
	CauseClock            Cause = "clock_off"
	CauseCopying          Cause = "replica_copying"
	CauseNoLeader         Cause = "no_leader"
	CauseUnconfirmed      Cause = "leader_unconfirmed"
	CauseCommitsNothing   Cause = "commits_nothing"
	CauseLeaderStarting   Cause = "leader_starting"
	CausePartitionOffline Cause = "partition_offline"
	CauseTooFewInSync     Cause = "too_few_in_sync"
)

// Causes lists all causes by priority. If members have different causes, the first is reported.
var Causes = []Cause{
	CauseAwaitsVoters, CauseBrokersDown, CauseDiskHangs, CauseCorrupt, CauseStaleDisk, CauseDiskFull,
	CauseClock, CauseCopying, CauseNoLeader, CauseUnconfirmed, CauseCommitsNothing,
	CauseLeaderStarting, CausePartitionOffline, CauseTooFewInSync,
}

const (
	remedyLost = "if a majority of the replicas is permanently lost, run chronos cluster " +
		"recover"
	remedyInvestigate = "check the network between the brokers, their disks and their logs"

	remedyRestored = "if the disks were restored from copies, run chronos cluster recover"
)

var remedies = map[Cause]string{
	CauseBrokersDown: "start the brokers that are down, or repair the network",
	CauseDiskHangs:   "check the disk that hangs (its broker resumes when the disk responds)",
	CauseCorrupt:     "bring back the other replicas, from which a corrupt one is rebuilt",
	CauseStaleDisk:   "bring back the other replicas, from which an outdated one is rebuilt",
	CauseAwaitsVoters: "start the brokers that the group waits for, which may have acknowledged" +
		" records that the others lack",
	CauseDiskFull:       "free disk space, or raise the broker's file descriptor limit",
	CauseClock:          "synchronize the clocks of the brokers",
	CauseCopying:        "wait until the snapshot transfer is complete",
	CauseNoLeader:       remedyInvestigate,
	CauseUnconfirmed:    remedyInvestigate,
	CauseCommitsNothing: remedyInvestigate,
	CauseLeaderStarting: "restore the quorum of the metadata, which a starting broker waits for",
	CausePartitionOffline: "run chronos doctor on that broker, which names the partitions and says" +
		" what to do",
	CauseTooFewInSync: "bring back the replicas that are not in sync, or lower min.insync.replicas",
}

// Problem explains why a Raft group or some of its partitions cannot accept writes. The zero value
// means no problem. /health, chronos doctor, chronos cluster status and the metrics all show this
// value.
type Problem struct {
	Cause               Cause
	Description, Remedy string // sentences without a final period
	Partitions          int    // number of affected partitions
	// IsBrief is set while the problem may still be an ordinary election, which needs no alert.
	IsBrief bool
}

// IsLasting reports whether there is a problem that needs an operator's attention.
func (p Problem) IsLasting() bool { return p.Cause != CauseNone && !p.IsBrief }

// electionTicksMax is how long a Raft group may lack a working leader before that is reported.
const electionTicksMax Ticks = 40

// memberCause returns the reason why a member cannot contribute to a quorum, or CauseNone.
func (v *View) memberCause(node int32, id metadata.ReplicaGroupID) Cause {
	l, state := v.Leadership(id), v.memberState(node, id)
	switch {
	case !v.IsAlive(node) && l.IsConfirmed && slices.Contains(l.InSync, node):
		return CauseNone // The leader can reach the member, although this broker cannot.
	case !v.IsAlive(node):
		return CauseBrokersDown
	case v.Hangs(node):
		return CauseDiskHangs
	case state.Condition >= raftgroup.StaleDisk:
		return CauseStaleDisk
	case state.Condition == raftgroup.Corrupt:
		return CauseCorrupt
	case len(state.AwaitsVoters) > 0 && l.Node == NoNode:
		return CauseAwaitsVoters
	case state.IsCopyPaused:
		return CauseDiskFull
	case state.Condition == raftgroup.Copying:
		return CauseCopying
	case state.Condition == raftgroup.DiskFull:
		return CauseDiskFull
	case state.Condition == raftgroup.ClockSkewed && !l.IsConfirmed:
		// A member with clock skew can follow but not lead.
		return CauseClock
	}
	return CauseNone
}

// leaderCause returns the reason why a Raft group's leader commits no writes, or CauseNone.
func (v *View) leaderCause(id metadata.ReplicaGroupID) Cause {
	l := v.Leadership(id)
	leader := v.memberState(l.Node, id)
	switch {
	case l.Node == NoNode:
		return CauseNoLeader
	case !v.IsAlive(l.Node):
		return CauseNone // The followers can reach the leader, although this broker cannot.
	case !l.IsConfirmed:
		return CauseUnconfirmed
	case leader.CommitsNothing, leader.CannotAppend:
		return CauseCommitsNothing
	case leader.Condition == raftgroup.DiskFull:
		return CauseDiskFull
	}
	// An idle leader does not notice that its followers could not store a write, so check them here.
	able := 0
	for _, node := range l.InSync {
		if v.memberCause(node, id) == CauseNone {
			able++
		}
	}
	if 2*able <= len(leader.Voters) {
		return CauseCommitsNothing
	}
	if id != metadata.MetadataGroup && !v.Broker(l.Node).Serves {
		return CauseLeaderStarting
	}
	return CauseNone
}

// outage is a period in which a Raft group lacked a working leader.
type outage struct{ length, endedAt Ticks }

// carriedTicksMax limits how much of an outage counts towards the next one. The rest of
// electionTicksMax is enough for a leadership transfer, which often follows an outage.
const carriedTicksMax = electionTicksMax - 10

// trackImpaired records since when each Raft group has lacked a working leader. older may be nil.
//
// Outages that follow each other within electionTicksMax add up. Otherwise a Raft group whose
// leaders keep failing soon after their election would never be reported.
func (v *View) trackImpaired(older *View) {
	if older == nil {
		older = &View{}
	}
	v.impaired = map[metadata.ReplicaGroupID]Ticks{}
	v.recovered = map[metadata.ReplicaGroupID]outage{}
	for _, g := range v.Image.ReplicaGroups() {
		since, wasImpaired := older.impaired[g.ID]
		last, isRecent := older.recovered[g.ID]
		if isRecent = isRecent && v.madeAt-last.endedAt < electionTicksMax; !isRecent {
			last = outage{}
		}
		switch isImpaired := v.leaderCause(g.ID) != CauseNone; {
		case isImpaired && wasImpaired:
			v.impaired[g.ID] = since
		case isImpaired:
			v.impaired[g.ID] = v.madeAt - min(last.length, carriedTicksMax)
		case wasImpaired:
			v.recovered[g.ID] = outage{length: v.madeAt - since, endedAt: v.madeAt}
		case isRecent:
			v.recovered[g.ID] = last
		}
	}
}

// ImpairedFor returns how long a Raft group has lacked a working leader, or 0 if it has one.
func (v *View) ImpairedFor(id metadata.ReplicaGroupID) Ticks {
	if since, ok := v.impaired[id]; ok {
		return v.madeAt - since
	}
	return 0
}

// IsImpairedForLong reports whether a Raft group lacks a working leader and an ordinary election
// cannot explain that.
func (v *View) IsImpairedForLong(id metadata.ReplicaGroupID) bool {
	since, ok := v.impaired[id]
	return ok && (v.madeAt-since >= electionTicksMax || v.LacksQuorum(id) ||
		v.memberState(v.Leadership(id).Node, id).CommitsNothing)
}

// Writable returns the leader that clients should use for a group, or NoNode if that leader has
// failed to commit. It also returns the sorted partitions that are offline at the leader.
func (v *View) Writable(id metadata.ReplicaGroupID) (int32, []metadata.PartitionNumber) {
	l := v.Leadership(id)
	leader := v.memberState(l.Node, id)
	if leader.CommitsNothing || !l.IsConfirmed && v.IsImpairedForLong(id) {
		return NoNode, nil
	}
	return l.Node, leader.Offline
}

// problemOf returns a group's problem. underMinimum is how many of its partitions have fewer
// replicas in sync than their min.insync.replicas.
func (v *View) problemOf(g *metadata.ReplicaGroup, underMinimum int) Problem {
	l := v.Leadership(g.ID)
	p := Problem{Cause: v.leaderCause(g.ID), Partitions: g.Partitions}
	switch offline := v.memberState(l.Node, g.ID).OfflineCount; {
	case p.Cause != CauseNone && v.Image.IsSealed(g.ID):
		p.Description, p.IsBrief = "it is paused for a split or merge", !v.IsImpairedForLong(g.ID)
		p = v.explain(p, g, true)
		p.Remedy = "only the controller ends the pause, so check the metadata group; " + p.Remedy
		return p
	case p.Cause != CauseNone:
		p.Description, p.IsBrief = leaderText(p.Cause, l.Node), !v.IsImpairedForLong(g.ID)
		return v.explain(p, g, true)
	case v.memberState(l.Node, g.ID).RefusesRecords:
		return v.refusalOf(g)
	case offline > 0:
		p.Cause, p.Partitions = CausePartitionOffline, min(g.Partitions, offline)
		p.Description = fmt.Sprintf("partitions are offline on broker %d, and no other replica can lead",
			l.Node)
	case underMinimum > 0:
		p.Cause, p.Partitions = CauseTooFewInSync, underMinimum
		p.Description = fmt.Sprintf("acks=all is rejected because the ISR has only %d of %d replicas",
			len(l.InSync),
			len(g.Members))
	default:
		return Problem{}
	}
	return v.explain(p, g, false)
}

func leaderText(c Cause, leader int32) string {
	switch c {
	case CauseNoLeader:
		return "there is no leader"
	case CauseUnconfirmed:
		return fmt.Sprintf("broker %d is elected but has not committed an entry", leader)
	case CauseLeaderStarting:
		return fmt.Sprintf("the leader, broker %d, accepts no clients yet", leader)
	default:
		return fmt.Sprintf("the leader, broker %d, cannot commit writes", leader)
	}
}

// explain adds the members' causes and the remedies to p. If mayBlame is set and at least half of
// the members have a cause, the member cause with the highest priority replaces p.Cause.
func (v *View) explain(p Problem, g *metadata.ReplicaGroup, mayBlame bool) Problem {
	var texts []string
	var found []Cause
	// A leaving member may still be a voter. If it is removed or closed, it is not a cause.
	_, leaving := split(g.Leaving, func(m metadata.Member) bool {
		return v.IsAlive(m.Node) && (v.memberCause(m.Node, g.ID) == CauseCopying ||
			v.memberState(m.Node, g.ID).Condition == raftgroup.Removed)
	})
	for _, node := range NodesOf(MemberIDs(slices.Concat(g.Members, leaving))) {
		if c := v.memberCause(node, g.ID); c != CauseNone {
			texts, found = append(texts, v.memberCauseText(c, node, g.ID)), append(found, c)
		}
	}
	if len(texts) > 0 {
		p.Description += " (" + strings.Join(texts, ", ") + ")"
	}
	lacksMajority := mayBlame && 2*len(found) >= len(g.Members) && len(found) > 0
	slices.SortFunc(found, func(a, b Cause) int {
		return cmp.Compare(slices.Index(Causes, a), slices.Index(Causes, b))
	})
	// Detecting a hung disk takes seconds, during which writes may already have been blocked.
	p.IsBrief = p.IsBrief && !slices.Contains(found, CauseDiskHangs)
	if !lacksMajority {
		found = slices.Insert(slices.DeleteFunc(found, func(c Cause) bool { return c == p.Cause }), 0,
			p.Cause)
	}
	var steps []string
	for _, c := range slices.Compact(found) {
		steps = append(steps, remedies[c])
	}
	// The causes listed before CauseDiskFull in Causes may mean that a replica is permanently lost.
	// A full disk, clock skew and a snapshot transfer lose no replica, so they never need chronos
	// cluster recover.
	isLoss := func(c Cause) bool {
		return slices.Index(Causes, c) < slices.Index(Causes, CauseDiskFull)
	}
	// One lost member can prevent an election if others are not voters yet or were restored from
	// copies. A learner keeps reporting the last leader, which then counts as unconfirmed.
	p.Cause = found[0]
	hasNoLeader := p.Cause == CauseNoLeader || p.Cause == CauseUnconfirmed
	if isLoss(p.Cause) || hasNoLeader && slices.ContainsFunc(found, isLoss) {
		steps = append(steps, remedyLost)
	} else if hasNoLeader && len(found) == 1 {
		// Restored voters elect no leader while a learner has applied an entry that they all lack.
		steps = append(steps, remedyRestored)
	}
	p.Remedy = strings.Join(steps, "; ")
	return p
}

func (v *View) memberCauseText(c Cause, node int32, id metadata.ReplicaGroupID) string {
	if c == CauseAwaitsVoters {
		return fmt.Sprintf("broker %d lost its last write in a crash and does not vote until it hears"+
			" from %s", node, NameBrokers(v.memberState(node, id).AwaitsVoters))
	}
	return fmt.Sprintf(memberCauseTexts[c], node)
}

// NameBrokers returns "broker 1" or "brokers 1, 2".
func NameBrokers(nodes []int32) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ", ")
	if len(nodes) == 1 {
		return "broker " + list
	}
	return "brokers " + list
}

// NameGroup returns "group 1" or "the metadata group".
func NameGroup(id metadata.ReplicaGroupID) string {
	if id == metadata.MetadataGroup {
		return "the metadata group"
	}
	return fmt.Sprintf("group %d", id)
}

var memberCauseTexts = map[Cause]string{
	CauseBrokersDown: "broker %d is down",
	CauseDiskHangs:   "the disk of broker %d hangs",
	CauseCorrupt:     "the replica on broker %d is corrupt",
	CauseStaleDisk:   "the replica on broker %d is outdated",
	CauseDiskFull:    "the disk of broker %d is full",
	CauseClock:       "the clock of broker %d differs from the others",
	CauseCopying:     "the replica on broker %d is still being copied",
}

// DiskLevel returns the level that a broker has last reported for its disk.
func (v *View) DiskLevel(node int32) space.Level {
	if s := v.Broker(node); s != nil {
		return s.DiskLevel
	}
	return space.Ample
}

// LacksRoom reports whether a broker's replica of a Raft group cannot catch up until its disk has
// space.
func (v *View) LacksRoom(node int32, id metadata.ReplicaGroupID) bool {
	return v.memberCause(node, id) == CauseDiskFull && v.DiskLevel(node) >= space.Low
}

// refusalOf returns the problem of a Raft group whose leader refuses records for lack of space.
func (v *View) refusalOf(g *metadata.ReplicaGroup) Problem {
	hasRoom := func(node int32) bool { return v.DiskLevel(node) < space.Full }
	full := slices.DeleteFunc(g.Nodes(), hasRoom)
	slices.Sort(full)
	return Problem{
		Cause: CauseDiskFull, Partitions: g.Partitions,
		Description: "records are refused, because the disk is full on " + NameBrokers(full),
		Remedy: "shorten a retention, delete records or a topic, move partitions to other brokers, " +
			"or free disk space",
	}
}
