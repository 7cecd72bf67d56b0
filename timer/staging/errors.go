package staging

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// These errors report batches that cannot be decoded. They are returned wrapped with details.
var (
	// ErrBadDecision means that a staged record's decision is corrupt or has an unknown version.
	ErrBadDecision = errors.New("cannot decode the decision of a staged record")
	// ErrBadSettlement means that a settlement batch is corrupt or has an unknown version.
	ErrBadSettlement = errors.New("corrupt or unsupported settlement batch")
	// ErrBadCommand means that a command batch is corrupt or has an unknown version.
	ErrBadCommand = errors.New("corrupt or unsupported command batch")
)

// UnknownKind returns the error for a kind of staging-log batch that this version cannot replay.
func UnknownKind(b batch.Batch) error {
	return fmt.Errorf("%w: the batch at staging offset %d has kind %d; start the version that"+
		" wrote it, or a newer one", ErrBadDecision, b.BaseOffset(), b.Kind())
}
