package mutant

// The faults of share groups: each leaves out a rule of groups/dispatch/DESIGN.md.
const (
	// ShareLockIgnored hands out a record that a member holds.
	ShareLockIgnored Name = "share-lock-ignored"
	// ShareOwnerUnchecked accepts an acknowledgement for a record that another member has acquired.
	ShareOwnerUnchecked Name = "share-owner-unchecked"
	// ShareRenewalIgnored lets a lock run out that was renewed.
	ShareRenewalIgnored Name = "share-renewal-ignored"
	// ShareDepartedKeepsRecords does not release the records of a member that has left.
	ShareDepartedKeepsRecords Name = "share-departed-keeps-records"
	// ShareLimitIgnored hands out a record beyond the delivery limit.
	ShareLimitIgnored Name = "share-limit-ignored"
	// ShareUnsentCounts counts a delivery that was undone before the response was sent.
	ShareUnsentCounts Name = "share-unsent-counts"
	// SharePoisonNotIsolated delivers a suspected poison record together with other records.
	SharePoisonNotIsolated Name = "share-poison-not-isolated"
	// ShareAllBlamed archives all final-attempt records of a worker that crashes.
	ShareAllBlamed Name = "share-all-blamed"
	// ShareLateClaimWins lets an abandoned claim invalidate the fencing token of the next claim.
	ShareLateClaimWins Name = "share-late-claim-wins"
	// ShareLocksUnbounded locks more records than the group may.
	ShareLocksUnbounded Name = "share-locks-unbounded"
	// ShareCreditUnshared lets one member use up the other members' share of the record locks.
	ShareCreditUnshared Name = "share-credit-unshared"
	// ShareBackoffSkipped hands out a failed record again at once.
	ShareBackoffSkipped Name = "share-backoff-skipped"
	// ShareAbortedSent delivers records of aborted transactions to a read_committed group.
	ShareAbortedSent Name = "share-aborted-sent"
	// ShareAckBeforeDurable responds to an acknowledgement before it is stored.
	ShareAckBeforeDurable Name = "share-ack-before-durable"
	// ShareSentBeforeDurable sends records before their counts are stored.
	ShareSentBeforeDurable Name = "share-sent-before-durable"
	// ShareLostChangeForgotten writes a delta after a delta that may have been lost.
	ShareLostChangeForgotten Name = "share-lost-change-forgotten"
	// ShareSerialIgnored stores a change that arrives out of order.
	ShareSerialIgnored Name = "share-serial-ignored"
	// ShareFencingIgnored stores the changes of a deposed leader.
	ShareFencingIgnored Name = "share-fencing-ignored"
	// ShareOldLeaderClaims lets a deposed leader claim the state again.
	ShareOldLeaderClaims Name = "share-old-leader-claims"
	// ShareDeltasUnread replays snapshots only.
	ShareDeltasUnread Name = "share-deltas-unread"
	// ShareCountForgotten lets a new leader count deliveries from 0.
	ShareCountForgotten Name = "share-count-forgotten"
	// ShareBackoffForgotten lets a new leader ignore the backoff of failed records.
	ShareBackoffForgotten Name = "share-backoff-forgotten"
	// ShareDeadLetterSkipped archives a record without writing its dead letter.
	ShareDeadLetterSkipped Name = "share-dead-letter-skipped"
	// ShareDeadLetterEarly writes a dead letter before the record's failure is stored.
	ShareDeadLetterEarly Name = "share-dead-letter-early"
	// ShareDeadLetterIDVaries gives a dead letter a different message ID under each leader.
	ShareDeadLetterIDVaries Name = "share-dead-letter-id-varies"
	// ShareLossUnseen keeps the state of offsets whose records a log has lost.
	ShareLossUnseen Name = "share-loss-unseen"
	// ShareAssignmentNotSticky assigns partitions without regard to their previous members.
	ShareAssignmentNotSticky Name = "share-assignment-not-sticky"
	// ShareSweepKeysShared lets a sweep over a large state overwrite the sweep before it.
	ShareSweepKeysShared Name = "share-sweep-keys-shared"
	// ShareFailedSliceForgotten builds on a large state although a failed write may be in the log.
	ShareFailedSliceForgotten Name = "share-failed-slice-forgotten"
	// ShareAddedStartsLate applies share.auto.offset.reset to a partition that was added.
	ShareAddedStartsLate Name = "share-added-starts-late"
	// ShareRetentionUncounted passes over the records that retention has deleted without counting.
	ShareRetentionUncounted Name = "share-retention-uncounted"
	// ShareTotalsForgotten lets a new leader count its totals from 0.
	ShareTotalsForgotten Name = "share-totals-forgotten"
	// ShareCloseCounts counts each release of a closing request as a failed attempt.
	ShareCloseCounts Name = "share-close-counts"
	// ShareHandoverCounts counts a delivery that a leader change has interrupted.
	ShareHandoverCounts Name = "share-handover-counts"
	// ShareCrashSkipsBackoff redelivers at once the record that may have crashed its worker.
	ShareCrashSkipsBackoff Name = "share-crash-skips-backoff"
	// ShareProgressIgnored lets the locks of a member expire although it acknowledges records.
	ShareProgressIgnored Name = "share-progress-ignored"
	// ShareVisitIgnored does nothing in a partition without members.
	ShareVisitIgnored Name = "share-visit-ignored"
)

var ofShares = []Name{
	ShareLockIgnored, ShareOwnerUnchecked, ShareRenewalIgnored, ShareDepartedKeepsRecords,
	ShareLimitIgnored,
	ShareUnsentCounts, SharePoisonNotIsolated, ShareLocksUnbounded, ShareCreditUnshared,
	ShareBackoffSkipped, ShareAbortedSent, ShareAckBeforeDurable, ShareSentBeforeDurable,
	ShareLostChangeForgotten, ShareSerialIgnored, ShareFencingIgnored, ShareOldLeaderClaims,
	ShareDeltasUnread, ShareCountForgotten, ShareBackoffForgotten, ShareDeadLetterSkipped,
	ShareDeadLetterEarly, ShareDeadLetterIDVaries, ShareAllBlamed, ShareLateClaimWins,
	ShareAssignmentNotSticky, ShareLossUnseen,
	ShareSweepKeysShared, ShareFailedSliceForgotten, ShareAddedStartsLate,
	ShareRetentionUncounted, ShareTotalsForgotten, ShareCloseCounts,
	ShareHandoverCounts, ShareCrashSkipsBackoff, ShareProgressIgnored,
	ShareVisitIgnored,
}
