// Package txn is the transaction coordinator. For each transactional ID it tracks the current
// producer and the partitions of the open transaction, and it writes the commit or abort markers to
// those partitions.
//
// # Structure
//
// Package coordinator provides the runtime. It keeps each transactional ID in the shard for its
// partition of the transaction state topic, appends records and sends responses. The state of an ID
// is a metadata value. Its transitions are pure functions that return the next value or an error,
// so they can be tested with tables. The transaction type stores the next value and installs it
// once it is durable.
//
// # Durability
//
// Each transition is one record in Kafka's format, and a response waits until its record is
// durable. While a record or markers are in flight, other requests for the same ID wait for a
// bounded time. Kafka rejects them at once with CONCURRENT_TRANSACTIONS, which costs its clients a
// backoff before every transaction.
//
// Only the CompleteCommit or CompleteAbort record is not awaited. If a crash loses it, the markers
// are written again, which has no effect on a partition where the transaction has ended.
//
// A rejection writes no record, so in a cluster it waits until a quorum has confirmed the leader. A
// deposed coordinator would otherwise fail a producer for good, because it has not seen the
// transaction that its successor has opened.
//
// # Memory
//
// Transactional IDs share a memory limit with groups. At the limit, a new ID fails with
// POLICY_VIOLATION. So does a transaction of an existing ID that adds unusually many partitions.
//
// # Ending a transaction
//
// EndTxn succeeds once the PrepareCommit or PrepareAbort record is durable. The markers are written
// afterwards, and are retried until every partition has responded, also after a restart.
//
// Scheduled records, cancellations and message IDs are staged in their partitions and take effect
// with the commit marker. A commit with such batches succeeds only when those partitions have their
// markers, so that no later operation on the same record ID can overtake it. See staged.go.
//
// A batch that arrived after its transaction's marker would open a hanging transaction. With
// KIP-890, the producer epoch increases at the end of every transaction and the marker carries the
// new epoch, so the partition rejects the late batch. For older clients, the partition must detect
// that a marker arrived after it asked the coordinator. See [Coordinator.VerifyOrAdd].
package txn
