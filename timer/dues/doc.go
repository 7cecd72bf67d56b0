// Package dues summarizes the due times of one partition's index entries in memory, so that an
// operator's queries over thousands of partitions need few reads of the index.
//
// A Summary has a sample of the due times, the due times of the recurring records, the first and
// the last entry, and the ranges that queries have recently counted. The package does no I/O and no
// locking. Package index reports every change to the summary, and reads what the summary lacks.
package dues
