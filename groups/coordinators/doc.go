// Package coordinators runs the group coordinator and the transaction coordinator on top of a
// server's partitions. It connects packages groups and replication, which must not import each
// other.
//
//   - state_topic.go and offsets_log.go store coordinator state in the internal topics.
//   - topics.go provides topic metadata for partition assignment.
//   - markers.go writes transaction markers to local partitions.
//   - orphans.go aborts transactions that a power failure has left without a coordinator.
//   - shard_loader.go loads and unloads coordinator shards when partition leadership changes.
//   - rpc.go has the transaction RPCs between brokers, and finds the coordinator of a key.
package coordinators
