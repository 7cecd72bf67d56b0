package coordinator

import "github.com/chronosdb/chronosdb/log/clock"

// Log is one partition of an internal topic, the only thing a shard knows about storage. One shard
// is its only writer.
type Log interface {
	// Exists says whether there is the topic. It returns at once. A log without one is empty.
	Exists() bool
	// Create makes the topic unless it exists, and may wait for the disk.
	Create() error
	// Append writes records in order, all or none, and returns at once. The records belong to the log
	// afterwards. An error means that nothing was written.
	Append(records []Record) (Pending, error)
	// Replay calls fn with every stored record in log order; value is nil for a tombstone. Both slices
	// are only valid during the call. It stops with fn's error.
	Replay(fn func(key, value []byte) error) error
	// Epoch is the leader epoch of the partition, which rises with each new owner of the shard.
	Epoch() int32
}

// Pending is a write on its way to the disk (and to the replicas).
type Pending interface {
	// Done is closed once the outcome is known.
	Done() <-chan struct{}
	// Err is nil if the write is durable. It may be called after Done is closed.
	Err() error
}

// Record is one key and value for an internal topic; a nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	Timestamp  clock.UnixMs
}

// recordOverheadBytes is what a record adds to its key and value at most.
const recordOverheadBytes = 32

// Size is what the record takes in a batch, in bytes, at most.
func (r *Record) Size() int { return len(r.Key) + len(r.Value) + recordOverheadBytes }
