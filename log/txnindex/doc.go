// Package txnindex indexes the aborted transactions of a partition log, so that read_committed
// consumers can skip their records. It corresponds to Kafka's TransactionIndex, but has one file
// per log.
//
// An Index has one fixed-size entry per aborted transaction, ordered by marker offset. New entries
// stay in memory until Save. Saved entries are found by binary search in the file, so memory use
// does not grow with their number. ../FORMAT.md describes the encoding.
//
// The index can be rebuilt from the log. Its owner stores End in its own snapshot and passes it to
// Open, which truncates later entries. If the file is too short or corrupt, the owner calls Rebuild
// and rescans the log.
//
// Entries are removed once their records have left the log. A reader that reads records first and
// looks up their transactions afterwards must check that Removals has not changed in between.
package txnindex
