// Package dispatch is the partition leader's side of share groups (KIP-932). It serves ShareFetch
// and ShareAcknowledge: it delivers the records of the partitions that this broker leads, locks
// each record for one member, and applies the members' acknowledgements.
//
// Package ledger decides what happens to each record. This package adds the I/O around it: share
// sessions, timers, log reads, the RPCs to the group coordinator, and dead letters. DESIGN.md has
// the rules, the crash cases and the reasons.
//
// # Terms
//
//   - A session is Kafka's share session: the state of one member at this broker.
//   - A queue is Kafka's share-partition: the state of one partition for one group.
//   - A ledger is the part of a queue that tracks each unfinished record: its lock, its delivery
//     count and the time of its next retry.
//   - An exchange is one RPC to the group coordinator, which stores the durable copy of each
//     ledger. It carries claims and changes.
//   - A claim asks the coordinator for the stored state of a partition and for a new fencing token.
//     The coordinator accepts changes only with the newest token.
//   - A change is an update of the stored state. Serial numbers order the changes of one token.
//   - A dead record was rejected or has reached the delivery limit. It stays in the ledger until a
//     dead letter for it has been written to the dead-letter topic.
//
// # Structure
//
//	Dispatcher
//	  └─ group (one per share group)
//	       ├─ session (one per member)
//	       │    └─ sessionPartition
//	       │         │ many to one
//	       │         ▼
//	       └─ queue (one per partition) ◀── Log.Read ────────────── partition log
//	            └─ ledger ──┬── Host.Exchange ────────────────────▶ group coordinator
//	                        └── Host.WriteDeadLetters ────────────▶ dead-letter topic
//
// # The path of a request
//
//  1. [Dispatcher.Begin] checks the session epoch, applies the acknowledgements to the ledgers in
//     memory, and returns a [Call]. A ShareAcknowledge continues with step 4.
//  2. [Call.Poll] checks whether records are available, without reading the log. It creates missing
//     queues, which are claimed in the background. The caller waits and polls again until there are
//     enough records or the fetch times out.
//  3. [Call.Acquire] reads batches from the log and locks their records for the member.
//  4. [Call.Finish] waits until the coordinator has stored the acknowledgements and the
//     acquisitions. It then starts the lock timeouts, and the caller sends the response.
//
// # Goroutines and locks
//
// A Call runs on its caller's goroutine. A group has at most one writer goroutine, which combines
// the changes of all members into one exchange. A queue has at most one goroutine that writes dead
// letters, and one that reads the keys of its unfinished records. A partition has at most one that
// writes the events of its jobs. All start on demand and exit when they have no work. A timer per
// queue expires locks and ends retry backoffs. A timer per group makes it ask for permits.
// A session has a goroutine while it has or asks for a reservation.
//
// group.mu guards the sessions, queues and ledgers of a group, and is never held during I/O.
// queue.readMu serializes the fetches that read one queue. The lock order is queue.readMu,
// group.mu, Dispatcher.mu.
//
// # Invariants
//
//   - At most one member holds the lock of a record.
//   - A response reports an acknowledgement as successful, or delivers a record, only after the
//     coordinator has stored that change. A deposed leader can store nothing once its successor has
//     claimed the partition.
//   - A dead letter is written only after the record is durably marked as dead. The record is
//     archived only after its dead letter is durable.
//
// # Files
//
// dispatcher.go, session.go and queue.go hold the state, and host.go declares the interfaces to the
// broker. call.go, fetch.go and batches.go serve a request, and throttle.go applies the group's
// limits and priorities to it. write.go, dead_letter.go and tags.go contain the background
// goroutines. jobs.go serves the commands for single jobs. journal.go and note.go store the
// failures and outcomes of jobs, and job_history.go reads them. progress.go renews locks
// automatically, and quiesce.go prepares a leadership transfer.
// reservation.go keeps a final attempt apart from the records of other brokers.
// lease.go and settle.go serve workers without a session. metrics.go and report.go produce metrics
// and log warnings. remote.go waits for records in remote storage.
package dispatch
