package objectstore

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

var (
	// ErrNotFound means that no object has the key.
	ErrNotFound = errors.New("no such object")
	// ErrExists means that PutIfAbsent has found an object with the key.
	ErrExists = errors.New("the object already exists")
	// ErrDenied means that the credentials are wrong, or do not allow the operation.
	ErrDenied = errors.New("access denied")
	// ErrFull means that the disk is full, or that a quota is exhausted.
	ErrFull = errors.New("no space left")
)

// Store is a set of objects. A key is a relative path with slashes, without "." or ".." elements.
// An object appears whole or not at all, and every later call sees a finished change. The methods
// are safe for concurrent use, retry transient failures, and name the object in their errors.
type Store interface {
	// Put durably creates or replaces an object. It does not keep data after it has returned.
	Put(ctx context.Context, key string, data []byte) error
	// PutIfAbsent is like Put, but fails with ErrExists instead of replacing an object.
	PutIfAbsent(ctx context.Context, key string, data []byte) error
	// Get opens an object. The error is ErrNotFound if there is none.
	Get(ctx context.Context, key string) (io.ReadCloser, error)
	// GetRange reads n bytes from an offset, or fewer if the object ends first. The error is
	// ErrNotFound if there is no object. The caller owns the result, and may give it to bufpool.
	GetRange(ctx context.Context, key string, at int64, n int) ([]byte, error)
	// List yields the objects whose keys begin with prefix, in any order. The prefix is empty or ends
	// with a slash. The sequence ends after an error.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
	// Delete durably removes an object. It succeeds if there is none.
	Delete(ctx context.Context, key string) error
	// String returns the directory or URL, without credentials.
	String() string
}

// Object describes a stored object.
type Object struct {
	Key   string
	Bytes int64
	// Modified is the time of the last Put, by the store's clock.
	Modified time.Time
}

// Limited is a Store that can report its free space.
type Limited interface {
	// FreeBytes returns the space that is left for new objects. ok is false if that is unknown.
	FreeBytes() (free int64, ok bool)
}
