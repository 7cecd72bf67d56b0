// Package index keeps the pending records of all partitions in due order, on disk.
//
// Index is what a schedule needs of it, and Open gives the one over Pebble. It is derived from the
// logs: it may lose its last changes in a crash, or be deleted, and a schedule brings it up to date
// from there (Applied). Beside the entries it finds a record by its id (Name) and one whose due
// time has changed by its position (Place), and keeps an Annex for another package.
//
// timer/DESIGN.md says what happens on a full disk, on damage and when merging falls behind;
// timer/FORMAT.md has the keys.
package index
