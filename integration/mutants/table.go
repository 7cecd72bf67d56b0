package main

import "github.com/chronosdb/chronosdb/log/mutant"

// hunt says which test finds a fault.
type hunt struct {
	fault mutant.Name
	dir   string // the test's folder, from the root of the module
	test  string // the test, or a subtest as TestA/b
}

// The explorer finds every fault by what a client can see; the other test of a fault looks closer.
const (
	explorer     = "integration/explore"
	fewHistories = "TestFewHistories"
	twoLogs      = "TestCutsBetweenTheTwoLogs"
	// The other explorer knows only logs, and every point at which one can be cut off.
	crashExplorer = "integration/crash"
	fewPoints     = "TestFewPoints"

	groups = "replication/group"

	dispatch       = "groups/dispatch"
	shareHistories = "TestHistories"
)

// hunts names a test for every fault of mutant.All. A fault without a row fails the run.
var hunts = []hunt{
	{mutant.NoFsync, "log", "TestModel"},
	{mutant.NoFsync, explorer, fewHistories},
	{mutant.NoFsync, crashExplorer, fewPoints},
	{mutant.AckBeforeFsync, "replication", "TestAckWaitsForTheFlush"},
	{mutant.AckBeforeFsync, explorer, fewHistories},
	{mutant.NoDirSync, "log", "TestModel"},
	{mutant.NoDirSync, explorer, fewHistories},
	{mutant.NoDirSync, crashExplorer, fewPoints},
	{mutant.NoGate, "replication", "TestGateHoldsAProducerThatChangesLogs"},
	{mutant.NoGate, explorer, fewHistories},
	{mutant.DueNowBeforeStagingHW, "timer", "TestNothingIsDeliveredBeforeItsStagingIsDurable"},
	{mutant.DueNowBeforeStagingHW, explorer, twoLogs},
	{mutant.NoDedupe, "replication/producers", "TestWindowJudges"},
	{mutant.NoDedupe, explorer, fewHistories},
	{mutant.NoMessageIDs, "timer/dedup", "TestModel"},
	{mutant.NoMessageIDs, explorer, "TestFewAgendas"},
	{mutant.NoMessageIDs, "integration", "TestKillUnderMessageIDs"},
	{mutant.DuplicateBeforeDurable, "replication", "TestAckWaitsForTheFlush"},
	{mutant.DuplicateBeforeDurable, explorer, fewHistories},
	{mutant.NoSettlements, "timer", "TestADeliveryThatAgedOutIsNotRepeated"},
	{mutant.NoSettlements, explorer, fewHistories},
	{mutant.IndexAboveHW, "timer", "TestTheIndexFollowsTheHighWatermarksOnly"},
	{mutant.IndexAboveHW, explorer, twoLogs},
	{mutant.EpochNotRaised, "integration", "TestEpochRisesAtEveryStart"},
	{mutant.EpochNotRaised, explorer, fewHistories},
	{mutant.ReplayFromZero, "timer", "TestADeliveryThatAgedOutIsNotRepeated"},
	{mutant.ReplayFromZero, explorer, fewHistories},
	{mutant.DeliverEarly, "timer", "TestOneMillisecondBeforeNothingAtDueEverything"},
	{mutant.DeliverEarly, explorer, fewHistories},
	{mutant.HWAheadOfFlushed, "replication", "TestAckWaitsForTheFlush"},
	{mutant.HWAheadOfFlushed, explorer, fewHistories},
	{mutant.JournalRecycledEarly, "log/journal", "TestModel"},
	{mutant.JournalRecycledEarly, crashExplorer, fewPoints},
	{mutant.GenerationIgnored, "log/journal", "TestModel"},
	{mutant.GenerationIgnored, crashExplorer, fewPoints},
	{mutant.CompactionUnsynced, "log", "TestCompactionCrashedAtEveryOperation"},
	{mutant.CompactionUnsynced, "log", "TestCompactionModel"},
	{mutant.CompactionUnsynced, crashExplorer, fewPoints},
	{mutant.CleaningForgets, "timer", "TestCleaningCrashedAtEveryOperation"},
	{mutant.CleaningForgets, explorer, "TestFewAgendas"},
	{mutant.CleaningTrustsIndex, "timer", "TestCleaningCrashedAtEveryOperation"},
	{mutant.CleaningTrustsIndex, explorer, fewHistories},
	{mutant.CleaningTakesTxnStaged, "timer", "TestCleaningBesideACommit"},
	{mutant.CleaningTakesTxnStaged, "replication", "TestTxnStagedHistories"},
	{mutant.ReleaseForgotten, "replication", "TestACommitThatWasCutOff"},
	{mutant.NamesByPartition, "replication", "TestANameHoldsInItsTopic"},
	{mutant.NamesUntold, "replication", "TestANameIsHeardAfterAPowerCut"},
	{mutant.SegmentUnsynced, "log", "TestNodeModel"},
	{mutant.SegmentUnsynced, crashExplorer, fewPoints},
	{mutant.NoteAheadOfSegment, "log", "TestNodeModel"},
	{mutant.NoteAheadOfSegment, crashExplorer, fewPoints},

	{mutant.StartKeepsTail, groups, "TestAStartCutsToTheNewestMark"},
	{mutant.RotTakenForTail, groups, "TestRotIsNoTornTail"},
	{mutant.CommitVolatile, groups, "TestMembersOutliveAStart"},
	{mutant.MembersNotReplayed, groups, "TestMembersOutliveAStart"},
	{mutant.ProofIgnored, groups, "TestASnapshotProvesACommit"},
	{mutant.PairTorn, groups, "TestAMarkHasBothEndsOfOneMoment"},
	{mutant.RaftBeforeBytes, groups, "TestAFullFollowerAcknowledgesNothing"},
	{mutant.ReserveUnused, groups, "TestAFullDiskVotes"},
	{mutant.MarksOutliveBytes, groups, "TestWhoWasAwayHearsOfEveryCancel"},
	{mutant.CopyKeepsOldPart, groups, "TestWhoWasAwayHearsOfEveryCancel"},
	{mutant.DropUnproven, "replication", "TestADeliveryThatAgedOutIsNotRepeatedByAFollower"},
	{mutant.LeadBeforeCommit, groups, "TestANewLeaderWaitsForItsFirstCommit"},
	{mutant.LeadBeforeCommit, "replication", "TestABatchThatIsSentAgainToANewLeader"},
	{mutant.LeadBeforeFollowed, "replication", "TestANewLeaderFollowsBeforeItDelivers"},
	{mutant.DueNowForgotten, "replication", "TestANewLeaderKnowsWhatWasDueAtOnce"},
	{mutant.LoserKeepsTail, groups, "TestWhoLosesTheTermCutsToItsNewestMark"},
	{mutant.LoserKeepsWindow, "replication", "TestWhoLosesTheLeadForgetsWhatWasCut/sequence"},
	{mutant.LoserKeepsIDs, "replication", "TestWhoLosesTheLeadForgetsWhatWasCut/message_id"},
	{mutant.UnfitNotTicked, groups, "TestADamagedMemberVotes"},
	{mutant.OldDiskTrusted, groups, "TestADiskOfYesterday"},
	{mutant.WitnessesUnheard, groups, "TestAnOldDiskDoesNotVoteTwice"},
	{mutant.WitnessesUnheard, groups, "TestAnOldDiskDoesNotFollowAFormerLeader"},
	{mutant.CopyStale, groups, "TestMembersOutliveAStart"},
	{mutant.CopyDropsMarks, groups, "TestACopyKeepsWhatWasAcknowledged"},
	{mutant.CopyUnreported, groups, "TestACopyWhoseReceiverDies"},
	{mutant.VoterBeforeCopy, groups, "TestOneVoterBecomesThree"},
	{mutant.MarksBesideChange, groups, "TestNothingIsProposedDuringAChange"},
	{mutant.DismissedEarly, groups, "TestWhoIsPutOutStaysUntilMostKnow"},
	{mutant.StrangerDismissed, groups, "TestWhoIsNotInYetIsNotOut"},
	{mutant.VisibleBeforeStaging, "replication", "TestAFollowerTakesARecordBeforeItsDelivery"},
	{mutant.SnapshotUncommitted, "replication", "TestNoSnapshotOfWhatMayBeCut"},
	{mutant.MilestonesUnshared, "replication", "TestMessageIDsAgeOnEveryReplica"},
	{mutant.MarkerRepeatRefused, "replication", "TestAMarkerThatComesAgainToANewLeader"},
	{mutant.GoneOffsetsLoaded, "groups", "TestLoadingForgetsTopicsThatAreGone"},
	{mutant.ClockUnjudged, groups, "TestAClockThatIsOff"},
	{mutant.LeaseCommits, groups, "TestALeaderThatIsCutOffCommitsNothing"},
	{mutant.BacklogUnbounded, groups, "TestAGroupThatCannotMove"},
	{mutant.StalledLeaderStays, groups, "TestAGroupThatCannotMove"},
	{mutant.ReadUnconfirmed, groups, "TestALeaderThatIsCutOffIsNotConfirmed"},
	{mutant.OldWishObeyed, groups, "TestAnOldWishPutsNobodyOut"},
	{mutant.MessagesByMarks, groups, "TestMessagesAreFilledByTheirBytes"},
	{mutant.HeartbeatsBehindBytes, groups, "TestMessagesAreFilledByTheirBytes"},
	{mutant.ProposalAnyVersion, "replication/metadata", "TestAProposalCountsForItsVersionOnly"},
	{mutant.CoordinatorUnconfirmed, "groups", "TestACoordinatorThatWasReplaced"},
	{mutant.ImageVolatile, "replication/metadata", "TestTheImageNeverGoesBack"},
	{mutant.OvertakenWins, explorer, "TestBrokersTakeProducerIDsAtOnce"},
	{mutant.FirstAsOfNow, explorer, "TestASingleNodeGrowsWithAllItHas"},
	{mutant.UnknownIsDeleted, explorer, "TestAFollowerThatHasNotHeardOfATopic"},
	{mutant.EpochsGoBack, explorer, "TestEpochsOfAGroupThatBeginsAnew"},
	{mutant.RenewedAlone, explorer, "TestADamagedMemberKeepsItsCopyWhileItIsNeeded"},
	{mutant.ReplacedAlone, explorer, "TestASecondEmptyDiskWaits"},
	{mutant.LookIgnoresLocks, explorer, "TestTwoGroupsTakeOneNameAtOnce"},

	{mutant.ShareLockIgnored, dispatch, shareHistories},
	{mutant.ShareAnybodyAcks, dispatch, shareHistories},
	{mutant.ShareRenewalIgnored, dispatch, shareHistories},
	{mutant.ShareLimitIgnored, dispatch, shareHistories},
	{mutant.ShareUnsentCounts, dispatch, shareHistories},
	{mutant.ShareLocksUnbounded, dispatch, shareHistories},
	{mutant.ShareBackoffSkipped, dispatch, shareHistories},
	{mutant.ShareAbortedSent, dispatch, shareHistories},
	{mutant.ShareAckBeforeDurable, dispatch, shareHistories},
	{mutant.ShareSentBeforeDurable, dispatch, shareHistories},
	{mutant.ShareLostChangeForgotten, dispatch, shareHistories},
	{mutant.ShareTenureIgnored, dispatch, shareHistories},
	{mutant.ShareOldLeaderClaims, dispatch, shareHistories},
	{mutant.ShareCountForgotten, dispatch, shareHistories},
	{mutant.ShareBackoffForgotten, dispatch, shareHistories},
	{mutant.ShareLetterSkipped, dispatch, shareHistories},
	{mutant.ShareLetterBeforeDeath, dispatch, shareHistories},
	{mutant.ShareLetterByTenure, dispatch, shareHistories},
	{mutant.ShareGoneKeeps, dispatch, "TestWhatAMemberHadComesAtOnceWhenItIsGone"},
	{mutant.ShareSuspectInCompany, dispatch, "TestAKillerDiesAlone"},
	{mutant.ShareAllBlamed, dispatch, "TestAKillerDiesAlone"},
	{mutant.ShareLateClaimWins, dispatch, "TestALateClaimTakesNoLocks"},
	{mutant.ShareCreditUnshared, dispatch, "TestASlowMemberHasOnlyItsShare"},
	{mutant.ShareSerialIgnored, "groups/share", "TestWhoMayChangeAState"},
	{mutant.ShareDeltasUnread, "groups/share", "TestAReplayFindsTheState"},
}
