// Package cluster makes a node a broker: one of several that share metadata and partitions, and of
// which any one may die.
//
// A Broker finds its cluster (enter.go, admit.go), has the metadata as one more replica group
// (commands.go, change.go), keeps a Member for each group that the metadata gives it (tend.go), and
// tells the others who leads (view.go). Brokers ask each other by a Verb (calls.go). It has no
// socket: frames go to a Network and come by Receive.
//
// DESIGN.md has the owners, the order of steps and what a crash leaves; FORMAT.md the bytes.
package cluster
