// Package groups is the coordinator of consumer groups: who is in a group, which
// generation it is in, which bytes its leader assigned to whom, and which offsets it
// committed.
//
// Most of what follows is about classic groups, whose members assign the partitions
// themselves. Those of KIP-848, which are assigned theirs, are kept by package consumer;
// consumers.go makes one of them a part of its group here. shares.go does the same for share groups
// (KIP-932), which package share keeps.
//
// # Shape
//
// Package coordinator is the frame: it keeps each group in the shard of its partition of the
// offsets topic, runs requests one after the other in each shard, stores records and gives answers.
// The group itself (classic) is a plain value without locks, clocks or goroutines: a transition
// takes the request and the time, changes the group, and leaves what must happen outside (answers,
// records to store) in an effects value. That is why the whole protocol can be tested as a table.
//
// # Durability
//
// Two things are stored, in Kafka's own record formats: an offset per group,
// topic and partition, and one record per group with its generation, members and
// assignments. A commit, and the assignment of a new generation, are answered only
// after the log says that the record is durable, and become visible only then, in
// the order of the log, so that a replay yields what was there before. What is not
// stored, as in Kafka, is a rebalance in progress: after a restart a group is Stable
// or Empty, and its members find their way back with their next heartbeat.
//
// # Transactions
//
// A producer may commit offsets in its transaction. They are written at once, as its own
// transactional batch, and kept aside until the transaction's marker comes. Of two offsets for one
// partition the later record counts, whichever transaction ends first, so that a replay, also of a
// compacted log, comes to the same result.
//
// # Memory
//
// Each group knows what it takes (bytes.go), and package memory bounds all of them together. What a
// request adds is claimed before it is stored. A refusal is an error that clients tell their users
// of: GROUP_MAX_SIZE_REACHED for who joins, INVALID_COMMIT_OFFSET_SIZE for an offset, or in a
// transaction TRANSACTION_ABORTABLE. Who is there already can always commit, join again and leave
// with about as much as before.
//
// # Time
//
// A client that joins has a minute for each of its first steps, or its session timeout if that is
// shorter: to come back with the member id that it was given, and then to fetch its assignment or
// send a heartbeat. Most clients take milliseconds, and one that only looks for answers now and
// then still gets in; who is dropped joins anew. From then on the session timeout counts that it
// has asked for. Kafka gives it that from the start, which may be half an hour for somebody who has
// gone.
//
// Every group computes the one moment at which it needs attention next (session
// timeouts, the end of a rebalance, members that never joined) and its shard keeps
// at most one timer for it. A heartbeat only moves a deadline; it arms nothing.
package groups
