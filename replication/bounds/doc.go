// Package bounds encodes the decisions that a partition's leader replicates in addition to its
// records. The bounds travel in the Raft entries. They tell followers how far they may delete,
// compact and clean their logs, and carry facts that neither log contains. The package does no I/O.
package bounds
