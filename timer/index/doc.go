// Package index stores the pending (scheduled but undelivered) records of all partitions on disk,
// sorted by due time.
//
// Index is the interface that a schedule uses, and Open returns its Pebble implementation. The
// index is derived from the logs. It may lose its latest changes in a crash or be deleted, and the
// schedule then replays the logs from the offsets in Applied.
//
// Besides the entries, the index maps schedule IDs to keys (IDMapping), and the positions of
// rescheduled records to keys (Override). It also offers auxiliary keyspaces (Aux), in which
// package dedup stores message IDs, and package jobindex the offsets of jobs.
//
// A Summary of each partition answers operators' queries about due times from memory.
//
// timer/DESIGN.md covers full disks, corruption and compaction backlogs. timer/FORMAT.md describes
// the keys.
package index
