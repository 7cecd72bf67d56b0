// Package journal implements the commit journal, a write-ahead log shared by all logs of a data
// directory. One write and one fdatasync make a group commit of any number of logs durable. Package
// log writes the data back to the segments later.
//
// A [Journal] is a few files that are filled in turn and recycled. A new file is first filled with
// zeros. Overwriting blocks that are already allocated and written saves 0.1 ms per fdatasync,
// because the file system has no metadata to commit. All writes use direct I/O, in multiples of
// 4 KiB. A new journal has two small files, and gets more and larger ones under load (growth.go).
//
// # Terms
//
//   - A commit record is the result of one [Journal.Commit]: entries of several logs under one
//     checksum.
//   - An entry either holds a log's bytes ([Inline]) or identifies batches that were written
//     directly to the segment ([Ref]) or to a shared file ([Shared]).
//   - The sequence numbers the commit records without gaps, across files and restarts.
//   - A record is released once its entries are durable in their segments. It is then no longer
//     needed.
//   - A generation is one use of a file. Each generation has a new salt, a random number that is
//     part of every record checksum.
//
// At startup the owner calls [Open], then [Journal.Replay] for each log, then [Journal.Recovered].
// From then on, each file cycles through four states.
//
//	new --> ready --Commit--> current --> full --Release--> free
//	          ^                                              |
//	          +---------------- new header ------------------+
//
// # Guarantees
//
//   - A record whose Commit succeeded is replayed after any crash, until it is released.
//   - The only other record that may be replayed is the one that was being written.
//   - A record of an earlier generation is never mistaken for a current one. The checksum covers
//     the generation, sequence, position and salt, and clients cannot know the salt.
//   - Corruption is distinguished from a torn tail by later writes. An intact later record, or the
//     header of a later generation, proves that a bad record was once durable. Open then returns a
//     [CorruptError] with the file and position, and truncates nothing.
//   - Each record stores how many preceding records are unreleased. Recovery therefore detects
//     missing records at the start of the journal, and ignores corruption in released records.
//   - Corruption of the last record looks like a torn write if the process dies before the next
//     commit, [Journal.Confirm] or clean shutdown.
//   - A failed write or fdatasync is fatal, but a shortage of disk space or file descriptors is
//     not. The journal continues with its existing files, and retries creating a file when a commit
//     needs one. A record that cannot be written is rejected with [ErrNoSpace].
//
// # Crash recovery
//
//   - A crash while a file is created leaves it without a valid header. Open removes it.
//   - A crash while a file is extended leaves it longer than its header says. Recovered removes it.
//   - A crash while a header is written leaves at least one of its two copies intact, with the old
//     or the new generation. A generation is used only after both copies are durable.
//   - A crash while a record is written leaves a torn tail, which is not replayed.
//   - Release writes nothing. The next record or header stores the released sequence.
//   - Recovered writes the clean-shutdown file before it removes files of another size, and deletes
//     it once a newer header is durable. Sequences therefore never restart.
//   - Close writes the clean-shutdown file if all records are released, so that Open can skip the
//     scan.
//
// FORMAT.md in package log describes the encoding.
package journal
