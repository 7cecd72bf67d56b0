// Package consumer implements the consumer group protocol of KIP-848, in which the server assigns
// the partitions. Members use a single request, ConsumerGroupHeartbeat.
//
// # Structure
//
// A [Group] has no mutex, clock or goroutine. Each operation takes the current time and topic
// metadata, changes the group, and returns the response and the records of the change. The caller
// appends the records in order, reports the outcome to [Group.CompleteWrite], and sends the
// response once they are durable.
//
// Matching a regular expression against all topic names can be slow. [Group.Search] returns that
// work, so that the caller can run it before the heartbeat without holding its lock.
//
// # Epochs
//
// The group epoch increases whenever the members, subscriptions or topics change. An assignor then
// computes a target assignment for each member. Members reconcile with their targets independently,
// through their heartbeats, without a group-wide barrier:
//
//	Stable ── new target ──> must the member revoke partitions?
//	  yes: Unrevoked. It stays in its old epoch until it reports the revocation.
//	  no:  It enters the target epoch and gets the target partitions that are free.
//	       It is Unreleased while other members still own some, and then Stable.
//
// After a replay or a changed vote, the preferred assignor runs again. If it changes a target, that
// starts an epoch too.
//
// A partition has at most one owner. It moves only after the previous owner has reported its
// revocation, left the group or timed out. A removed member learns of its removal from the error of
// its next heartbeat. An offset commit carries a member epoch, and is rejected for partitions that
// the member received in a later epoch.
//
// # Classic members
//
// During a migration from or to the classic protocol, the group has members of both protocols. The
// server assigns partitions to all of them. A classic member is told to rejoin when its assignment
// changes (classic.go, migration.go).
//
// # Records
//
// Groups are stored in Kafka's record formats, with one key for each part that changes
// independently. A replay rebuilds the group, even from a compacted log. It also tolerates any
// prefix of an operation's records, because the current assignments are written last and unassigned
// partitions are assigned again. After a failed write the group in memory is ahead of the log, so
// the next operation writes a full snapshot.
//
// Unlike Kafka, this package does not store the partition counts of topics or the topics that a
// regular expression matches. It recomputes them.
package consumer
