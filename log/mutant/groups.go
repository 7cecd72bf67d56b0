package mutant

// Each of these bugs omits a rule of replication/raftgroup/DESIGN.md or
// replication/cluster/DESIGN.md. A mark is a Raft entry that carries the end offsets of partition
// logs.
const (
	// StartKeepsTail does not truncate the logs to the newest mark at startup.
	StartKeepsTail Name = "start-keeps-tail"
	// StartKeepsMarks keeps marks at startup whose batches never became durable.
	StartKeepsMarks Name = "start-keeps-marks"
	// CorruptionTakenForTornTail drops marks whose batches are missing, although they were durable.
	CorruptionTakenForTornTail Name = "corruption-taken-for-torn-tail"
	// CommitVolatile forgets the commit index at a start.
	CommitVolatile Name = "commit-volatile"
	// MembersNotReplayed treats all committed entries as applied at startup.
	MembersNotReplayed Name = "members-not-replayed"
	// CheckpointIgnored keeps a commit index that is older than a replica's checkpoint.
	CheckpointIgnored Name = "checkpoint-ignored"
	// PairTorn puts the two logs of a partition into separate marks.
	PairTorn Name = "pair-torn"
	// BrokenMarked lets a leader propose the bounds of a partition that has just gone offline.
	BrokenMarked Name = "broken-marked"
	// RaftBeforeBytes acknowledges a mark whose batches did not fit on the disk.
	RaftBeforeBytes Name = "raft-before-bytes"
	// ReserveUnused does not use the reserved space to store a vote on a full disk.
	ReserveUnused Name = "reserve-unused"
	// MarksOutliveBytes sends a mark although cleaning has removed some of its batches.
	MarksOutliveBytes Name = "marks-outlive-bytes"
	// TransferKeepsOldPart resumes the transfer of a log although the source has compacted beyond its
	// end.
	TransferKeepsOldPart Name = "transfer-keeps-old-part"
	// DropBeforeCheckpoint lets a replica remove data that no checkpoint covers.
	DropBeforeCheckpoint Name = "drop-before-checkpoint"
	// LeadBeforeCommit lets the partitions lead as soon as the member is elected.
	LeadBeforeCommit Name = "lead-before-commit"
	// LeadBeforeApplied delivers before the schedule has applied all committed batches.
	LeadBeforeApplied Name = "lead-before-applied"
	// DueNowForgotten lets a new leader forget which records were due at once.
	DueNowForgotten Name = "due-now-forgotten"
	// DeposedKeepsTail lets a deposed leader keep the batches that no mark covers.
	DeposedKeepsTail Name = "deposed-keeps-tail"
	// DeposedKeepsProducers lets a deposed leader keep the producer state of truncated batches.
	DeposedKeepsProducers Name = "deposed-keeps-producers"
	// DeposedKeepsIDs lets a deposed leader keep the message IDs of truncated batches.
	DeposedKeepsIDs Name = "deposed-keeps-ids"
	// DeposedKeepsWaiters does not wake the producers that wait on a deposed leader.
	DeposedKeepsWaiters Name = "deposed-keeps-waiters"
	// UnhealthyNotTicked withholds Raft ticks from a member that must not lead.
	UnhealthyNotTicked Name = "unhealthy-not-ticked"
	// OldDiskTrusted lets a member vote although its disk has lost state that its peers have seen.
	OldDiskTrusted Name = "old-disk-trusted"
	// BarrierSkipped lets a restarted member vote before the peers that could detect a stale disk have
	// responded.
	BarrierSkipped Name = "barrier-skipped"
	// BarrierFromSnapshot waits at startup only for the members in the Raft snapshot, and ignores
	// later entries.
	BarrierFromSnapshot Name = "barrier-from-snapshot"
	// SoleVoterSkipsBarrier lets the only voter elect itself before its learners have responded.
	SoleVoterSkipsBarrier Name = "sole-voter-skips-barrier"
	// JoinerVotes lets a member vote with a disk from before its first snapshot transfer.
	JoinerVotes Name = "joiner-votes"
	// TransferStale offers a Raft snapshot from before the receiver became a member.
	TransferStale Name = "transfer-stale"
	// TransferDropsMarks discards acknowledged marks when a snapshot transfer begins.
	TransferDropsMarks Name = "transfer-drops-marks"
	// TransferUnreported waits forever for a snapshot transfer whose receiver has failed.
	TransferUnreported Name = "transfer-unreported"
	// VoterBeforeTransfer makes a new member a voter before it has the data.
	VoterBeforeTransfer Name = "voter-before-transfer"
	// MarksDuringChange proposes marks during a membership change.
	MarksDuringChange Name = "marks-during-change"
	// JointLeftToRaft lets the Raft library leave a joint configuration automatically.
	JointLeftToRaft Name = "joint-left-to-raft"
	// RemovedEarly sends a removal notice before a quorum has applied the removal.
	RemovedEarly Name = "removed-early"
	// JoinerRemoved sends a removal notice to a member that has not been added yet.
	JoinerRemoved Name = "joiner-removed"
	// DeliveryBeforeStaging lets a follower apply deliveries before their staged records.
	DeliveryBeforeStaging Name = "delivery-before-staging"
	// SnapshotUncommitted writes a producer snapshot that includes uncommitted batches.
	SnapshotUncommitted Name = "snapshot-uncommitted"
	// IDsUncommitted saves the message IDs of uncommitted batches.
	IDsUncommitted Name = "ids-uncommitted"
	// AppendTimesUnshared does not replicate the append times of message IDs.
	AppendTimesUnshared Name = "append-times-unshared"
	// IDsByOldTTL lets a member skip message IDs based on an outdated TTL.
	IDsByOldTTL Name = "ids-by-old-ttl"
	// IDsSetBack lets a follower overwrite the time of a message ID with an earlier one.
	IDsSetBack Name = "ids-set-back"
	// MarkerRepeatRefused rejects a retried transaction marker.
	MarkerRepeatRefused Name = "marker-repeat-refused"
	// DeletedOffsetsLoaded loads the committed offsets of a deleted topic.
	DeletedOffsetsLoaded Name = "deleted-offsets-loaded"
	// ClockUnchecked lets a member lead although its clock differs from all others.
	ClockUnchecked Name = "clock-unchecked"
	// LeaseCommits treats a mark as committed as long as the leader has not timed out.
	LeaseCommits Name = "lease-commits"
	// BacklogUnbounded removes the bound on uncommitted bytes.
	BacklogUnbounded Name = "backlog-unbounded"
	// StalledLeaderStays keeps a leader whose Raft group cannot commit, so that jobs wait forever.
	StalledLeaderStays Name = "stalled-leader-stays"
	// ReadUnconfirmed lets a leader serve a read without confirming its leadership with a quorum.
	ReadUnconfirmed Name = "read-unconfirmed"
	// ImageVolatile forgets at a start which metadata commands were applied.
	ImageVolatile Name = "image-volatile"
	// LookupIgnoresLocks responds to an ID lookup while a local batch has locked that ID.
	LookupIgnoresLocks Name = "lookup-ignores-locks"
	// StaleMembershipApplied lets a leader with stale metadata remove members that it does not know.
	StaleMembershipApplied Name = "stale-membership-applied"
	// BootstrapFromCurrentMembers bootstraps a Raft group with its current members instead of its
	// initial members.
	BootstrapFromCurrentMembers Name = "bootstrap-from-current-members"
	// EpochsGoBack starts a Raft group that adopts logs in the term directly after their last leader
	// epoch.
	EpochsGoBack Name = "epochs-go-back"
	// ConflictReportedAsSuccess reports a proposal as applied when a concurrent one was applied
	// instead.
	ConflictReportedAsSuccess Name = "conflict-reported-as-success"
	// RebuildWithoutPeers lets a corrupt member drop its replica regardless of the other replicas.
	RebuildWithoutPeers Name = "rebuild-without-peers"
	// CoordinatorUnconfirmed lets a deposed coordinator serve committed offsets.
	CoordinatorUnconfirmed Name = "coordinator-unconfirmed"
	// UnknownIsDeleted treats a partition that is not in the metadata yet as deleted.
	UnknownIsDeleted Name = "unknown-is-deleted"
	// MessagesByMarks limits a message by the size of its marks instead of their batches.
	MessagesByMarks Name = "messages-by-marks"
	// HeartbeatsBehindBytes sends heartbeats through the same queue as bulk data.
	HeartbeatsBehindBytes Name = "heartbeats-behind-bytes"
	// ProposalAnyVersion applies a proposal to another version than it was checked against.
	ProposalAnyVersion Name = "proposal-any-version"
	// ReplacedAlone registers an empty disk without checking that its Raft groups are safe without the
	// old disk.
	ReplacedAlone Name = "replaced-alone"
)

