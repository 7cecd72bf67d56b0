// Package partition is one partition: its two logs, and when what is in them counts.
//
// A Partition owns the partition log, the hidden staging log with the schedule over it (package
// timer), one producer window for both, and their high watermarks. It starts no lasting goroutine
// of its own but the schedule's: its node calls Checkpoint, EnforceRetention, Compact and the like
// when it is time, and gives it all that it needs as a Node. It does not know who its node is.
//
// On one node a partition is a leader with one replica. That is the same path as in a cluster: the
// high watermark is the lowest flushed end of the in-sync replicas, here of one (advanceLocked).
//
// Begin with Append, Read and Open. ../DESIGN.md has the order of steps and what a crash after each
// leaves.
package partition
