package mutant

// The faults in how a Raft group handles torn writes, damaged voters and slow followers. Each
// leaves out a rule of replication/raftgroup/DESIGN.md.
const (
	// TornWriteForgotten lets a member vote as usual after it has dropped a torn write.
	TornWriteForgotten Name = "torn-write-forgotten"
	// TornWriteAsksOne takes the last entry of one voter for the newest of all.
	TornWriteAsksOne Name = "torn-write-asks-one"
	// TornWriteVotesLow votes for a candidate that lacks what the torn write may have held.
	TornWriteVotesLow Name = "torn-write-votes-low"
	// LostEntriesCounted lets a leader keep counting entries that a follower has lost.
	LostEntriesCounted Name = "lost-entries-counted"
	// VoteWrittenOnce sends a vote that is only in the last write.
	VoteWrittenOnce Name = "vote-written-once"
	// TermPublishedEarly publishes a term before it is durable.
	TermPublishedEarly Name = "term-published-early"
	// NoTiebreakers never counts a damaged voter, so a membership change cannot commit.
	NoTiebreakers Name = "no-tiebreakers"
	// TiebreakersHoldBytes lets partitions lead although only the leader has their bytes.
	TiebreakersHoldBytes Name = "tiebreakers-hold-bytes"
	// TiebreakerAhead sends a tiebreaker marks that the leader has not synced.
	TiebreakerAhead Name = "tiebreaker-ahead"
	// CatchUpUnbounded reads all that Raft offers for a follower that is behind.
	CatchUpUnbounded Name = "catch-up-unbounded"
	// ReturnerInSync counts a follower as in sync that has been away and has not caught up.
	ReturnerInSync Name = "returner-in-sync"
	// MessagesUnchecked passes a peer's message on without comparing it with the member's state.
	MessagesUnchecked Name = "messages-unchecked"
)

var ofReplicaFaults = []Name{
	TornWriteForgotten, TornWriteAsksOne, TornWriteVotesLow, LostEntriesCounted, VoteWrittenOnce,
	TermPublishedEarly, NoTiebreakers, TiebreakersHoldBytes, CatchUpUnbounded, ReturnerInSync,
	MessagesUnchecked, TiebreakerAhead,
}
