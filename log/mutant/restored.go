package mutant

// The faults of disks that return with an earlier state than they had.
const (
	// VoteIgnoresCommit votes for a candidate that lacks an entry which a peer knows to be committed.
	VoteIgnoresCommit Name = "vote-ignores-commit"
	// OutdatedIndispensable never replaces an outdated voter while another voter is damaged.
	OutdatedIndispensable Name = "outdated-indispensable"
	// FirstVoteToAnyLog votes after a start although a third voter has a newer log.
	FirstVoteToAnyLog Name = "first-vote-to-any-log"
	// NewestLogResigns lets a new leader resign while its followers wait for their metadata.
	NewestLogResigns Name = "newest-log-resigns"
	// JoinAsksSeedsOnly lets an empty disk ask no broker but those of --join for admission.
	JoinAsksSeedsOnly Name = "join-asks-seeds-only"
	// OtherHistoryFollows lets a member follow a leader that has replaced its committed entries.
	OtherHistoryFollows Name = "other-history-follows"
	// ManifestUnchecked opens a schedule index whose manifest has a corrupt record.
	ManifestUnchecked Name = "manifest-unchecked"
)

var ofRestoredDisks = []Name{
	VoteIgnoresCommit, FirstVoteToAnyLog, OtherHistoryFollows, ManifestUnchecked, NewestLogResigns,
	JoinAsksSeedsOnly,
	OutdatedIndispensable,
}
