package log

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// These aliases name the types of package batch that appear in this package's API.
type (
	// Offset is the position of a record in one log.
	Offset = batch.Offset
	// LeaderEpoch counts the leaderships of a partition.
	LeaderEpoch = batch.LeaderEpoch
	// UnixMs is a point in time in Unix milliseconds.
	UnixMs = batch.UnixMs
)

// The limits and defaults of a log.
const (
	// AppendBytesMax bounds one Append, so that a position in a segment fits 32 bits.
	AppendBytesMax = 1 << 30
	// SegmentBytesMax bounds Options.SegmentBytes, for the same reason.
	SegmentBytesMax = 2 << 30
	// SegmentBytesDefault is Options.SegmentBytes when it is 0.
	SegmentBytesDefault = 512 << 20
	// SegmentMsDefault is Options.SegmentMs when it is 0: seven days.
	SegmentMsDefault = int64(7 * 24 * time.Hour / time.Millisecond)
	// IndexIntervalBytesDefault is Options.IndexIntervalBytes when it is 0.
	IndexIntervalBytesDefault = 4096
)

// Options configures one log. For every field except FS, the zero value selects the default.
type Options struct {
	FS    vfs.FS      // FS holds the files. Required.
	Clock clock.Clock // Clock measures fdatasync for the statistics. Default: clock.Real.

	SegmentBytes int64 // SegmentBytes is the size at which a segment rolls. Default: 512 MiB.
	SegmentMs    int64 // SegmentMs is a segment's maximum span of record time. Default: 7 days.
	// IndexIntervalBytes is the number of log bytes between index entries. Default: 4096.
	IndexIntervalBytes int64

	// Buffers holds appended data until it is written back to the segments with direct I/O. If it is
	// nil, each append writes through the page cache.
	Buffers *Buffers
	// Cached keeps the log's newest bytes in the cache of BuffersOptions.CacheBytesMax.
	Cached bool

	// Journal is the commit journal, through which a Committer makes appends durable before they reach
	// the segments. Open replays the log's entries from it. Without Buffers, it is used only for that
	// replay.
	Journal *journal.Journal
	// Sharing lets a busy disk store appends in shared files; see Log.AllowSharing. Every log that may
	// have such data needs it while a Committer collects those files. It may be nil.
	Sharing *Sharing
	// Inventory lets Open and Replay detect missing and outdated files. It may be nil.
	Inventory *inventory.Inventory
	// Name is the log's name in the journal and the inventory: its path in the data directory.
	Name string

	// DirState describes the log's directory. Default: DirUnknown.
	DirState DirState
	// CleanShutdown asserts that the log's last Open was followed by a successful Close. All its files
	// are then durable, and Open skips its syncs.
	CleanShutdown bool

	// EpochsWithBatches makes a new leader epoch durable through the header of its first batch, and
	// defers the update of the leader-epochs file to the next checkpoint. A thousand logs can then
	// start an epoch with the single sync of a group commit. The owner must itself ensure that no
	// epoch is reused, as a Raft group does.
	EpochsWithBatches bool
	// EpochLimit, if positive, defers the leader-epochs file in the same way for a log that is not
	// replicated, and also defers its creation. The owner asserts that it has durably recorded a
	// leader epoch of EpochLimit-1, and that no batch has a higher one. A higher epoch in a batch is
	// corrupt, so Open leaves it out of the epoch history.
	EpochLimit LeaderEpoch

	Logger *zap.Logger // Logger receives a message for every repair. Default: no logging.
	// OnRecover is called during Open for every recovered batch from the recovery point on, once and
	// in order. One scan thus restores both the log and its owner's state. The batch is valid only
	// during the call. If OnRecover returns an error, Open fails with that error.
	OnRecover func(b batch.Batch) error
}

// DirState tells Open what the caller knows about the log's directory, so that Open can skip checks
// and syncs.
type DirState uint8

const (
	// DirUnknown means that the directory may be missing or not durable.
	DirUnknown DirState = iota
	// DirDurable means that the caller has durably created the directory.
	DirDurable
	// DirEmpty means that the directory is durable and empty.
	DirEmpty
	// DirInDurableParent means that the directory may be missing or not durable, but that its parent
	// is durable.
	DirInDurableParent
)

// EnsureDefaults sets every zero field to its default.
func (o *Options) EnsureDefaults() {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	o.SegmentBytes = cmp.Or(o.SegmentBytes, SegmentBytesDefault)
	o.SegmentMs = cmp.Or(o.SegmentMs, SegmentMsDefault)
	o.IndexIntervalBytes = cmp.Or(o.IndexIntervalBytes, IndexIntervalBytesDefault)
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
}

// Validate returns an error that describes the first invalid option.
func (o *Options) Validate() error {
	if o.FS == nil {
		return fmt.Errorf("log: Options.FS is nil; use vfs.OS()")
	}
	if o.SegmentBytes < 1 || o.SegmentBytes > SegmentBytesMax {
		return fmt.Errorf("log: SegmentBytes is %d; use 1 to %d, or 0 for the default",
			o.SegmentBytes, int64(SegmentBytesMax))
	}
	if o.Journal != nil && o.Name == "" {
		return fmt.Errorf("log: Name is empty; a log with a Journal needs one")
	}
	if o.SegmentMs < 1 {
		return fmt.Errorf("log: SegmentMs is %d; use a positive number of milliseconds, or 0 for"+
			" the default", o.SegmentMs)
	}
	if o.IndexIntervalBytes < 1 || o.IndexIntervalBytes > math.MaxInt32 {
		return fmt.Errorf("log: IndexIntervalBytes is %d; use 1 to %d, or 0 for the default",
			o.IndexIntervalBytes, math.MaxInt32)
	}
	return nil
}

// ReadRequest selects the complete batches that Read returns.
type ReadRequest struct {
	From     Offset // From is the first offset wanted; the batch that holds it may begin earlier.
	Bound    Offset // Bound is the exclusive upper offset, such as the high watermark.
	MaxBytes int    // MaxBytes bounds the bytes returned.
	MinOne   bool   // MinOne returns the first batch whole even if it is larger than MaxBytes.
	// SkipEmpty skips leading batches that compaction has emptied. Some clients cannot advance past a
	// response without records.
	SkipEmpty bool
	// Consumer says that the next read is likely to continue where this one ends. The log then keeps
	// those batches in memory, or reads them ahead.
	Consumer bool
}

// RetentionPolicy determines how much of a log is retained. A negative value means unlimited.
type RetentionPolicy struct {
	Ms    int64 // Ms is how long a record is kept after its timestamp, in milliseconds.
	Bytes int64 // Bytes is how large the log may be.
}
