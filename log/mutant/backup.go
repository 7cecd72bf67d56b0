package mutant

// These bugs affect the cut that a backup reads.
const (
	// CutHoldsNothing lets a node commit new batches while the other brokers note their log ends.
	CutHoldsNothing Name = "cut-holds-nothing"
	// CutOutlivesHold accepts the log ends of a broker whose hold has timed out.
	CutOutlivesHold Name = "cut-outlives-hold"
	// CutUnconfirmed accepts the log ends of a leader that may have been deposed.
	CutUnconfirmed Name = "cut-unconfirmed"
	// CutByOldMetadata leaves out the partitions that were created just before the cut.
	CutByOldMetadata Name = "cut-by-old-metadata"
	// CutDropsDeletedTopic leaves out a topic that was deleted just after the cut.
	CutDropsDeletedTopic Name = "cut-drops-deleted-topic"
	// CutReadsLiveLog reads the current segments instead of those of the cut.
	CutReadsLiveLog Name = "cut-reads-live-log"
	// CutTrustsOffsets continues an earlier backup without comparing its last batch.
	CutTrustsOffsets Name = "cut-trusts-offsets"
)

var ofCuts = []Name{
	CutHoldsNothing, CutOutlivesHold, CutUnconfirmed, CutByOldMetadata, CutReadsLiveLog,
	CutTrustsOffsets, CutDropsDeletedTopic,
}
