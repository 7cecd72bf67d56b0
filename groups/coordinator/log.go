package coordinator

import "github.com/chronosdb/chronosdb/log/clock"

// Log is a shard's interface to its partition of the internal topic. The shard is the only writer.
type Log interface {
	// Exists reports whether the topic exists. It does not block. Without the topic, the log is empty.
	Exists() bool
	// Create creates the topic if it does not exist. It may block on disk I/O.
	Create() error
	// Append appends records atomically and in order, without waiting for the disk. It takes ownership
	// of the records. An error means that nothing was written.
	Append(records []Record) (Pending, error)
	// Replay calls fn with every stored record in log order; value is nil for a tombstone. Both slices
	// are only valid during the call. It stops with fn's error.
	Replay(fn func(key, value []byte) error) error
	// Epoch is the leader epoch of the partition, which rises with each new owner of the shard.
	Epoch() int32
}

// Pending is an in-flight write to the disk and the replicas.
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

// recordOverheadBytes is the maximum encoding overhead of a record.
const recordOverheadBytes = 32

// Size returns an upper bound on the record's size in a batch, in bytes.
func (r *Record) Size() int { return len(r.Key) + len(r.Value) + recordOverheadBytes }
