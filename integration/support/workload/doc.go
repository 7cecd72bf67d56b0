// Package workload runs a mixed load on the brokers of a test: plain and scheduled records,
// schedule IDs, message IDs, a consumer group, transactions and a share group. World.Verify
// compares the responses that the clients received with the final contents of each replica.
// Restored does the same for a cluster that was restored from a backup. Package apps applies the
// oracles to the delivery reports of the client libraries in package drivers.
//
// Each failure message starts with the letter of the oracle (invariant) that was violated:
//
//	L  loss: no acknowledged record is lost
//	D  duplicates: no record is stored twice
//	P  phantoms: no record appears that was never sent, or was aborted, cancelled or replaced
//	O  order: each producer's order is kept, and all clients see the same record at an offset
//	S  scheduling: no record is delivered early, and none stays pending
//	G  groups: committed offsets skip no record and never decrease
//	Q  queues: a share group gets every job that is not void, and none after a confirmed acceptance
//	V  liveness: all clients make progress
//	C  consistency: the replicas have the same bytes
//	H  history: each epoch has one leader; epochs and high watermarks never decrease
package workload
