package journal

import (
	"errors"
	"fmt"
)

// The errors of this package. They are wrapped with the operation and the file.
var (
	// ErrClosed: the journal has been closed.
	ErrClosed = errors.New("commit journal is closed")
	// ErrFailed: a write or fdatasync failed. The state on disk is unknown, so the journal is unusable
	// until the process restarts.
	ErrFailed = errors.New("commit journal failed and rejects commits until a restart")
	// ErrNoSpace: there is no disk space for the first file or for a record, or no free file
	// descriptor. The error is transient.
	ErrNoSpace = errors.New("no space left for the commit journal")
	// ErrFull: every file is full and unreleased. Nothing was written. The caller should write back
	// the logs up to OldestFileEnd, call Release, and retry.
	ErrFull = errors.New("every file of the commit journal is full")
	// ErrTooLarge: a commit has more bytes than one record may have. Nothing was written.
	ErrTooLarge = errors.New("commit is too large for one record")
	// ErrCorrupt is wrapped by every CorruptError.
	ErrCorrupt = errors.New("commit journal is corrupt")
	// ErrMissing follows the path of a file that Check has not found as the last run left it.
	ErrMissing = errors.New("is missing or an older copy, and the server was not stopped cleanly, so " +
		"it may have the only copy of acknowledged records")
	// ErrNotRecovered: Commit was called before Recovered.
	ErrNotRecovered = errors.New("commit journal recovery has not finished")
)

// errSyncFailed marks a failed sync, after which the state on disk is unknown.
var errSyncFailed = errors.New("sync failed")

// CorruptError reports that data which was once durable is missing or changed. It wraps ErrCorrupt.
type CorruptError struct {
	File     string // File is the path of the corrupt file.
	Position int64  // Position is the byte at which the corruption begins.
	Err      error  // Err describes the corruption.
}

// Error names the file and the byte, and what to do.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("%s is corrupt at byte %d: %v; restore a backup to a new data directory "+
		"(nothing was truncated)",
		e.File, e.Position, e.Err)
}

// Unwrap returns ErrCorrupt and the cause.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }
