// Package groups is the group coordinator. It manages the members, generations, assignments and
// committed offsets of Kafka groups.
//
// This package implements the classic protocol, in which the group leader assigns the partitions.
// Package consumer implements the consumer protocol (KIP-848), and package share implements share
// groups (KIP-932). The group struct in group.go holds a group of any type together with its
// offsets.
//
// Package dispatch delivers the records of share groups at the partition leader. Two packages bind
// all this to a node's partitions and peers: coordinators for groups and transactions, and queues
// for the dispatcher. Package queues/jobs serves operators, and queues/pull serves HTTP workers.
//
// # Structure
//
// Package coordinator provides the runtime. It keeps each group in the shard for its partition of
// the offsets topic, serializes the requests of a shard, appends records and sends responses. A
// group has no mutex, clock or goroutine. Each request runs as a transition: a function that
// changes the group and collects the responses and records in an effects value, called fx. The
// protocol can therefore be tested with tables.
//
// A request is parked when its response has to wait, as a JoinGroup does until the rebalance
// completes.
//
// # Durability
//
// A classic group stores two kinds of records, in Kafka's formats: one for each committed offset,
// and one with the generation, members and assignments. An offset commit or a new assignment is
// acknowledged and becomes visible only when its record is durable. The changes are applied in log
// order, so a replay rebuilds the same state. As in Kafka, a rebalance in progress is not stored.
// After a restart a group is Stable or Empty, and its members resume with their next heartbeat.
// A LeaveGroup that empties the group waits for the write of the empty generation; see
// Coordinator.Leave.
//
// # Transactions
//
// Offsets committed in a transaction are written at once, as a transactional batch of the producer,
// and take effect with the commit marker. If a partition has two offset records, the later record
// wins, whichever transaction ends first. A replay thus gives the same result even after
// compaction.
//
// # Memory
//
// Each group tracks its memory usage (bytes.go), and package memory limits the total. A request
// reserves memory before it stores anything. At the limit it fails with an error that clients
// report to the application: GROUP_MAX_SIZE_REACHED for a join, INVALID_COMMIT_OFFSET_SIZE for an
// offset commit, and TRANSACTION_ABORTABLE for a commit in a transaction. Existing members can
// always commit, rejoin and leave, as long as they need about as much memory as before.
//
// # Timeouts
//
// A new member has one minute, or its session timeout if that is shorter, for each of its first two
// steps. The first is to rejoin with the member ID that it was given. The second is to fetch its
// assignment or send a heartbeat. Most clients need milliseconds, and a minute also suffices for a
// client that polls rarely. A member that is dropped can join again. After these steps the
// requested session timeout applies. Kafka applies it from the start, and may thus wait half an
// hour for a client that has exited.
//
// Each group computes its earliest deadline, such as a session timeout or the end of a rebalance,
// and its shard keeps at most one timer for it. A heartbeat only postpones a deadline and does not
// reset the timer.
package groups
