// Package topology makes the decisions of a cluster. It has no lock, goroutine, clock or file.
// Package cluster runs the broker that supplies the inputs and carries out the results, and its
// overview and DESIGN.md define the terms and the rules.
//
//   - NewView combines a metadata image and the brokers' Heartbeats into a View. The view knows the
//     leaders, and explains in a Report why a Raft group accepts no writes.
//   - The plans turn an image and a view into metadata commands. They place partitions, register
//     and remove brokers, and move, split, merge or restore Raft groups.
//   - ValidProposal rejects the commands that brokers could not apply.
//   - A Survey turns the reports of surviving brokers into a RecoveryPlan, and then a Decision.
package topology
