package jobfloor

import "github.com/chronosdb/chronosdb/log/base/invariant"

// CheckInvariants asserts that the tracker is consistent, and agrees with the role of its
// schedule. It does nothing in a release.
func (t *Tracker) CheckInvariants(isLeader bool) {
	if !invariant.Enabled {
		return // The linker may keep an exported method that nothing calls.
	}
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	invariant.Check(j.isLeader == isLeader, "the filters of jobs are in use: %v, want %v",
		j.isLeader, isLeader)
	invariant.Check(j.coveredFrom <= j.coveredTo,
		"the filters of jobs begin at %d, want at most their end %d", j.coveredFrom, j.coveredTo)
	invariant.Check(j.isLeader || j.rebuilding == 0, "a follower rebuilds the filters of jobs")
	claimed := min(j.claims[0], j.claims[1])
	invariant.Check(j.floor <= claimed, "the floor is %d, want at most the claim %d", j.floor, claimed)
}
