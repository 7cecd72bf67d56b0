// Package timer implements scheduled delivery for one partition. A scheduled record is stored in
// the partition's staging log, which consumers cannot read. When the record is due, a [Schedule]
// appends it to the partition log, exactly once and never early.
//
// # Terms
//
//   - A pending record is in the staging log, and has not been delivered, cancelled, replaced or
//     expired.
//   - A decision is the header that the leader adds to each staged record. It holds the action, the
//     due time and any schedule options (schedule ID, expiry, recurrence).
//   - A delivery is the copy of a due record in the partition log. It carries a position (leader
//     epoch, staging offset, occurrence) that identifies the staged record. A delivery is in flight
//     until the high watermark passes it, and committed afterwards.
//   - A command is a later instruction about a pending record, such as "cancel" or "move". Commands
//     are stored in the staging log too.
//   - A settlement is a staging-log batch that lists delivered positions, so that retention may
//     delete the deliveries.
//   - A record is due now if it was already due when it was appended. Its produce response waits
//     for the delivery.
//
// # Data flow
//
// The two logs are the source of truth. The schedule index on disk ("the index" in this package)
// and the window in memory are derived from them and can be rebuilt.
//
//	produce --> staging log --tail--> index (disk) --load--> window (memory)
//	                 ^                   ^                       | due
//	                 | commands,         | remove committed      v
//	                 | settlements       | deliveries           Sink
//	                 |                   |                       |
//	                 +-------------------+--- partition log <----+
//
// A Schedule works in steps. On the leader, [Schedule.Step] does the following:
//
//  1. It tails both logs up to their high watermarks. Staged records are added to the index,
//     commands are applied, and committed deliveries are removed. A step that delivers during a
//     rest leaves this to the next one.
//  2. It loads the index entries that are due soon into the window, which keeps them in a timing
//     wheel.
//  3. It passes the due records, which were loaded in the background, to the [Sink] in batches.
//  4. It appends commands that expire records or set the next due time of recurring records.
//
// A follower only updates its index, with the same code as crash recovery.
//
// # Goroutines and locks
//
// One goroutine per schedule, the loop, runs the steps. A step holds the step lock (Schedule.step)
// throughout, including during I/O, and the Sink acquires the partition's lock under it. A caller
// that holds the partition's lock must therefore only use methods that do not wait for a step:
// Advance, Fence, CommandsAppended, NowDone, SettledTo, NextDue, Pending and Stats. Settle and
// Clean run on the caller's goroutine and hold the step lock for parts of their work.
//
// # Invariants
//
//   - The index only reflects batches below the high watermarks, so log truncation never
//     invalidates it.
//   - Replay depends only on the logs, not on the clock or the configuration. Tailing, catch-up and
//     a rebuild all produce the same index.
//   - A record is not delivered after its cancellation has been appended. The fence, a set of the
//     changes that are appended but not yet applied, enforces this until the cancellation reaches
//     the index.
//   - Retention deletes a delivery only after its settlement is committed.
//
// # Files
//
//	schedule.go, loop.go, step.go        Schedule, its goroutine, and one step
//	checkpoint.go                        storing how far the index has come
//	rest.go                              sharing a change of the index among small batches
//	tail.go, apply*.go                   applying the logs to the index
//	deliver.go                           building deliveries
//	record.go, record_reader.go          reading one record, and many
//	readahead.go, sort.go                loading records ahead, and copying them in due order
//	resources.go, throttle.go            the node's budget, and slowing down producers
//	record_options.go, deferred.go       records that have an ID, expire or recur
//	delivery_time.go, redeclare.go       the next run of a recurring record
//	holds.go, ended.go                   recurring records during an edit, and after their end
//	unmerged.go                          those that 0.6.0 accepted while a partition was offline
//	pause.go, run_quota.go               runs that are paused, too late or over a quota
//	rows.go, row_cache.go, clean_rows.go the cutoffs and pins of schedule IDs
//	facts.go                             values that the staging log keeps; see package run
//	job_ids.go                           which IDs need a cutoff; see package jobfloor
//	trail.go, trail_check.go             the cutoffs of the jobs that a leader has forgotten
//	cancel_fence.go, due_now.go          the fence, and producers that wait for deliveries
//	recover.go, catch_up.go, rebuild.go  recovery
//	recover_later.go                     a catch-up that runs while the node serves
//	replica.go, takeover.go              the leader and follower roles
//	laggards.go                          slowing down the producers whom a follower cannot follow
//	settle.go, delivery_scan.go          settlements, and finding deliveries in the log
//	cleaning.go, relocate.go, erase.go   reclaiming space in the staging log
//	pending.go, ids.go, update_index.go  queries
//	list_ids.go                          all IDs, for the directories of a cluster
//	history_*.go                         the events of schedule IDs; see package history
//	operator.go, metrics.go              outcomes of operator commands, and statistics
//	invariants.go                        the assertions after each step
//
// Package entry defines positions, keys and index entries, and package staging encodes the batches.
// Packages index and window implement the two derived structures. DESIGN.md has the rules and the
// crash cases, and FORMAT.md has the on-disk formats.
package timer
