// Package txn is the transaction coordinator: which producer speaks for a transactional id, which
// partitions its transaction has written to, and how that transaction ends in all of them.
//
// # Shape
//
// Package coordinator is the frame: it keeps each transactional id in the shard of its partition of
// the transaction state topic, stores records and gives answers. What is known of one id is a
// metadata value: a transition takes the request and the time and returns the next value, or the
// error, so that the rules can be tested as a table. A transaction stores the next value and only
// then lets it count.
//
// # Durability
//
// Every transition is one record in Kafka's own format, and a request is answered when its record
// is durable. While a record is on its way, or markers are being written, other requests for the
// same id wait, for a bounded time: Kafka refuses them at once with CONCURRENT_TRANSACTIONS, which
// costs its clients a pause before every transaction. One record is not waited for, that of a
// transaction that is over in all partitions: if a crash takes it, the markers are written again,
// and a partition in which the transaction is not open has nothing to do.
//
// # Memory
//
// Transactional ids share the memory of groups. Without any left, a new id gets POLICY_VIOLATION,
// and so does a transaction of known ones that grows far beyond what they are used to.
//
// # The end of a transaction
//
// EndTxn is answered once the decision is durable; the markers follow. They are repeated until each
// partition has answered, also by the next start. A commit that has staged batches (scheduled
// records, cancellations, message ids) succeeds only when the partitions that hold them have their
// markers, so that no later operation on an id can overtake it; see staged.go.
//
// A record that comes behind its transaction's marker would begin another one, which nobody ends.
// Where the epoch rises with every end (KIP-890), the marker carries the new one, and the partition
// refuses what is still under way with the old one. For older clients the partition has to notice
// that a marker came after the coordinator was asked; see Enter.
package txn
