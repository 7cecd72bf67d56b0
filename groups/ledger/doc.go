// Package ledger decides who gets which record of one partition for one share group, and what
// becomes of it.
//
//	             Take            accept
//	never sent ───────▶ Held ──────────────────────────────────▶ Done
//	                    ▲ │ release, or the lock ends             ▲
//	  Take, after       │ ├──▶ Released, Lapsed                   │ Buried
//	  the backoff       └─│──────┘                                │
//	                      └──▶ Rejected, or at the limit Exhausted
//
// A [Ledger] is a plain value without locks, clocks or files. It knows each record that
// was handed out and is not done, and nothing of any other: one record that fails for an hour
// holds up none behind it. [Ledger.Change] says what has to be stored; ../dispatch/DESIGN.md says
// who waits for that.
package ledger
