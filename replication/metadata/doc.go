// Package metadata holds the cluster metadata: the cluster ID, the topics with their partitions and
// configs, the group configs, the quotas and the allocated producer IDs. In a cluster it also holds
// the brokers and the members of each Raft group (brokers.go).
//
// The metadata is a deterministic state machine. Store appends a Command to its log, makes it
// durable, and passes it to Apply, which returns a new immutable Image. Readers load the current
// Image without a lock, and may keep it as long as they like. In a cluster a Raft group replicates
// the log, and only committed commands are applied.
//
// Apply depends only on the image and the command. The proposer chooses every random or
// time-dependent value, such as a topic ID, and puts it into the command.
//
// After a crash, a command is either in the log and is applied at the next start, or it is absent
// and was never acknowledged. After every SnapshotEvery commands, Store atomically writes a
// snapshot file and then drops the log before it. A crash between these two steps leaves commands
// that the snapshot already covers, and the replay skips them by offset.
package metadata
