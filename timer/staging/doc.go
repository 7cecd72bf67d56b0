// Package staging encodes and decodes the batches of a staging log, where scheduled records wait
// until they are due. It also builds their deliveries, which are the copies appended to the
// partition log. The package uses no files, clocks or goroutines.
//
// A record passes through these functions and types:
//
//   - Stage converts a client's batch to a staged batch, adding the leader's Decision to each
//     record. Plain extracts the records that go directly to the partition log.
//   - Release converts a txn-staged batch, written in an open transaction, to a staged batch when
//     the transaction commits.
//   - Walk decodes the index entries and decisions of a staged batch.
//   - BuildCommands encodes later changes to a record: next due time, expiry, cancellation or move.
//   - DeliveryBuilder builds a delivery batch, and EachDelivered reads its positions back.
//   - Settlement lists delivered positions and carries the States of pending records.
//   - CleanFilter removes the data that is no longer needed from a batch.
//
// timer/FORMAT.md describes the encodings.
package staging
