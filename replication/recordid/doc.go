// Package recordid keeps two partitions of a topic from accepting the same record ID concurrently.
//
// A record ID is either a schedule ID, which identifies a pending record, or a message ID, which is
// used for deduplication. It applies to the whole topic, whichever partition the client chooses.
// Batch holds the schedule IDs of one batch. Locks decides which partition may accept an ID at the
// moment. Lookup is the request that checks other Raft groups, and a Directory says which of them
// it must reach. Summary rules out a new ID for many partitions at once. FastPath lets a
// single-partition topic skip all of this. See "Record IDs" in ../DESIGN.md for the protocol.
package recordid
