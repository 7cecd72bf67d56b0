// Package ledger tracks the records of one partition for one share group. It decides which member
// acquires each record, and when a record is retried or dead-lettered. A record moves through these
// phases (see share.Phase):
//
//	             Acquire             accept
//	undelivered ────────▶ Acquired ────────────────────────────────────▶ Done
//	                       ▲ │ │                                          ▲
//	        Acquire, after │ │ │ reject, or delivery limit                │ Archive
//	        any backoff    │ │ └──────────────────▶ Rejected, Exhausted ──┘
//	                       │ ▼ release, lock expiry or end of the session
//	           Released, Orphaned, Suspect
//
// Rejected and Exhausted records are called dead: they wait only for their dead letters to be
// written. A Suspect record may be crashing its workers and is delivered alone. So is a final
// attempt, if its worker may fail a whole poll (see isolation.go).
//
// A record whose key belongs to an earlier unfinished record is Blocked instead of being delivered.
// It becomes Released when that record is Done or dead (see index.go and order.go). A redriven
// record waits for its series in the same way (see lines.go). If the keys take turns, a Released
// record also waits for the turn of its key (see turns.go and lanes.go).
//
// A cancelled record and a duplicate become Done at once, even before the group has read them (see
// cancel.go, unique.go and unread.go).
//
// A [Ledger] has no mutex, reads no clock and does no I/O. It tracks only unfinished records, which
// have been delivered but are not Done. A record that keeps failing therefore does not block later
// records. [Ledger.Change] returns the changes to store, and ../dispatch/DESIGN.md explains which
// responses wait for them.
package ledger
