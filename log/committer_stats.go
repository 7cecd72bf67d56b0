package log

import "sync/atomic"

// committerCounters holds the values behind CommitterStats.
type committerCounters struct {
	commits, flushes, fsyncs, flushedBytes atomic.Int64
	records, inlineBytes, directBytes      atomic.Int64
	sharedBytes, unsharedBytes             atomic.Int64
	writeBacks, writtenBackBytes           atomic.Int64
	bound, boundUntil                      atomic.Int64 // the pacer's rate limit and its expiry
	latency                                Latency
	bytes, logs                            Sizes // observed once per commit
}

// CommitterStats holds a committer's statistics since NewCommitter.
type CommitterStats struct {
	Commits      int64 // Commits counts group commits.
	Flushes      int64 // Flushes counts flushes of single logs.
	Fsyncs       int64 // Fsyncs counts journal and segment syncs by commits.
	FlushedBytes int64 // FlushedBytes counts bytes that commits made durable.
	Records      int64 // Records counts writes to the commit journal.
	InlineBytes  int64 // InlineBytes counts bytes copied into the journal.
	DirectBytes  int64 // DirectBytes counts bytes committed directly to segments.
	SharedBytes  int64 // SharedBytes counts bytes written to shared files.
	// UnsharedBytes counts bytes copied from shared files to segments.
	UnsharedBytes int64
	// SharedFileBytes is the size of the shared files, of which the logs need SharedLiveBytes.
	SharedFileBytes, SharedLiveBytes int64
	// WriteBacks counts write-backs of single logs that freed memory or journal space.
	WriteBacks       int64
	WrittenBackBytes int64           // WrittenBackBytes is the dirty memory they freed.
	CommitBound      int64           // CommitBound limits commits per second; 0 if unpaced.
	FsyncLatency     LatencySnapshot // FsyncLatency is the sync time per flush or record.
	CommitBytes      SizesSnapshot   // CommitBytes is the bytes made durable per commit.
	CommitLogs       SizesSnapshot   // CommitLogs is the queue length per commit.
}

// Stats returns the committer's statistics.
func (c *Committer) Stats() CommitterStats {
	var fileBytes, liveBytes int64
	if c.o.Sharing != nil {
		fileBytes, liveBytes = c.o.Sharing.store.Sizes()
	}
	return CommitterStats{
		SharedBytes: c.stats.sharedBytes.Load(), UnsharedBytes: c.stats.unsharedBytes.Load(),
		SharedFileBytes: fileBytes, SharedLiveBytes: liveBytes,
		Commits: c.stats.commits.Load(), Flushes: c.stats.flushes.Load(),
		Fsyncs: c.stats.fsyncs.Load(), FlushedBytes: c.stats.flushedBytes.Load(),
		Records: c.stats.records.Load(), InlineBytes: c.stats.inlineBytes.Load(),
		DirectBytes: c.stats.directBytes.Load(), WriteBacks: c.stats.writeBacks.Load(),
		WrittenBackBytes: c.stats.writtenBackBytes.Load(), FsyncLatency: c.stats.latency.Snapshot(),
		CommitBytes: c.stats.bytes.Snapshot(), CommitLogs: c.stats.logs.Snapshot(),
		CommitBound: c.commitBound(),
	}
}