var ofGroups = []Name{
	StartKeepsTail, CorruptionTakenForTornTail, CommitVolatile, MembersNotReplayed, CheckpointIgnored,
	PairTorn,
	RaftBeforeBytes, ReserveUnused, MarksOutliveBytes, TransferKeepsOldPart, DropBeforeCheckpoint,
	LeadBeforeCommit, LeadBeforeApplied, DueNowForgotten, DeposedKeepsTail, DeposedKeepsProducers,
	DeposedKeepsIDs, UnhealthyNotTicked, OldDiskTrusted, TransferStale, TransferDropsMarks,
	TransferUnreported,
	VoterBeforeTransfer, MarksDuringChange, RemovedEarly, JoinerRemoved, DeliveryBeforeStaging,
	SnapshotUncommitted, AppendTimesUnshared, MarkerRepeatRefused, ClockUnchecked, LeaseCommits,
	BacklogUnbounded, StalledLeaderStays, DeletedOffsetsLoaded, ReadUnconfirmed, BarrierSkipped,
	ImageVolatile, LookupIgnoresLocks, StaleMembershipApplied, BootstrapFromCurrentMembers,
	EpochsGoBack, ConflictReportedAsSuccess,
	RebuildWithoutPeers, CoordinatorUnconfirmed, UnknownIsDeleted, MessagesByMarks,
	HeartbeatsBehindBytes,
	ProposalAnyVersion, ReplacedAlone, StartKeepsMarks, DeposedKeepsWaiters, JointLeftToRaft,
	IDsUncommitted, BarrierFromSnapshot, SoleVoterSkipsBarrier, JoinerVotes, IDsByOldTTL, IDsSetBack,
	BrokenMarked,
}
