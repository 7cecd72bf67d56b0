package mutant

// The faults of replicated groups: each leaves out a rule of replication/group/DESIGN.md.
const (
	// StartKeepsTail leaves bytes behind the newest mark in the logs at a start.
	StartKeepsTail Name = "start-keeps-tail"
	// StartKeepsMarks leaves a start the marks whose bytes were never durable.
	StartKeepsMarks Name = "start-keeps-marks"
	// RotTakenForTail drops marks whose bytes are missing, though they were durable.
	RotTakenForTail Name = "rot-taken-for-tail"
	// CommitVolatile forgets the commit index at a start.
	CommitVolatile Name = "commit-volatile"
	// MembersNotReplayed takes all that is committed for applied at a start.
	MembersNotReplayed Name = "members-not-replayed"
	// ProofIgnored keeps a commit index that is older than a replica's snapshot.
	ProofIgnored Name = "proof-ignored"
	// PairTorn marks the two logs of a partition one after the other.
	PairTorn Name = "pair-torn"
	// BrokenMarked lets a leader propose the bounds of a partition that has just gone offline.
	BrokenMarked Name = "broken-marked"
	// RaftBeforeBytes acknowledges a mark whose bytes have found no room.
	RaftBeforeBytes Name = "raft-before-bytes"
	// ReserveUnused has no space for a vote on a full disk.
	ReserveUnused Name = "reserve-unused"
	// MarksOutliveBytes sends a mark with what a cleaning has left of its bytes.
	MarksOutliveBytes Name = "marks-outlive-bytes"
	// CopyKeepsOldPart goes on with a log beyond whose end the source has compacted.
	CopyKeepsOldPart Name = "copy-keeps-old-part"
	// DropUnproven lets a member drop bytes before its snapshot proves the commit.
	DropUnproven Name = "drop-unproven"
	// LeadBeforeCommit lets the partitions lead as soon as the member is elected.
	LeadBeforeCommit Name = "lead-before-commit"
	// LeadBeforeFollowed delivers before the schedule has followed to the commit.
	LeadBeforeFollowed Name = "lead-before-followed"
	// DueNowForgotten lets a new leader forget which records were due at once.
	DueNowForgotten Name = "due-now-forgotten"
	// LoserKeepsTail leaves a deposed leader the bytes that it has not marked.
	LoserKeepsTail Name = "loser-keeps-tail"
	// LoserKeepsWindow leaves it the producer window of what was cut.
	LoserKeepsWindow Name = "loser-keeps-window"
	// LoserKeepsIDs leaves it the message ids of what was cut.
	LoserKeepsIDs Name = "loser-keeps-ids"
	// LoserKeepsWaiters leaves producers waiting at its gates.
	LoserKeepsWaiters Name = "loser-keeps-waiters"
	// UnfitNotTicked lets no time pass for a member that must not lead.
	UnfitNotTicked Name = "unfit-not-ticked"
	// OldDiskTrusted lets a disk vote that has lost what others have seen of it.
	OldDiskTrusted Name = "old-disk-trusted"
	// WitnessesUnheard lets a disk vote before those have spoken that could know it for an old one.
	WitnessesUnheard Name = "witnesses-unheard"
	// WitnessesOfBase waits only for the members that a start's state names, and not its marks.
	WitnessesOfBase Name = "witnesses-of-base"
	// SoleVoterHurries lets the only voter elect itself before its learners have spoken.
	SoleVoterHurries Name = "sole-voter-hurries"
	// JoinerVotes lets a disk vote that is from before its first copy.
	JoinerVotes Name = "joiner-votes"
	// CopyStale offers a state from before the asker was a member.
	CopyStale Name = "copy-stale"
	// CopyDropsMarks lets a copy begin with the loss of marks that were acknowledged.
	CopyDropsMarks Name = "copy-drops-marks"
	// CopyUnreported waits for ever for a copy whose receiver has died.
	CopyUnreported Name = "copy-unreported"
	// VoterBeforeCopy makes a new member a voter at once.
	VoterBeforeCopy Name = "voter-before-copy"
	// MarksBesideChange proposes marks while the members change.
	MarksBesideChange Name = "marks-beside-change"
	// JointLeftToRaft lets Raft end the joint step of a change.
	JointLeftToRaft Name = "joint-left-to-raft"
	// DismissedEarly lets a former member go before most have applied that it is out.
	DismissedEarly Name = "dismissed-early"
	// StrangerDismissed takes a member that is not in yet for one that is out.
	StrangerDismissed Name = "stranger-dismissed"
	// VisibleBeforeStaging lets a follower take in deliveries before their records.
	VisibleBeforeStaging Name = "visible-before-staging"
	// SnapshotUncommitted writes a producer snapshot of what may still be cut.
	SnapshotUncommitted Name = "snapshot-uncommitted"
	// IDsUncommitted saves the message ids of what may still be cut.
	IDsUncommitted Name = "ids-uncommitted"
	// MilestonesUnshared keeps the times of message ids from the other members.
	MilestonesUnshared Name = "milestones-unshared"
	// IDsByOldTTL lets a member skip message ids by a config that it has from before an outage.
	IDsByOldTTL Name = "ids-by-old-ttl"
	// IDsSetBack lets a follower put an id's earlier append in the place of a later one.
	IDsSetBack Name = "ids-set-back"
	// MarkerRepeatRefused refuses a transaction marker that comes again.
	MarkerRepeatRefused Name = "marker-repeat-refused"
	// GoneOffsetsLoaded keeps the committed offsets of a topic that was deleted meanwhile.
	GoneOffsetsLoaded Name = "gone-offsets-loaded"
	// ClockUnjudged lets a member lead whose clock differs from all others'.
	ClockUnjudged Name = "clock-unjudged"
	// LeaseCommits takes a mark for committed while the leader's time has not run out.
	LeaseCommits Name = "lease-commits"
	// BacklogUnbounded lets producers append however much is not committed.
	BacklogUnbounded Name = "backlog-unbounded"
	// StalledLeaderStays lets jobs wait for ever for a group that cannot move.
	StalledLeaderStays Name = "stalled-leader-stays"
	// ReadUnconfirmed lets a leader answer from its memory without asking the others.
	ReadUnconfirmed Name = "read-unconfirmed"
	// ImageVolatile forgets at a start which metadata commands were applied.
	ImageVolatile Name = "image-volatile"
	// LookIgnoresLocks lets a group answer for a name that one of its batches is about to take.
	LookIgnoresLocks Name = "look-ignores-locks"
	// OldWishObeyed lets a leader with old metadata put out members that it has not heard of.
	OldWishObeyed Name = "old-wish-obeyed"
	// FirstAsOfNow makes a group with the members that it should have now.
	FirstAsOfNow Name = "first-as-of-now"
	// EpochsGoBack lets a group that adopts logs begin right behind their epochs.
	EpochsGoBack Name = "epochs-go-back"
	// OvertakenWins takes a proposal for made when another one was.
	OvertakenWins Name = "overtaken-wins"
	// RenewedAlone lets a damaged member drop its copy, whatever the others have.
	RenewedAlone Name = "renewed-alone"
	// CoordinatorUnconfirmed lets a coordinator that was replaced say which offsets are committed.
	CoordinatorUnconfirmed Name = "coordinator-unconfirmed"
	// UnknownIsDeleted takes a partition that the metadata does not name yet for a deleted one.
	UnknownIsDeleted Name = "unknown-is-deleted"
	// MessagesByMarks fills a message by the size of the marks, not of their bytes.
	MessagesByMarks Name = "messages-by-marks"
	// HeartbeatsBehindBytes sends heartbeats the way of the marks.
	HeartbeatsBehindBytes Name = "heartbeats-behind-bytes"
	// ProposalAnyVersion applies a proposal to another version than it was checked against.
	ProposalAnyVersion Name = "proposal-any-version"
	// ReplacedAlone admits an empty disk, whatever its groups have without the old one.
	ReplacedAlone Name = "replaced-alone"
)

