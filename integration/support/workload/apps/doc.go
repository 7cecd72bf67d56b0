// Package apps is the part of the workload that behaves like applications. Producers of each client
// library send plain records, schedule IDs, message IDs and cancellations in shared batches, and do
// not wait for one report before they send the next record. Consumers of each library read along.
//
// Load.Verify delivers all pending records, so that the log shows everything that was stored. It
// then applies the oracles of package workload to the delivery reports, as far as each producer's
// settings promise:
//
//	L  A record that was reported as stored is in the log, unless it was cancelled or replaced.
//	   A transaction whose commit has failed is there in whole or not at all. Consumers skip no
//	   record.
//	D  A record with an ID is stored once. With idempotence, so is every other record,
//	   unless it was outstanding when its producer gave up on a record. D and O then hold within each
//	   of that producer's epochs.
//	   A consumer without a group reads no record twice.
//	P  No record is stored that was refused, aborted, cancelled or replaced. Without idempotence,
//	   a cancellation or a replacement may overtake a record that has no report yet, but only
//	   after a timeout or a change of that partition's leader.
//	O  A reported offset has its record. With idempotence, plain records keep their order.
//	S  No record is delivered early, and none stays pending.
//	V  Every client makes progress, and no producer gets an error that the test has not caused.
//
// The tests break a leader's connections only by stopping it, which changes the leader. A
// connection that a working leader closes excuses nothing.
package apps
