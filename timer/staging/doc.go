// Package staging writes and reads the batches of a staging log, and the deliveries made of them.
// It turns bytes into bytes: it opens no file, reads no clock and starts no goroutine.
//
// In the order of a record's life:
//
//   - Stage makes the staged batch that a client's batch becomes, with the leader's Decision in
//     every record. Plain makes the part that goes to the partition log at once.
//   - Release makes a staged batch of a txn-staged one, when its transaction commits.
//   - Walk reads the entries and decisions back.
//   - BuildCommands writes what is decided about a record later: next time, expiry, cancel, move.
//   - A DeliveryBuilder makes the batch for the partition log; EachDelivered reads its positions.
//   - A Settlement says which positions were delivered, and keeps the States of pending records.
//   - A CleanFilter leaves of a batch what is still needed.
//
// timer/FORMAT.md shows the bytes.
package staging
