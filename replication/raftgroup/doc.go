// Package raftgroup replicates a set of partitions with Raft (go.etcd.io/raft) and elects their
// leader. A Group is one member of one Raft group.
//
// # Marks
//
// Raft entries do not contain records. The leader appends batches to its partitions as a single
// node does, and then proposes a mark: a small Raft entry that says "the logs of these partitions
// now end at these offsets". The batches are sent in the same message as the mark, but are stored
// only in the partitions' logs, so the Raft log holds no second copy. A mark commits when a quorum
// has synced both the mark and its batches. Applying it advances the high watermarks.
//
// Each partition has two logs: the partition log, which consumers read, and the staging log, which
// holds scheduled records until they are due. A mark carries the end offsets of both. It also
// carries the partition's bounds, an opaque string with decisions of the leader such as the log
// start offset. This package does not interpret records. It accesses a partition through Replica
// and the broker through Host.
//
// # Write path
//
//	leader                                     follower
//
//	partition appends, NotifyAppended
//	  |
//	propose: one mark for all partitions
//	  |
//	sendAsLeader ---- mark and batches ---->   handleAppend: append the batches,
//	  |                                          |           then step Raft
//	sync Raft log and partition logs           sync Raft log and partition logs
//	  |                                          |
//	quorum reached <----- MsgAppResp ------------+
//	  |
//	apply, Replica.Commit -- commit index -->  apply, Replica.Commit
//
// The leader eventually compacts old marks out of its Raft log. A follower that lacks one of those
// can no longer get it, and catches up by a snapshot transfer instead. It requests a RaftSnapshot,
// which lists the end offsets at a committed index, and then pulls the missing batches in chunks.
//
// Every member has a Condition that describes its disk and clock and is sent with each message. The
// condition decides whether the member may lead, store batches or vote. A corrupt voter stores no
// batches, but the leader may still count its acknowledgements to commit the change that replaces
// it. Such a voter is called a tiebreaker.
//
// # Concurrency
//
// A Group has no goroutine, socket or timer, so tests can run it deterministically. Any goroutine
// may call Receive, Tick, NotifyAppended and the other methods in mailbox.go. They only store their
// input under the mailbox's lock. One goroutine, the Raft goroutine, calls Advance whenever Woken
// fires, and owns all other state. At most one write to the Raft log (a readyWrite) is in flight,
// and no input is processed until that write is durable.
//
// # Invariants
//
//   - A follower appends a mark's batches before Raft sees the mark, because Raft cannot retract an
//     entry after a failed write.
//   - Marks are truncated durably before their batches are truncated.
//   - Partitions become leaders at most once per term, and only after an entry of that term has
//     been applied. The term is their Kafka leader epoch.
//   - A member ID belongs to one disk incarnation. A member whose disk has been wiped or rolled
//     back stops participating until it is replaced or a forced recovery resets it.
//
// # Files
//
//   - API and main loop: interfaces.go, options.go, mailbox.go, group.go, ready.go, open.go.
//   - Assertions: invariants.go.
//   - Replication: lead.go, combine.go, follow.go, catch_up.go, replicas.go, read_index.go,
//     standing.go.
//   - Storage: mark.go, marks.go, raft_log*.go, record.go, compact.go, inspect.go.
//   - Snapshots: snapshot.go, snapshot_fetch.go, snapshot_source.go.
//   - Membership and elections: members.go, configuration.go, election.go, peers.go.
//   - Messages: message.go, wire.go, validate.go.
//   - Disk faults: health.go, startup_barrier.go, restored.go, torn_*.go, corrupt_log.go,
//     tiebreaker.go.
//   - Splits and merges: regroup.go.
//   - Forced recovery: summary.go, force.go.
//
// DESIGN.md explains the write order, the crash cases and the safety rules. FORMAT.md specifies the
// encodings.
package raftgroup
