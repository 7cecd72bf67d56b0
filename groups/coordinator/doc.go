// Package coordinator is the runtime shared by the group coordinator (package groups) and the
// transaction coordinator (package txn). Both keep state by ID, store each change as a record in an
// internal topic, and respond to a request once its record is durable.
//
// # Structure
//
// An [Entity] is the state of one ID: a group with its offsets, or a transactional ID.
// [PartitionFor] maps it to a partition of the topic. Each partition has one [Shard], whose mutex
// guards all its entities.
//
// A request runs as a transition, a function that [Shard.Update] calls under the mutex. The
// transition changes entities, and collects its writes and responses in an [Effects] value. The
// shard appends the records before it unlocks, so that the log order matches the order of the
// transitions. It sends the responses after it unlocks. Each shard has a goroutine, the completer,
// that waits for the appends in order and runs each [Write].OnComplete as another transition:
//
//	request:    lock, transition, append, unlock, respond
//	completer:  wait for the oldest append, then lock, OnComplete, append, unlock, respond
//
// The first write creates the topic, so a server that uses no groups or transactions does not have
// it. The completer does the creation. Meanwhile the shard keeps serving requests and defers their
// writes.
//
// Each entity reports its memory usage. At the end of a transition, the shard charges the
// difference to the account that all coordinators share (package memory). It releases the memory
// when the entity is removed or the shard closes. An entity may also have an owner, to whose limit
// the same amounts count. owners.go has the rules and the format of the record that stores it.
//
// # Life cycle
//
// [Open] starts to load all shards by replaying their logs. A shard rejects requests with
// [ErrLoading] while it loads, and with [ErrNotAvailable] while it retries a failed load. A loaded
// shard has one timer for each entity with a deadline, and one for the periodic check of all
// entities. [Runtime.Close] fails all waiting requests and then waits for the goroutines.
package coordinator
