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
	// HeirTakesOwnEnds starts a new Raft group at the ends of the member's own logs.
	HeirTakesOwnEnds Name = "heir-takes-own-ends"
	// HeirLacksLastEntry starts a new Raft group from a Raft log that lacks the agreed entry.
	HeirLacksLastEntry Name = "heir-lacks-last-entry"
	// LegacyRemovedEarly removes the Raft log of a former group before its heirs have opened.
	LegacyRemovedEarly Name = "legacy-removed-early"
	// HeirIgnoresDirectories looks for inherited partitions under the heir's own incarnation.
	HeirIgnoresDirectories Name = "heir-ignores-directories"
	// RetiredLocksUsed serves an ID lookup with the locks of a Raft group that no longer exists.
	RetiredLocksUsed Name = "retired-locks-used"
	// RetiredGroupResponds treats a Raft group that no longer exists as one without pending records.
	RetiredGroupResponds Name = "retired-group-responds"
	// RecoveryEmptiesHeirs restarts a Raft group empty whose surviving heir has not opened it yet.
	RecoveryEmptiesHeirs Name = "recovery-empties-heirs"
)

var ofRegroups = []Name{
	ChangeKeepsSeal, SealDuringChange, RegroupTakesFirstTerm, GroupIDReused, RegroupByMajority,
	RegroupAtAnyEntry, RegroupWithoutLeader, ReportOfAnyAttempt, SealedLeads, StartIgnoresSeal,
	SealNeverEnds, SealedTermShown, HeirTakesOwnEnds, HeirLacksLastEntry, LegacyRemovedEarly,
	HeirIgnoresDirectories, RetiredLocksUsed, RetiredGroupResponds, RecoveryEmptiesHeirs,
}
