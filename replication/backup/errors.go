package backup

import (
	"errors"
	"fmt"
	"strings"
)

var (
	// ErrNoBackup means that the store has no backup, or none with the given ID.
	ErrNoBackup = errors.New("no such backup")
	// ErrNewerFormat means that a later release has written the store or the backup.
	ErrNewerFormat = errors.New("the format is newer than this program")
	// ErrDamaged means that a manifest or a chunk is not as it was written, or is invalid.
	ErrDamaged = errors.New("damaged")
	// ErrMissing means that the store lacks a chunk.
	ErrMissing = errors.New("missing")
	// ErrForeign means that the location has other files, and is not a backup store.
	ErrForeign = errors.New("the location is not empty and is not a backup store")
	// ErrOtherCluster means that the store has the backups of another cluster.
	ErrOtherCluster = errors.New("the location belongs to another cluster")
	// ErrBehind means that the server lacks something that the previous backup has.
	ErrBehind = errors.New("the server is behind the previous backup")
	// ErrKey means that the key file is absent, or does not have the keys of an encrypted backup.
	ErrKey = errors.New("missing or wrong key")
	// ErrLocked means that a prune and another command cannot use the store at the same time.
	ErrLocked = errors.New("the location is in use")
	// ErrLockLost means that another process has removed this process's lock as stale.
	ErrLockLost = errors.New("the lock on the location was lost")
)

var errWrongChecksum = damaged("its contents do not match its checksum")

// namesShownMax limits the partitions, backups or chunks that one message names.
const namesShownMax = 20

// ChunkError describes a chunk that cannot be used.
type ChunkError struct {
	Chunk Chunk
	// Err matches ErrMissing or ErrDamaged, or is the error of the store.
	Err error
	// Partitions names the partitions that need the chunk. ReadChunk leaves it to its caller.
	Partitions []string
	// Backups has the IDs of the backups that need the chunk. Only Verify sets it.
	Backups []string
}

// Error names the chunk's object, the problem, and what it affects.
func (e *ChunkError) Error() string {
	text := fmt.Sprintf("%s (offsets %d to %d", e.Chunk.Key(), e.Chunk.First, e.Chunk.End-1)
	if len(e.Partitions) > 0 {
		text += " of " + joinSome(e.Partitions)
	}
	if len(e.Backups) > 0 {
		text += ", in backup " + joinSome(e.Backups)
	}
	return fmt.Sprintf("%s): %v", text, e.Err)
}

// Unwrap returns Err.
func (e *ChunkError) Unwrap() error { return e.Err }

// errorList is like the result of errors.Join, but its errors stay apart on one line.
type errorList []error

// Error separates the errors with semicolons.
func (l errorList) Error() string {
	return strings.ReplaceAll(errors.Join(l...).Error(), "\n", "; ")
}

// Unwrap returns the errors.
func (l errorList) Unwrap() []error { return l }

func joinSome(names []string) string { return JoinFirst(names, namesShownMax) }

// JoinFirst lists at most limit names, and says how many more there are.
func JoinFirst(names []string, limit int) string {
	if more := len(names) - limit; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), more)
	}
	return strings.Join(names, ", ")
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrDamaged, fmt.Errorf(format, args...))
}

func newerFormat(version int) error {
	return fmt.Errorf("%w: it has version %d, and this program reads up to version %d; "+
		"use a newer release of chronos", ErrNewerFormat, version, formatVersion)
}
