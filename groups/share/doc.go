// Package share holds the coordinator's state of a share group (KIP-932): the members, their
// assignments, and the durable delivery [State] of each partition.
//
// The partition leader decides which member acquires a record (packages ledger and dispatch). It
// stores the results here through an RPC called an [Exchange]. The leader first sends a [Claim] to
// load the state and obtain a fencing token, and then a [Change] for each update.
//
// A [Group] has no mutex, clock or goroutine. Its methods change it and return records for
// __consumer_offsets. Package groups appends those records and sends the responses.
// ../dispatch/DESIGN.md describes the overall design, and FORMAT.md the record formats.
package share
