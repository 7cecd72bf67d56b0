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
)

var ofRegroups = []Name{ChangeKeepsSeal, SealDuringChange, RegroupTakesFirstTerm, GroupIDReused}
