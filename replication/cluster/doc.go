// Package cluster turns a node into a broker of a cluster that tolerates the failure of any one
// broker. It handles joining, replicated metadata, leader discovery, RPCs, repair and recovery.
// Package topology makes the decisions, and this package carries them out.
//
// # Concepts
//
// Partitions are assigned to a limited number of Raft groups (package raftgroup), which users know
// as replica groups. All partitions of a Raft group have the same leader. The metadata is
// replicated by Raft group 0, in which every broker is a voter or a learner, and whose leader is
// the controller. An image is an immutable version of the metadata. It lists the brokers, the
// desired members of each Raft group, and the Raft group of each partition.
//
// Unlike in Kafka, leaders and ISRs are not part of the metadata. Each broker sends a heartbeat
// directly to all others, and combines the heartbeats that it receives into a topology.View.
// A failover therefore needs no metadata change.
//
// A disk incarnation is a number that the metadata assigns to a broker's data directory and never
// reuses. A Raft member ID combines it with the node ID, so a broker that returns with an empty
// disk is a new member. A token is a random string that identifies one broker process.
//
// # Data flow
//
//	Broker.Change --proposal--> metadata Raft group --commit--> metadata.Store
//	      ^                                                          | image
//	      |                                                          v
//	  maintain         Members and their partitions <--opens--- reconcile
//	      ^                     | status
//	      |                     v
//	    View <-------------- heartbeat <----- Heartbeat ------> other brokers
//	      |
//	      +--> Metadata responses, RPC routing, health reports
//
// The package has no sockets. It sends frames through a Network and gets them through
// Broker.Receive. Frames carry Raft messages, heartbeats, join requests and RPCs (Method).
//
// # Concurrency
//
//   - Each Raft group has one goroutine, its runner. One more goroutine ticks all of them.
//   - heartbeat sends heartbeats, publishes the View and expires RPCs. It never waits for the disk.
//   - reconcile applies new images. Only it opens and closes members and partitions while the
//     broker runs.
//   - maintain proposes automatic metadata changes, such as replica rebuilds.
//   - repair replaces corrupt batches with copies from other replicas.
//   - Each incoming RPC runs on its own goroutine.
//
// The View, the applied image and the map of members are immutable and published through atomic
// pointers. runner.owner is acquired before Member.role, and the other mutexes are leaf locks.
//
// In manual mode (Options.Await) the broker starts no goroutines, and a simulation drives it
// through Step and Tick.
//
// # Invariants
//
//   - A broker writes nothing to an empty directory until it has joined a cluster or decided to
//     bootstrap one.
//   - An image is durable before the broker acts on it.
//   - A proposal takes effect only on the metadata version for which it was planned.
//   - A partition is deleted only by an explicit command, never because an image lacks it.
//   - A replica is discarded automatically only if its Raft group can commit without it.
//   - A replica that moves away is deleted only after its Raft group has durably removed it.
//
// # Files
//
//   - Lifecycle: broker.go, options.go, identity.go, loop.go.
//   - Joining and addresses: join.go, register.go, address.go, address_conflict.go, foreign.go.
//   - Transport: frame.go, commit_delay.go, heartbeat.go, rpc.go, peers.go, validate.go.
//   - Record IDs: remote.go, lookup_*.go, directory*.go.
//   - Metadata: metadata_member.go, change.go, reconcile.go, maintain.go.
//   - Raft groups: runner.go, member.go, torn_write.go.
//   - Hung and full disks: stall.go, disk_level.go.
//   - Splitting and merging Raft groups: regroup.go.
//   - Drains: drain.go. steering.go lets package reassign drive member changes and removals.
//   - Repair: repair*.go, reopen.go, replica_logs.go.
//   - The raise of a cluster from an earlier release: raise.go.
//   - Forced recovery after the loss of a quorum: recovery*.go.
//
// DESIGN.md explains the protocols, crash cases and limits. FORMAT.md specifies files and frames.
package cluster
