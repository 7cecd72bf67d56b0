// Package replication implements a node, which owns a data directory and the topics and partitions
// in it.
//
// A Manager opens the directory, and holds the metadata (package metadata) and one
// partition.Partition for each partition. It creates, changes and deletes topics. It also owns the
// background jobs: those of package upkeep, the scrub and the clock state. Batches do not pass
// through the Manager. A request only looks up its partition here, and continues in package
// partition.
//
// A partition has two logs. Consumers read the partition log. The hidden staging log stores
// scheduled records, which are pending until the partition's schedule delivers them to the
// partition log. All schedules of a node share one index, which can be rebuilt from the logs.
//
// In a cluster, the Manager is the host of a cluster.Broker. It has only the partitions of that
// broker's Raft groups, and opens and closes them to match the replicated metadata (broker.go).
//
// DESIGN.md describes the subpackages, the order of writes and crash recovery. FORMAT.md describes
// the files other than logs.
package replication
