// Package window is the part of a schedule that is in memory: the entries that are due soon, due,
// or in flight to the partition log.
//
// An entry comes by Arrive, or by a load that Wanted asks for; Advance makes it due; Send puts it
// in flight, and Land takes it out when the high watermark has passed its delivery. The index has
// all of them as well, so a Window is bounded and may be thrown away. Outstanding counts records
// that somebody waits for.
//
// The package reads no clock and no file, and has no lock: its owner says what time it is, and
// calls from one goroutine at a time.
package window
