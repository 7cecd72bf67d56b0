// Package partition is one partition: its two logs, and when what is in them counts.
//
// A Partition owns the partition log, the hidden staging log with the schedule over it (package
// timer), one producer window for both, and their high watermarks. It starts no lasting goroutine
// of its own but the schedule's: its node calls Checkpoint, EnforceRetention, Compact and the like
// when it is time, and gives it all that it needs as a Node. It does not know who its node is.
//
// On a single node it leads from Open to Close, and its high watermarks are where its logs are
// flushed. Under a group they are what the group has committed, and it leads (leadership.go) or
// follows (follower.go) as it is told. Either way advanceLocked moves those of a leader.
//
// Begin with Append, Read and Open. ../DESIGN.md has the order of steps and what a crash after each
// leaves.
package partition
