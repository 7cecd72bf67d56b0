package mutant

// The faults of member changes, drains and removals: each leaves out a rule of
// replication/cluster/DESIGN.md.
const (
	// JoinerKeepsIncarnation adds a broker to a Raft group with the incarnation of its disk.
	JoinerKeepsIncarnation Name = "joiner-keeps-incarnation"
	// JoinerSwappedEarly changes the members before the joining ones have caught up.
	JoinerSwappedEarly Name = "joiner-swapped-early"
	// LeaverNotOpened does not open a leaving member at startup.
	LeaverNotOpened Name = "leaver-not-opened"
	// LeavingEmptiedEarly drops a leaving member before its Raft group has removed it.
	LeavingEmptiedEarly Name = "leaving-emptied-early"
	// VoterDemoted lets a leader take the vote from a member that its metadata shows as joining.
	VoterDemoted Name = "voter-demoted"
	// UnissuedMemberRemoved lets a leader remove a member that is newer than its metadata.
	UnissuedMemberRemoved Name = "unissued-member-removed"
	// LeaverNeverReturns waits for a dead new member, although a leaving voter is wanted again.
	LeaverNeverReturns Name = "leaver-never-returns"
	// RemovedMemberStays keeps a member in the metadata that its Raft group has removed.
	RemovedMemberStays Name = "removed-member-stays"
	// LeftoversUnswept deletes a former replica only in the process that has closed it.
	LeftoversUnswept Name = "leftovers-unswept"
	// RemovalBansNothing lets a removed broker run.
	RemovalBansNothing Name = "removal-bans-nothing"
	// VoterBannedEarly bans a metadata voter before its Raft group has removed it.
	VoterBannedEarly Name = "voter-banned-early"
	// TooFewVotersLeft removes a metadata voter although no learner can replace it.
	TooFewVotersLeft Name = "too-few-voters-left"
	// LearnerNeverPromoted leaves the metadata with the voters that were up during a removal.
	LearnerNeverPromoted Name = "learner-never-promoted"
	// RemovedBrokerSought keeps sending heartbeats to a removed broker.
	RemovedBrokerSought Name = "removed-broker-sought"
	// WidenedOntoRemoved gives new replicas to a broker that is being removed.
	WidenedOntoRemoved Name = "widened-onto-removed"
	// DrainedLeaderStays lets a drained broker lead while the preferred successor is down.
	DrainedLeaderStays Name = "drained-leader-stays"
	// ReadOutlivesVoters lets a read index request wait for voters that have been removed.
	ReadOutlivesVoters Name = "read-outlives-voters"
	// RecoveryIgnoresLeavers restarts a Raft group without looking at its leaving members.
	RecoveryIgnoresLeavers Name = "recovery-ignores-leavers"
)

var ofMembers = []Name{
	JoinerKeepsIncarnation, JoinerSwappedEarly, LeaverNotOpened, LeavingEmptiedEarly, VoterDemoted,
	UnissuedMemberRemoved, LeaverNeverReturns, RemovedMemberStays, LeftoversUnswept,
	RemovalBansNothing, VoterBannedEarly, RemovedBrokerSought, WidenedOntoRemoved, DrainedLeaderStays,
	ReadOutlivesVoters, RecoveryIgnoresLeavers, TooFewVotersLeft, LearnerNeverPromoted,
}
