package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Cause says why a group takes no writes. The values appear in JSON and in metric labels.
type Cause string

// The causes.
const (
	CauseNone             Cause = ""
	CauseBrokersDown      Cause = "brokers_down"
	CauseDiskHangs        Cause = "disk_hangs"
	CauseCorrupt          Cause = "replica_corrupt"
	CauseOutdated         Cause = "replica_outdated"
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

// Causes lists all causes. If members have different ones, the first is the group's.
var Causes = []Cause{
	CauseAwaitsVoters, CauseBrokersDown, CauseDiskHangs, CauseCorrupt, CauseOutdated, CauseDiskFull,
	CauseClock, CauseCopying, CauseNoLeader, CauseUnconfirmed, CauseCommitsNothing,
	CauseLeaderStarting, CausePartitionOffline, CauseTooFewInSync,
}

const (
	remedyLost = "if a majority of the replicas is lost for good, run chronos cluster recover"
	remedyLook = "check the network between the brokers, their disks and their logs"

	remedyRestored = "if the brokers were restored from backups, run chronos cluster recover"
)

var remedies = map[Cause]string{
	CauseBrokersDown: "start the brokers that are down, or repair the network",
	CauseDiskHangs:   "check the disk that hangs (its broker resumes when the disk responds)",
	CauseCorrupt:     "bring back the other replicas, from which a corrupt one is rebuilt",
	CauseOutdated:    "bring back the other replicas, from which an outdated one is rebuilt",
	CauseAwaitsVoters: "start the brokers that the group waits for, which may have acknowledged" +
		" records that the others lack",
	CauseDiskFull:       "make room on the full disk, or raise the broker's limit of open files",
	CauseClock:          "synchronize the clocks of the brokers",
	CauseCopying:        "wait until the copy is complete",
	CauseNoLeader:       remedyLook,
	CauseUnconfirmed:    remedyLook,
	CauseCommitsNothing: remedyLook,
	CauseLeaderStarting: "restore the quorum of the metadata, which a starting broker waits for",
	CausePartitionOffline: "run chronos doctor on that broker, which names the partitions and says" +
		" what to do",
	CauseTooFewInSync: "bring back the replicas that are not in sync, or lower min.insync.replicas",
}

// Problem says why a group, or some of its partitions, cannot take writes. The zero value is no
// problem. /health, chronos doctor, chronos cluster status and the metrics all show this value.
type Problem struct {
	Cause        Cause
	What, Remedy string // sentences without a final period
	Partitions   int    // how many are affected
	// IsBrief says that the problem may still be an ordinary election, which needs no alarm.
	IsBrief bool
}

// IsLasting reports whether there is a problem that an operator should hear of.
func (p Problem) IsLasting() bool { return p.Cause != CauseNone && !p.IsBrief }

// electionTicksMax is how long a group may be without a working leader before that is reported.
const electionTicksMax ticks = 40

// obstacle returns what keeps a member from doing its part in a group, or CauseNone.
func (v *View) obstacle(node int32, id metadata.ReplicaGroupID) Cause {
	l, said := v.Leadership(id), v.said(node, id)
	switch {
	case !v.Hears(node) && l.IsConfirmed && slices.Contains(l.InSync, node):
		return CauseNone // The leader reaches it, although this broker does not.
	case !v.Hears(node):
		return CauseBrokersDown
	case v.Hangs(node):
		return CauseDiskHangs
	case said.Condition >= group.Outdated:
		return CauseOutdated
	case said.Condition == group.Damaged:
		return CauseCorrupt
	case len(said.AwaitsVoters) > 0 && l.Node == NoNode:
		return CauseAwaitsVoters
	case said.Condition == group.Copying:
		return CauseCopying
	case said.Condition == group.Full:
		return CauseDiskFull
	case said.Condition == group.ClockOff && !l.IsConfirmed: // It can follow, but not lead.
		return CauseClock
	}
	return CauseNone
}

// leaderCause returns why a group's leader commits no writes, or CauseNone.
func (v *View) leaderCause(id metadata.ReplicaGroupID) Cause {
	l := v.Leadership(id)
	leader := v.said(l.Node, id)
	switch {
	case l.Node == NoNode:
		return CauseNoLeader
	case !v.Hears(l.Node):
		return CauseNone // Its followers hear it. This broker reports it as down.
	case !l.IsConfirmed:
		return CauseUnconfirmed
	case leader.CommitsNothing, leader.CannotAppend:
		return CauseCommitsNothing
	case leader.Condition == group.Full:
		return CauseDiskFull
	case mutant.On(mutant.IdleLeaderTrusted):
		return CauseNone
	}
	// A leader with nothing to commit does not notice that its followers would take nothing.
	able := 0
	for _, node := range l.InSync {
		if v.obstacle(node, id) == CauseNone {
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

// noteImpaired records since when each group has been without a working leader. older may be nil.
func (v *View) noteImpaired(older *View) {
	v.impaired = map[metadata.ReplicaGroupID]ticks{}
	for _, g := range v.Image.ReplicaGroups() {
		if v.leaderCause(g.ID) == CauseNone {
			continue
		}
		v.impaired[g.ID] = v.madeAt
		if older != nil {
			if since, ok := older.impaired[g.ID]; ok {
				v.impaired[g.ID] = since
			}
		}
	}
}

// isImpairedForLong reports whether a group has lacked a working leader for longer than an election
// explains.
func (v *View) isImpairedForLong(id metadata.ReplicaGroupID) bool {
	since, ok := v.impaired[id]
	return ok && (v.madeAt-since >= electionTicksMax || v.IsStranded(id) ||
		v.said(v.Leadership(id).Node, id).CommitsNothing)
}

// Writable returns the leader that clients should use for a group, or NoNode if that leader has
// failed to commit. It also returns the sorted partitions that are offline at the leader.
func (v *View) Writable(id metadata.ReplicaGroupID) (int32, []metadata.PartitionNumber) {
	l := v.Leadership(id)
	leader := v.said(l.Node, id)
	if leader.CommitsNothing || !l.IsConfirmed && v.isImpairedForLong(id) {
		return NoNode, nil
	}
	return l.Node, leader.Offline
}

// problemOf returns a group's problem. underMinimum is how many of its partitions have fewer
// replicas in sync than their min.insync.replicas.
func (v *View) problemOf(g *metadata.ReplicaGroup, underMinimum int) Problem {
	l := v.Leadership(g.ID)
	p := Problem{Cause: v.leaderCause(g.ID), Partitions: g.Partitions}
	switch offline := v.said(l.Node, g.ID).OfflineCount; {
	case p.Cause != CauseNone:
		p.What, p.IsBrief = leaderText(p.Cause, l.Node), !v.isImpairedForLong(g.ID)
		return v.explain(p, g, true)
	case offline > 0:
		p.Cause, p.Partitions = CausePartitionOffline, min(g.Partitions, offline)
		p.What = fmt.Sprintf("partitions are offline on broker %d, and no other replica can lead", l.Node)
	case underMinimum > 0:
		p.Cause, p.Partitions = CauseTooFewInSync, underMinimum
		p.What = fmt.Sprintf("acks=all is refused with %d of %d replicas in sync", len(l.InSync),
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

// explain adds the members' obstacles and the remedies to a problem. With mayBlame, the obstacles
// become the cause if they leave no majority.
func (v *View) explain(p Problem, g *metadata.ReplicaGroup, mayBlame bool) Problem {
	var texts []string
	var found []Cause
	for _, node := range slices.Sorted(slices.Values(g.Nodes())) {
		if c := v.obstacle(node, g.ID); c != CauseNone {
			texts, found = append(texts, v.obstacleText(c, node, g.ID)), append(found, c)
		}
	}
	if len(texts) > 0 {
		p.What += " (" + strings.Join(texts, ", ") + ")"
	}
	lacksMajority := mayBlame && 2*len(found) >= len(g.Members) && len(found) > 0
	slices.SortFunc(found, func(a, b Cause) int {
		return cmp.Compare(slices.Index(Causes, a), slices.Index(Causes, b))
	})
	// A disk counts as hung only after seconds, in which the group may have taken no writes already.
	p.IsBrief = p.IsBrief && !slices.Contains(found, CauseDiskHangs)
	if !lacksMajority {
		found = slices.Insert(slices.DeleteFunc(found, func(c Cause) bool { return c == p.Cause }), 0,
			p.Cause)
	}
	var steps []string
	for _, c := range slices.Compact(found) {
		steps = append(steps, remedies[c])
	}
	// A full disk, a wrong clock and a copy lose no data, so they never call for a recovery.
	isLoss := func(c Cause) bool {
		return slices.Index(Causes, c) < slices.Index(Causes, CauseDiskFull)
	}
	// One lost member is enough to prevent an election if others are not voters yet, or were restored.
	// A learner goes on naming the last leader, which then counts as unconfirmed.
	p.Cause = found[0]
	hasNoLeader := p.Cause == CauseNoLeader || p.Cause == CauseUnconfirmed
	if isLoss(p.Cause) || hasNoLeader && slices.ContainsFunc(found, isLoss) {
		steps = append(steps, remedyLost)
	} else if hasNoLeader && len(found) == 1 {
		// Restored voters elect nobody while a learner has an entry that they all lack.
		steps = append(steps, remedyRestored)
	}
	p.Remedy = strings.Join(steps, "; ")
	return p
}

func (v *View) obstacleText(c Cause, node int32, id metadata.ReplicaGroupID) string {
	if c == CauseAwaitsVoters {
		return fmt.Sprintf("broker %d lost its last write in a crash and does not vote until it hears"+
			" from %s", node, NameBrokers(v.said(node, id).AwaitsVoters))
	}
	return fmt.Sprintf(obstacleTexts[c], node)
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

var obstacleTexts = map[Cause]string{
	CauseBrokersDown: "broker %d is down",
	CauseDiskHangs:   "the disk of broker %d hangs",
	CauseCorrupt:     "the replica on broker %d is corrupt",
	CauseOutdated:    "the replica on broker %d is outdated",
	CauseDiskFull:    "the disk of broker %d is full",
	CauseClock:       "the clock of broker %d differs from the others",
	CauseCopying:     "the replica on broker %d is still being copied",
}
