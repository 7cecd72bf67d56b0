// Package partition implements one Kafka partition: it accepts produced batches, decides when they
// are acknowledged, and serves fetches.
//
// # Two logs
//
// Consumers read the partition log. Scheduled records first go to a second, hidden log, the staging
// log, which is created on first use. A record is pending until its due time. The schedule (package
// timer) tails the staging log, and appends each record to the partition log when it is due. That
// append is called a delivery.
//
//	              plain records
//	Append ──┬──────────────────────────────────▶ partition log ──▶ Read
//	         │                                          ▲
//	         │ scheduled records, cancellations         │ delivery
//	         └──────▶ staging log ──▶ schedule ─────────┘
//
// Each log has a high watermark, and a batch is committed once it is below that watermark. On a
// single node the watermark is the synced end of the log. In a cluster it is the offset that the
// partition's Raft group has committed. Append returns a progress.Ack, which completes when the
// batch is committed. In periodic fsync mode, which only a single node has, the watermark is the
// end of the log and runs ahead of the disk.
//
// # Terms
//
//   - A schedule ID identifies a pending record, so that a later record can replace or cancel it. A
//     message ID identifies a record for deduplication. Both kinds of record ID apply to the whole
//     topic, so a partition consults the topic's other partitions, its siblings.
//   - A due-now record is a scheduled record whose due time has already passed when it arrives. It
//     is acknowledged only after its delivery.
//   - The gate keeps one producer's batches in order across the two logs. A producer that switches
//     logs waits until its previous batch is committed, so a crash cannot keep a later batch and
//     lose an earlier one.
//   - A settlement is an entry in the staging log which states that a delivery has happened. It
//     must be durable before retention or compaction removes the delivery.
//   - A txn-staged batch holds the scheduled records of an open transaction. The commit releases
//     it: it is appended to the staging log again, as an ordinary staged batch.
//   - A mark is the Raft entry that commits both logs up to given offsets. It also carries the
//     bounds (package bounds), which tell followers how far they may delete and compact.
//   - A blank replica has no usable producer snapshot, and so no derived state. It needs a snapshot
//     transfer, in which it fetches the logs and the producer snapshot from the leader.
//
// # Derived state
//
// The two logs are the source of truth. The producer state, the open and aborted transactions, the
// message IDs and the schedule index are all derived from them. A checkpoint writes a producer
// snapshot, which bounds the replay after a crash. A leader updates the derived state when it
// appends, and a follower when a batch commits. A leader that steps down therefore discards its
// derived state and replays the committed batches.
//
// # Goroutines and locks
//
// The only long-lived goroutine is the schedule's. The node calls Checkpoint, EnforceRetention,
// Compact and Propagate from its own goroutines, and supplies shared services through Node.
// Partition.mu orders the appends to both logs, and is never held across an fsync or a wait.
// Partition.work serializes slow maintenance. The caller of a function whose name ends in Locked
// must hold the lock that the function's comment names, such as work, or mu if it names none.
//
// # Files
//
//	append*.go                     the produce path; start with Append
//	fetch.go, watermarks.go        reads, high watermarks and acknowledgements
//	invariants.go                  assertions on the watermarks and acknowledgements
//	ids_*.go                       schedule IDs and message IDs across a topic
//	txn*.go                        transactions
//	replica*.go                    leading and following in a Raft group
//	open.go, checkpoint.go         recovery
//	deletion.go, compaction.go     reclaiming disk space
//	operator.go, postpone.go       commands from operators and from the clock guard
//
// ../DESIGN.md describes the order of writes, and the state that a crash leaves after each one.
package partition
