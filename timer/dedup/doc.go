// Package dedup detects duplicate records by message ID. It tracks the IDs of one partition with
// their append times. An ID is live from its append until the topic's TTL has passed, and another
// record with a live ID is a duplicate.
//
// A Tracker keeps the newest IDs in memory and the others in a Store on disk. The partition log and
// the staging log are the source of truth. The Store only holds IDs that are durable in the logs,
// together with the offsets that it covers. Recovery replays the logs from those offsets, or
// completely if the Store was lost.
//
// Before records are deleted from the logs, their live IDs are copied to message-ID batches in the
// staging log (Builder, Each).
//
// The package uses no clocks, files or goroutines of its own. DESIGN.md has the rules and the crash
// cases.
package dedup
