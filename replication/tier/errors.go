package tier

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

var (
	// ErrUnavailable is part of every error about the store. Clients should retry.
	ErrUnavailable = errors.New("remote storage")
	// ErrDamaged means that an object is missing or corrupt.
	ErrDamaged = errors.New("an object is missing or corrupt")
	// ErrSuperseded means that the leadership, the state or the log has changed during an upload.
	ErrSuperseded = errors.New("the partition has changed during the upload")

	errNoStore = errors.New("this server was started without --remote-storage")
)

// storeError keeps only the text of its cause, so that no caller mistakes a full or failing store
// for a failure of the data directory.
func storeError(err error) error {
	switch {
	case err == nil, errors.Is(err, ErrUnavailable):
		return err
	case errors.Is(err, objectstore.ErrNotFound):
		return damaged("%s", err.Error())
	}
	return fmt.Errorf("%w: %s", ErrUnavailable, err.Error())
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %w: %s", ErrUnavailable, ErrDamaged, fmt.Sprintf(format, args...))
}

func ignoreDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return nil
	}
	return err
}

// PendingError means that a read needs a download, which goes on in the background.
type PendingError struct{ done context.Context }

// Error implements error.
func (e *PendingError) Error() string { return "the records are being read from remote storage" }

// Unwrap returns ErrUnavailable.
func (e *PendingError) Unwrap() error { return ErrUnavailable }

// Notify calls wake once the read is worth repeating, which may be at once. stop cancels the call.
func (e *PendingError) Notify(wake func()) (stop func() bool) {
	return context.AfterFunc(e.done, wake)
}

// AsPending returns the PendingError in err, or nil.
func AsPending(err error) *PendingError {
	pending, _ := errors.AsType[*PendingError](err)
	return pending
}

// Await repeats read until it needs no further download. If ctx ends first, it returns the last
// PendingError.
func Await(ctx context.Context, read func() error) error {
	for {
		err := read()
		pending := AsPending(err)
		if pending == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-pending.done.Done():
		case <-ctx.Done():
			return err
		}
	}
}
