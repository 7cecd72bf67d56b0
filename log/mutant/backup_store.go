package mutant

// These bugs each leave out a rule of replication/backup/DESIGN.md.
const (
	// BackupIgnoresCompaction continues an earlier backup although compaction has passed its end.
	BackupIgnoresCompaction Name = "backup-ignores-compaction"
	// BackupIgnoresDivergence continues an earlier backup without letting the server confirm it.
	BackupIgnoresDivergence Name = "backup-ignores-divergence"
	// BackupIgnoresLastBatch takes a log with an unchanged end offset for unchanged.
	BackupIgnoresLastBatch Name = "backup-ignores-last-batch"
	// BackupForgetsGaps forgets that reused chunks come from a replica that had compacted further.
	BackupForgetsGaps Name = "backup-forgets-gaps"
	// BackupReusesMissing reuses a chunk that is missing or truncated.
	BackupReusesMissing Name = "backup-reuses-missing"
	// BackupCommitsUnchecked writes a manifest without checking its lock and its chunks.
	BackupCommitsUnchecked Name = "backup-commits-unchecked"
	// PruneIgnoresLocks prunes while a backup is being created.
	PruneIgnoresLocks Name = "prune-ignores-locks"
	// PruneOutlivesLock goes on deleting after its lock was removed.
	PruneOutlivesLock Name = "prune-outlives-lock"
	// PruneChunksFirst deletes chunks before the manifests that name them.
	PruneChunksFirst Name = "prune-chunks-first"
	// PruneIgnoresDamage deletes chunks that a damaged manifest may need.
	PruneIgnoresDamage Name = "prune-ignores-damage"
)

var ofBackupStores = []Name{
	BackupIgnoresCompaction, BackupIgnoresDivergence, BackupIgnoresLastBatch, BackupForgetsGaps,
	BackupReusesMissing, BackupCommitsUnchecked, PruneIgnoresLocks, PruneOutlivesLock,
	PruneChunksFirst, PruneIgnoresDamage,
}