var ofGroups = []Name{
	StartKeepsTail, RotTakenForTail, CommitVolatile, MembersNotReplayed, ProofIgnored, PairTorn,
	RaftBeforeBytes, ReserveUnused, MarksOutliveBytes, CopyKeepsOldPart, DropUnproven,
	LeadBeforeCommit, LeadBeforeFollowed, DueNowForgotten, LoserKeepsTail, LoserKeepsWindow,
	LoserKeepsIDs, UnfitNotTicked, OldDiskTrusted, CopyStale, CopyDropsMarks, CopyUnreported,
	VoterBeforeCopy, MarksBesideChange, DismissedEarly, StrangerDismissed, VisibleBeforeStaging,
	SnapshotUncommitted, MilestonesUnshared, MarkerRepeatRefused, ClockUnjudged, LeaseCommits,
	BacklogUnbounded, StalledLeaderStays, GoneOffsetsLoaded, ReadUnconfirmed, WitnessesUnheard,
	ImageVolatile, LookIgnoresLocks, OldWishObeyed, FirstAsOfNow, EpochsGoBack, OvertakenWins,
	RenewedAlone, CoordinatorUnconfirmed, UnknownIsDeleted, MessagesByMarks, HeartbeatsBehindBytes,
	ProposalAnyVersion, ReplacedAlone, StartKeepsMarks, LoserKeepsWaiters, JointLeftToRaft,
	IDsUncommitted, WitnessesOfBase, SoleVoterHurries, JoinerVotes, IDsByOldTTL, IDsSetBack,
	BrokenMarked,
}
