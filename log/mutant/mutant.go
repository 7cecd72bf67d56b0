package mutant

import "slices"

// Name is one deliberate fault.
type Name string

// These bugs affect a single node. Each comment describes the wrong behavior.
const (
	// NoFsync reports log data as flushed without having called fdatasync.
	NoFsync Name = "no-fsync"
	// AckBeforeFsync acknowledges a produce request before its batch is synced.
	AckBeforeFsync Name = "ack-before-fsync"
	// NoDirSync leaves out the directory sync after a file was made, renamed or removed.
	NoDirSync Name = "no-dir-sync"
	// NoGate lets a producer's plain records overtake its staged records that are already due.
	NoGate Name = "no-gate"
	// DueNowBeforeStagingHW delivers due records before their staging is durable.
	DueNowBeforeStagingHW Name = "due-now-before-staging-hw"
	// NoDedupe appends a producer's retry a second time.
	NoDedupe Name = "no-dedupe"
	// NoMessageIDs treats a record with a duplicate message ID as new.
	NoMessageIDs Name = "no-message-ids"
	// DuplicateBeforeDurable acks a retry while the first attempt is not durable yet.
	DuplicateBeforeDurable Name = "duplicate-before-durable"
	// NoSettlements deletes deliveries without recording them in the staging log.
	NoSettlements Name = "no-settlements"
	// IndexAboveHW writes schedules into the index that are not durable in the staging log yet.
	IndexAboveHW Name = "index-above-hw"
	// EpochNotRaised keeps the old leader epoch across a restart.
	EpochNotRaised Name = "epoch-not-raised"
	// ReplayFromZero ignores the settled position and replays every schedule.
	ReplayFromZero Name = "replay-from-zero"
	// DeliverEarly delivers records before their due time.
	DeliverEarly Name = "deliver-early"
	// HWAheadOfFlushed shows consumers records that a power cut could take back.
	HWAheadOfFlushed Name = "hw-ahead-of-flushed"
	// JournalRecycledEarly reuses a file of the commit journal that is still needed.
	JournalRecycledEarly Name = "journal-recycled-early"
	// JournalGrownUnsynced writes the header of a journal file before its new size is durable.
	JournalGrownUnsynced Name = "journal-grown-unsynced"
	// GenerationIgnored accepts a stale record from an earlier use of a journal file.
	GenerationIgnored Name = "generation-ignored"
	// SegmentUnsynced releases journal files without syncing the segments.
	SegmentUnsynced Name = "segment-unsynced"
	// RecoveryPointAhead records that the journal is no longer needed before the segment is durable.
	RecoveryPointAhead Name = "recovery-point-ahead"
	// CompactionUnsynced puts a compacted segment in the place of its originals without having
	// synced it.
	CompactionUnsynced Name = "compaction-unsynced"
	// CleaningForgets removes the commands of moved and recurring records without writing their record
	// states.
	CleaningForgets Name = "cleaning-forgets"
	// CleaningTrustsIndex cleans the staging log based on index entries that are not durable.
	CleaningTrustsIndex Name = "cleaning-trusts-index"
	// RecoveringTrustsIndex looks up schedule IDs in an index that has not caught up after a crash.
	RecoveringTrustsIndex Name = "recovering-trusts-index"
	// PauseUnflushed adds partitions to a paused topic while its pause is not durable in the index.
	PauseUnflushed Name = "pause-unflushed"
	// CleaningTakesTxnStaged removes the scheduled records of open transactions from the staging log.
	CleaningTakesTxnStaged Name = "cleaning-takes-held"
	// ReleaseForgotten forgets after a crash which batches a transaction's commit had already
	// released.
	ReleaseForgotten Name = "release-forgotten"
	// IDsByPartition makes record IDs apply to one partition instead of the topic.
	IDsByPartition Name = "ids-by-partition"
	// PropagationForgotten does not resume the propagation of cancellations and replacements after a
	// crash.
	PropagationForgotten Name = "propagation-forgotten"
)

// All returns every fault, for the test runner that tries each in turn.
func All() []Name {
	return slices.Concat([]Name{
		NoFsync, AckBeforeFsync, NoDirSync, NoGate, DueNowBeforeStagingHW, NoDedupe, NoMessageIDs,
		DuplicateBeforeDurable, NoSettlements, IndexAboveHW, EpochNotRaised, ReplayFromZero,
		DeliverEarly, HWAheadOfFlushed, JournalRecycledEarly, GenerationIgnored, SegmentUnsynced,
		JournalGrownUnsynced, RecoveryPointAhead, CompactionUnsynced, CleaningForgets,
		CleaningTrustsIndex, RecoveringTrustsIndex, PauseUnflushed,
		CleaningTakesTxnStaged, ReleaseForgotten, IDsByPartition, PropagationForgotten,
	}, ofSchedules, ofJobs, ofGroups, ofMembers, ofRecovery, ofScale, ofReplicaFaults, ofIDs, ofHealth,
		ofRegroups, ofRepairs, ofShares, ofQueues, ofRestoredDisks, ofAddresses, ofSecurity,
		ofThrottle, ofCuts, ofBackupStores, ofHold, ofReadAhead)
}
