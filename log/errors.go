package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// The errors of this package are returned wrapped with the operation and the file.
var (
	// ErrOffsetOutOfRange means that an offset is below the log's start or above its end.
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrNoSpace means that the disk is full or file descriptors have run out. Nothing was appended.
	// The log remains usable, and appends succeed again when the shortage ends.
	ErrNoSpace = errors.New("no space left for the log")
	// ErrFailed means that a write or fdatasync of the log has failed. The state on disk is unknown
	// until recovery, so all writes fail until the process restarts. Reads still work.
	ErrFailed = errors.New("log failed and rejects writes until a restart")
	// ErrClosed means that the log, the directory or the committer has been closed.
	ErrClosed = errors.New("log is closed")
	// ErrCorrupt is wrapped by every CorruptError.
	ErrCorrupt = errors.New("log is corrupt")
	// ErrOnlyStateOutdated is the cause of a CorruptError for a recovery-point file.
	ErrOnlyStateOutdated = errors.New("the file is an older copy, but the segments have the newer " +
		"records; move the file away, and the next start rebuilds it")
	// ErrUnreadable means that a read returned an I/O error. It does not imply corruption, and may be
	// transient.
	ErrUnreadable = vfs.ErrUnreadable
	// ErrTruncated means that the log was truncated after an Extent was created, so the extent's bytes
	// may have changed.
	ErrTruncated = errors.New("log was truncated during the read")
	// ErrStaleEpoch means that an append has an older leader epoch than the log's newest epoch.
	ErrStaleEpoch = errors.New("leader epoch is older than the log's")
	// ErrTooLarge means that an append is larger than AppendBytesMax.
	ErrTooLarge = errors.New("append is too large for a segment")
	// ErrBadBatch means that an append does not consist of complete, valid batches. Nothing was
	// written.
	ErrBadBatch = errors.New("append contains an invalid or incomplete batch")
	// ErrBadFilter means that a BatchFilter returned an invalid replacement for a batch. The segment
	// is unchanged.
	ErrBadFilter = errors.New("filter returned an invalid replacement batch")
	// ErrNotReplayed means that the log's commit journal entries could not be applied to its segments.
	// The journal must not be recycled.
	ErrNotReplayed = errors.New("journal was not replayed")
	// ErrFormatNewer means that a newer version of ChronosDB wrote the data directory.
	ErrFormatNewer = errors.New("data directory has a newer format")
	// ErrFormatUnknown means that the directory has no valid ChronosDB FORMAT file.
	ErrFormatUnknown = errors.New("data directory has an unknown format")
)

// IsTransient reports whether the operation that returned err can be retried. This is true of a
// read error and of a shortage of disk space or file descriptors. It is never true of ErrFailed,
// even if a full disk caused the failed fsync.
func IsTransient(err error) bool {
	return !errors.Is(err, ErrFailed) &&
		(vfs.IsShortage(err) || errors.Is(err, ErrNoSpace) || IsReadError(err))
}

// IsReadError reports whether err is only an I/O error from a read, and not also corruption, a
// shortage or a fatal error. The caller should retry later.
func IsReadError(err error) bool {
	return errors.Is(err, ErrUnreadable) && !errors.Is(err, ErrCorrupt) &&
		!errors.Is(err, ErrFailed) && !errors.Is(err, vfs.ErrCrashed) && !vfs.IsShortage(err)
}

// CorruptError identifies bytes in a file that differ from what was written and synced. It wraps
// ErrCorrupt and Err.
type CorruptError struct {
	File     string // File is the path of the corrupt file.
	Position int64  // Position is the byte at which the corrupt batch starts.
	Err      error  // Err describes the corruption.
}

// Error returns the file, the position, the cause and the remedy.
func (e *CorruptError) Error() string {
	return fmt.Sprintf(
		"%s is corrupt at byte %d: %v; use a replica, or restore a backup to a new data directory "+
			"(nothing was truncated)",
		e.File, e.Position, e.Err)
}

// Unwrap returns ErrCorrupt and the cause.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }
