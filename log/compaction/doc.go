// Package compaction decides which records log compaction retains, batch by batch. It does no I/O:
// package log supplies the batches and writes the results.
//
// A pass has two phases, as in Kafka's Cleaner. A [Mapper] reads the batches that are not yet
// compacted, and stores the last offset of each key in a fixed-size [OffsetMap]. A [Filter] then
// reads all batches from the start of the log, and returns the retained part of each. If the map
// fills up, the pass ends at the record that did not fit, and the next pass resumes there.
//
// A [RecordFilter] has no rules of its own. It serves logs whose owner selects the records to
// retain.
//
// The rules follow Kafka 3.9's core/src/main/scala/kafka/log/LogCleaner.scala (Cleaner and
// CleanedTransactionMetadata) and MemoryRecords.filterTo. Two rules are stricter:
//
//   - The last compacted batch keeps a record, because some clients cannot read past empty batches
//     at the end of a log.
//   - A tombstone gets its delete horizon only in a pass whose map covers its entire batch. That
//     pass removes all older records of its key.
package compaction
