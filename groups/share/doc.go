// Package share is a share group (KIP-932) as its coordinator keeps it: who is a member, and which
// records of each partition are finished.
//
// A [Group] is a plain value without locks, clocks or goroutines. A transition changes it and
// returns records for the offsets topic; package groups stores them and answers. Who holds a record
// is not known here: that is decided where the partition is led (packages ledger and dispatch).
// ../dispatch/DESIGN.md has the whole, and FORMAT.md the bytes.
package share
