// Package jobindex finds the records of a partition log by a key, such as the jobs or the dead
// letters with a schedule ID.
//
// An index is local to its broker, and is derived from the log. A lookup first adds the offsets of
// its range that the index does not cover yet, so nothing is on the path of an append, and a lost
// index costs only time. A lookup yields candidates: it misses no record, and the caller reads
// them to rule out the others.
//
// "Lookups" in ../queues/DESIGN.md has the rules, and ../../timer/FORMAT.md the encoding.
package jobindex
