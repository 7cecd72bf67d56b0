package mutant

// The faults of splitting and merging Raft groups.
const (
	// ChangeKeepsSeal leaves a Raft group sealed when its members change.
	ChangeKeepsSeal Name = "change-keeps-seal"
	// SealDuringChange seals a Raft group that has joining or leaving members.
	SealDuringChange Name = "seal-during-change"
	// RegroupTakesFirstTerm starts a merged Raft group in the term of its first source.
	RegroupTakesFirstTerm Name = "regroup-takes-first-term"
	// GroupIDReused derives the IDs of new Raft groups from the number of Raft groups.
	GroupIDReused Name = "group-id-reused"
	// RegroupByMajority regroups once a majority of the members has reported.
	RegroupByMajority Name = "regroup-by-majority"
	// RegroupAtAnyEntry regroups although the members have reported different last entries.
	RegroupAtAnyEntry Name = "regroup-at-any-entry"
	// RegroupWithoutLeader regroups although no member has reported as the Raft leader.
	RegroupWithoutLeader Name = "regroup-without-leader"
	// ReportOfAnyAttempt counts a member's report for an earlier seal.
	ReportOfAnyAttempt Name = "report-of-any-attempt"
	// SealedLeads lets the partitions of a leader that is elected during a seal accept writes.
	SealedLeads Name = "sealed-leads"
	// StartIgnoresSeal opens a sealed member unsealed at startup.
	StartIgnoresSeal Name = "start-ignores-seal"
	// SealNeverEnds never abandons a seal.
	SealNeverEnds Name = "seal-never-ends"
	// SealedTermShown reports the terms of sealed members in heartbeats.
	SealedTermShown Name = "sealed-term-shown"
	// SuccessorTakesOwnEnds starts a new Raft group at the ends of the member's own logs.
	SuccessorTakesOwnEnds Name = "successor-takes-own-ends"
	// SuccessorLacksLastEntry starts a new Raft group from a Raft log that lacks the agreed entry.
	SuccessorLacksLastEntry Name = "successor-lacks-last-entry"
	// SourceRaftLogRemovedEarly removes the Raft log of a former group before its successors have
	// opened.
	SourceRaftLogRemovedEarly Name = "source-raft-log-removed-early"
	// SuccessorIgnoresDirectories looks for inherited partitions under the successor's own
	// incarnation.
	SuccessorIgnoresDirectories Name = "successor-ignores-directories"
	// RetiredLocksUsed serves an ID lookup with the locks of a Raft group that no longer exists.
	RetiredLocksUsed Name = "retired-locks-used"
	// RetiredGroupResponds treats a Raft group that no longer exists as one without pending records.
	RetiredGroupResponds Name = "retired-group-responds"
	// RecoveryEmptiesSuccessors restarts a Raft group empty whose surviving successor has not opened
	// it yet.
	RecoveryEmptiesSuccessors Name = "recovery-empties-successors"
)

var ofRegroups = []Name{
	ChangeKeepsSeal, SealDuringChange, RegroupTakesFirstTerm, GroupIDReused, RegroupByMajority,
	RegroupAtAnyEntry, RegroupWithoutLeader, ReportOfAnyAttempt, SealedLeads, StartIgnoresSeal,
	SealNeverEnds, SealedTermShown, SuccessorTakesOwnEnds, SuccessorLacksLastEntry, SourceRaftLogRemovedEarly,
	SuccessorIgnoresDirectories, RetiredLocksUsed, RetiredGroupResponds, RecoveryEmptiesSuccessors,
}
