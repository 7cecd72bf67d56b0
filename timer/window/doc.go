// Package window holds the in-memory part of a schedule: the index entries that are due soon, due,
// or in flight to the partition log.
//
//	Arrive, Add --> wheel --Advance--> ready --Send--> in flight --Commit--> removed
//
// Arrive offers a newly indexed entry, and NextLoad tells the caller which entries to read from the
// index and Add. Commit removes an entry once the high watermark has passed its delivery. The index
// contains all these entries too, so a Window can be bounded and can be discarded. Outstanding
// separately counts unfinished records per batch.
//
// The package uses no clock, file or lock. The caller passes in the time and serializes all calls.
package window
