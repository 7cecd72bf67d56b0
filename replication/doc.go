// Package replication is a node: it owns a data directory, and the topics and partitions in it.
//
// A Manager opens the directory, holds the cluster metadata (package metadata) and one
// partition.Partition for each partition of each topic. It makes, changes and deletes topics, and
// owns the goroutines that keep partitions in order: checkpoints and retention, compaction, the
// clock. A batch does not pass through it: a client's request finds its partition here, and goes on
// in package partition.
//
// In a cluster the Manager is the host of a cluster.Broker: it has the partitions of that broker's
// groups only, and opens and closes them as the shared metadata says (broker.go).
//
// DESIGN.md has the packages below, the order of steps and what a crash after each leaves;
// FORMAT.md has the bytes of the files that are no logs.
package replication
