// Package deadletter encodes and decodes dead letters. A share group writes a dead letter to its
// dead-letter topic when a record is rejected or reaches the delivery limit.
//
// A dead letter has the headers of KIP-1191 and a message ID derived from the identity of the
// failed record. Any leader can therefore repeat the write, and a topic with deduplication stores
// it once. The same holds for a redrive, which sends the record back to its source topic.
//
// Progress tracks which dead letters a group has redriven or dropped. A Job keeps its schedule ID
// and its policies on the way, and an Origin leads it to its topic after a restore.
package deadletter
