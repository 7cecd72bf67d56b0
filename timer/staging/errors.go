package staging

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
)

// The errors of batches that cannot be read. Each comes wrapped in a sentence that says what, which
// and what to do.
var (
	// ErrBadDecision: a staged record's decision is damaged, or of a version not known here.
	ErrBadDecision = errors.New("decision of a staged record cannot be read")
	// ErrBadSettlement: a settlement batch is damaged, or of a version not known here.
	ErrBadSettlement = errors.New("settlement cannot be read")
	// ErrBadCommand: a command batch is damaged, or of a version not known here.
	ErrBadCommand = errors.New("command cannot be read")
)

// UnknownKind refuses a batch of the staging log that this version cannot replay.
func UnknownKind(b batch.Batch) error {
	return fmt.Errorf("%w: the batch at staging offset %d has kind %d; start the version that"+
		" wrote it, or a newer one", ErrBadDecision, b.BaseOffset(), b.Kind())
}
