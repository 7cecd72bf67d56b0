// Package faults runs a mixed workload on three broker processes while it kills or freezes them,
// corrupts their files or partitions their network. It then compares the responses that clients
// received with the final contents of each replica.
//
// Each failure message starts with the letter of the oracle (invariant) that was violated:
//
//	L  loss: no acknowledged record is lost
//	D  duplicates: no record is stored twice
//	P  phantoms: no record appears that was never sent, or was aborted, cancelled or replaced
//	O  order: each producer's order is kept, and all clients see the same record at an offset
//	S  scheduling: no record is delivered early, and none stays pending
//	G  groups: committed offsets skip no record and never decrease
//	V  liveness: all clients make progress
//	C  consistency: the replicas have the same bytes
//	H  history: each epoch has one leader; epochs and high watermarks never decrease
//
// Each fault scenario is one entry of the table rows. A plain go test runs a few of them, and make
// faults runs all.
package faults
