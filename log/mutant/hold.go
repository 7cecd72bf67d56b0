package mutant

// Faults in the hold after a restore, and in its end.
const (
	// HoldDelivers delivers scheduled records before a restore is finished.
	HoldDelivers Name = "hold-delivers"
	// HoldDeletes applies retention before a restore is finished.
	HoldDeletes Name = "hold-deletes"
	// HoldAges lets message IDs and committed offsets expire before a restore is finished.
	HoldAges Name = "hold-ages"
	// SkipTakesNewRecords also skips the records that clients have produced since the restore.
	SkipTakesNewRecords Name = "skip-takes-new-records"
	// SkipTakesNewTopics also skips the records of partitions that were created since the restore.
	SkipTakesNewTopics Name = "skip-takes-new-topics"
	// SkipIgnoresPreview also skips the records that fell due after the operator's preview.
	SkipIgnoresPreview Name = "skip-ignores-preview"
	// SkipIgnoresOffline finishes a restore although an offline partition has skipped nothing.
	SkipIgnoresOffline Name = "skip-ignores-offline"
	// FinishBeforeSkip ends the hold although the skip has failed.
	FinishBeforeSkip Name = "finish-before-skip"
)

var ofHold = []Name{
	HoldDelivers, HoldDeletes, HoldAges, SkipTakesNewRecords, SkipTakesNewTopics, SkipIgnoresPreview,
	SkipIgnoresOffline, FinishBeforeSkip,
}
