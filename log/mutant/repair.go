package mutant

// The faults of read errors, the scrub and repairs. Each leaves out a rule of
// replication/scrub/DESIGN.md.
const (
	// ReadErrorIsFinal treats a read error as permanent.
	ReadErrorIsFinal Name = "read-error-is-final"
	// UnreadableLeaderStays lets a member lead although its reads fail.
	UnreadableLeaderStays Name = "unreadable-leader-stays"
	// UnreadableIsMissing opens a group without the partitions that could not be read.
	UnreadableIsMissing Name = "unreadable-is-missing"
	// VerdictKept keeps a member marked as corrupt although its logs were verified.
	VerdictKept Name = "verdict-kept"
	// VerdictDropped clears the verdict of a member whose logs were not verified.
	VerdictDropped Name = "verdict-dropped"
	// ScrubIgnoresEpochs does not check the leader epochs, which no CRC covers.
	ScrubIgnoresEpochs Name = "scrub-ignores-epochs"
	// WrongEpochSent lets a read of a replicated log return a batch with a corrupt leader epoch.
	WrongEpochSent Name = "wrong-epoch-sent"
	// WrongEpochLearned lets a start believe a corrupt leader epoch behind the recovery point.
	WrongEpochLearned Name = "wrong-epoch-learned"
	// WrongEpochKept does not repair a corrupt leader epoch that a start has learned.
	WrongEpochKept Name = "wrong-epoch-kept"
	// ScrubStartsOver begins the scrub again at each start.
	ScrubStartsOver Name = "scrub-starts-over"
	// PatchOfOtherHistory repairs a segment with batches of another leader epoch.
	PatchOfOtherHistory Name = "patch-of-other-history"
	// PatchOfOtherCompaction repairs a compacted segment with batches that were compacted otherwise.
	PatchOfOtherCompaction Name = "patch-of-other-compaction"
	// PatchOverruns repairs a segment with batches that do not end where the corruption does.
	PatchOverruns Name = "patch-overruns"
	// SourceUnverified drops a damaged replica before another replica has been verified.
	SourceUnverified Name = "source-unverified"
	// StaleDroppedUnverified drops a stale replica before another replica has been verified.
	StaleDroppedUnverified Name = "stale-dropped-unverified"
	// LostLogIndispensable never replaces a voter without a Raft log while another voter is corrupt.
	LostLogIndispensable Name = "lost-log-indispensable"
	// LostLogReportsEmpty lets a voter without a Raft log tell a member with a torn write that it has
	// no entries.
	LostLogReportsEmpty Name = "lost-log-reports-empty"
	// RecoveryNeedsRaftLog restarts a Raft group from a survivor with fewer records, because the other
	// one has lost its Raft log.
	RecoveryNeedsRaftLog Name = "recovery-needs-raft-log"
)

var ofRepairs = []Name{
	ReadErrorIsFinal, UnreadableLeaderStays, UnreadableIsMissing, VerdictKept, VerdictDropped,
	ScrubIgnoresEpochs, ScrubStartsOver, PatchOfOtherHistory, PatchOfOtherCompaction, PatchOverruns,
	SourceUnverified, WrongEpochSent, WrongEpochLearned, StaleDroppedUnverified,
	LostLogIndispensable, WrongEpochKept, LostLogReportsEmpty, RecoveryNeedsRaftLog,
}
