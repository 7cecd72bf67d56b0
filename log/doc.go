// Package log stores the record batches of one partition in segment files, and makes many such logs
// durable with one group commit.
//
// A [Log] is a directory of segments. Each segment holds Kafka v2 record batches back to back, as
// the producer sent them. The log sets only the base offset and the leader epoch of a batch, and
// the batch CRC covers neither field. The last segment is active and receives the appends; the
// others are sealed.
//
// # Terms
//
//   - The owner is the component that opens a log, such as a partition or a Raft group. It orders
//     the appends and decides when to checkpoint, delete, truncate and compact.
//   - The commit journal (package log/journal) is a write-ahead log that all logs of a node share.
//     A journal record holds entries of many logs, so one fdatasync makes all of them durable.
//   - A commit makes appended batches durable. It is unrelated to a Raft or offset commit.
//   - A chunk is a memory buffer for a byte range of a segment. It is dirty until it has been
//     written to the segment file. A write-back also syncs that file, and a spill does not.
//   - The recovery state is the start offset, the recovery point and the flushed end of a log. It
//     is stored in the small recovery-point file. A checkpoint advances the recovery point.
//   - A shortage is a lack of disk space, file descriptors or kernel memory. It is transient.
//
// # Offsets
//
//	Start          RecoveryPoint               FlushedEnd                  End
//	  |------------------|--------------------------|-----------------------|
//	   durable; Open      durable; Open checks each  readable, but a crash
//	   does not read it   batch, fails if corrupt    may lose it
//
// The offsets only increase, except in [Log.Truncate] and [Log.Reset]. The start offset can be
// above the recovery point if both are in the same segment. The log does not know the high
// watermark: each reader passes its own upper bound.
//
// # The write path
//
//	Append --> dirty chunks ------ write-back ------> segment files
//	                |                                       ^
//	                | group commit                          | replay after a crash
//	                +------------> commit journal ----------+
//	                                     |
//	                                     +--> onFlushed: the owner acknowledges
//
// The owner reserves memory with [Buffers.Reserve] and calls [Log.Append], which copies the batches
// into chunks. The owner then calls [CommitParticipant.Dirty]. The [Committer] collects the new
// bytes of all dirty logs, writes them to the journal, and reports each log's new flushed end. It
// writes the chunks back later, when dirty memory or the journal nears its limit. A log with many
// new bytes is committed directly instead: its bytes go to the segment at once, and the journal
// stores only a reference to them. While the disk is saturated, the bytes of many logs go to a
// shared file and stay there; see package log/shared.
//
// A log without [Buffers] writes each append through the page cache, and a commit syncs its segment
// files. Periodic mode works this way.
//
// # Goroutines and locks
//
// A Log has no goroutines. A Committer runs one that commits and, if it has a journal, one for
// write-back, one that prepares huge pages, two that read ahead for consumers, and one that frees
// their memory. With [Sharing], it also runs the writers and the collector of shared files. The
// main locks of a Log, in acquisition order, are:
//
//   - compacting, held for a whole Compact or Rewrite;
//   - swapping, held while segments are replaced or removed;
//   - committing, held during a journaled commit of the log;
//   - flushing, held during a write-back or a write of the recovery-point file;
//   - mu, held briefly for the end of the log.
//
// The caller of a Log method named ...Locked must hold the locks that the method's comment names,
// or mu if it names none. Readers normally take none of these locks. They load the immutable
// segment set, pin a segment by its reference count, and retry if a truncation or a compaction
// interfered.
//
// # Invariants
//
//   - A record that was reported as flushed survives any crash, or the log reports a [CorruptError]
//     that names the file. Recovery does not drop it silently.
//   - Recovery never invents, reorders or duplicates records.
//   - A failed write or fdatasync is fatal. Linux reports a failed page only once, so the success
//     of a later fdatasync proves nothing. The log returns [ErrFailed] until the process restarts.
//     The exception is a shortage during a write, which is undone and returns [ErrNoSpace].
//   - Index files are derived data. The log rebuilds a missing or corrupt index.
//
// # Files
//
//	log.go, segments.go, descriptors.go        the Log, its segment set and its open files
//	recovery_point.go, epochs.go               the recovery-point and leader-epochs files
//	segment.go, cursor.go, table.go, index.go  one segment and its two indexes
//	chunk.go, buffers.go, buffered.go          segment bytes in memory
//	memory.go, arena.go                        the memory of chunks
//	recent.go, readahead.go                    bytes that are kept or read ahead for consumers
//	append.go, follower.go                     leader and follower appends; Reset
//	flush.go, journaled.go, shortage.go        write-back and checkpoints of one log
//	spill.go                                   freeing dirty memory without a sync
//	commit*.go, writeback.go, mode.go          group commit and background write-back
//	sharing*.go, segment_extents.go            writing, reading and freeing shared files
//	unshare.go                                 copying shared bytes into their segments
//	idle_confirm.go, pace.go                   confirmation and pacing of commits
//	read.go, extent.go, scan.go, times.go      reads by offset and by timestamp
//	frozen.go                                  a view that later changes do not affect, for backups
//	retention.go, truncate.go                  removal from the start and from the end
//	compact*.go, rewrite.go                    compaction by key or by the owner's filter
//	recover*.go, create.go, dir.go             Open, recovery and the data directory lock
//	stored.go, patch.go                        scrubbing, and repair from another replica
//	inspect*.go                                read-only verification and dumps
//	options.go, errors.go, stats.go, sizes.go  options, errors and statistics
//
// DESIGN.md gives the order of writes, the crash cases and the reasons. FORMAT.md describes the
// bytes on disk.
package log
