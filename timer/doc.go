// Package timer keeps the schedule of one partition: records wait in its staging log until they are
// due, and are then appended to its partition log, exactly once and never early.
//
// A Schedule works in steps, one at a time (Step). A step follows the high watermarks of both
// logs into the index (follow.go, apply.go), loads what is due soon into the window (step.go), and
// hands what is due to its Sink as batches (deliver.go). Open brings the index to the ends of the
// logs, or makes it anew (recover.go). Settle lets retention take deliveries, and Clean frees the
// staging log. On a replica that does not lead, a step does what Open does (replica.go).
//
// What a schedule uses has packages of its own, none of which knows it:
//
//   - entry: how a pending record is named, ordered and found.
//   - staging: the batches of the staging log, and deliveries, as bytes.
//   - index: the order of all pending records, on disk.
//   - window: what is due soon, due or in flight, in memory.
//
// DESIGN.md has the promise, the words, the owners of all state, the clock rules, and what a crash
// after each write leaves. FORMAT.md has the bytes.
package timer
