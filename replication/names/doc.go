// Package names keeps two partitions of a topic from accepting the same name at the same moment.
//
// A name is the id of a pending record, or a message id. It holds in the whole topic, whatever
// partition a client chooses. Batch has the names of one batch, Locks says which partition may
// accept them now, and Solo spares a topic with one partition all of that. "Names" in ../DESIGN.md
// has the rule that they serve.
package names
