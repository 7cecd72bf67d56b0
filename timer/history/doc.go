// Package history keeps the events of each schedule ID of a partition, and the notes of its share
// groups. It does no I/O of its own.
//
// A Journal stores raw events in the schedule index, in the order in which the schedule finds them
// in the logs, and indexes them by ID in bulk. Before the leader deletes from either log, it copies
// the journal's new events to the staging log as an archive, from which a lost index is rebuilt.
// Resolve turns the raw events of one ID into what happened. See ../DESIGN.md and ../FORMAT.md.
package history
