package mutant

// The faults of share groups: each leaves out a rule of groups/dispatch/DESIGN.md.
const (
	// ShareLockIgnored hands out a record that a member holds.
	ShareLockIgnored Name = "share-lock-ignored"
	// ShareAnybodyAcks takes an acknowledgement for a record that another member holds.
	ShareAnybodyAcks Name = "share-anybody-acks"
	// ShareRenewalIgnored lets a lock run out that was renewed.
	ShareRenewalIgnored Name = "share-renewal-ignored"
	// ShareGoneKeeps leaves a member that is gone its records.
	ShareGoneKeeps Name = "share-gone-keeps"
	// ShareLimitIgnored hands out a record beyond the delivery limit.
	ShareLimitIgnored Name = "share-limit-ignored"
	// ShareUnsentCounts counts a delivery that was taken back before the answer.
	ShareUnsentCounts Name = "share-unsent-counts"
	// ShareSuspectInCompany hands out a record that may kill its worker together with others.
	ShareSuspectInCompany Name = "share-suspect-in-company"
	// ShareAllBlamed archives all that a worker which dies has had on their last delivery.
	ShareAllBlamed Name = "share-all-blamed"
	// ShareLateClaimWins lets a claim that was given up on end the tenure of the next one.
	ShareLateClaimWins Name = "share-late-claim-wins"
	// ShareLocksUnbounded locks more records than the group may.
	ShareLocksUnbounded Name = "share-locks-unbounded"
	// ShareCreditUnshared lets one member have the others' shares of the locks.
	ShareCreditUnshared Name = "share-credit-unshared"
	// ShareBackoffSkipped hands out a failed record again at once.
	ShareBackoffSkipped Name = "share-backoff-skipped"
	// ShareAbortedSent hands records of aborted transactions to who reads committed ones.
	ShareAbortedSent Name = "share-aborted-sent"
	// ShareAckBeforeDurable answers an acknowledgement before it is stored.
	ShareAckBeforeDurable Name = "share-ack-before-durable"
	// ShareSentBeforeDurable sends records before their counts are stored.
	ShareSentBeforeDurable Name = "share-sent-before-durable"
	// ShareLostChangeForgotten goes on with a delta after one that may be lost.
	ShareLostChangeForgotten Name = "share-lost-change-forgotten"
	// ShareSerialIgnored stores a change that comes late.
	ShareSerialIgnored Name = "share-serial-ignored"
	// ShareTenureIgnored stores the changes of a leader that was replaced.
	ShareTenureIgnored Name = "share-tenure-ignored"
	// ShareOldLeaderClaims lets such a leader take the state back.
	ShareOldLeaderClaims Name = "share-old-leader-claims"
	// ShareDeltasUnread replays snapshots only.
	ShareDeltasUnread Name = "share-deltas-unread"
	// ShareCountForgotten lets a new leader count deliveries from 0.
	ShareCountForgotten Name = "share-count-forgotten"
	// ShareBackoffForgotten lets it hand out at once what should wait.
	ShareBackoffForgotten Name = "share-backoff-forgotten"
	// ShareLetterSkipped archives a record without its dead letter.
	ShareLetterSkipped Name = "share-letter-skipped"
	// ShareLetterBeforeDeath posts a letter before it is stored that the record is dead.
	ShareLetterBeforeDeath Name = "share-letter-before-death"
	// ShareLetterByTenure gives a letter another message id under each leader.
	ShareLetterByTenure Name = "share-letter-by-tenure"
	// ShareLossUnseen keeps the state of offsets whose records a log has lost.
	ShareLossUnseen Name = "share-loss-unseen"
	// ShareSeatsDealtAnew assigns partitions without regard to who has had them.
	ShareSeatsDealtAnew Name = "share-seats-dealt-anew"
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
	ShareLockIgnored, ShareAnybodyAcks, ShareRenewalIgnored, ShareGoneKeeps, ShareLimitIgnored,
	ShareUnsentCounts, ShareSuspectInCompany, ShareLocksUnbounded, ShareCreditUnshared,
	ShareBackoffSkipped, ShareAbortedSent, ShareAckBeforeDurable, ShareSentBeforeDurable,
	ShareLostChangeForgotten, ShareSerialIgnored, ShareTenureIgnored, ShareOldLeaderClaims,
	ShareDeltasUnread, ShareCountForgotten, ShareBackoffForgotten, ShareLetterSkipped,
	ShareLetterBeforeDeath, ShareLetterByTenure, ShareAllBlamed, ShareLateClaimWins,
	ShareSeatsDealtAnew, ShareLossUnseen,
	ShareSweepKeysShared, ShareFailedSliceForgotten, ShareAddedStartsLate,
	ShareRetentionUncounted, ShareTotalsForgotten, ShareCloseCounts,
	ShareHandoverCounts, ShareCrashSkipsBackoff, ShareProgressIgnored,
	ShareVisitIgnored,
}
