package names

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Batch are the names of a batch on its way to a log.
type Batch struct {
	Taken     []string // ids under which its records will wait
	Cancelled []string
	// Elsewhere says in which other partitions a record may wait under an id.
	Elsewhere map[string][]staging.Elsewhere
	// InTxn has the ids that its transaction has named before, with the other partitions in which.
	InTxn   map[string][]staging.Elsewhere
	Idle    []string // cancelled ids under which nothing waits
	Unasked []int32  // partitions that are offline
	// Declarations is nil unless a record recurs. Running has the jobs that they continue.
	Declarations staging.Declarations
	Running      map[string]staging.Running
}

// All returns the ids that are taken or cancelled.
func (n *Batch) All() []string {
	if len(n.Cancelled) == 0 {
		return n.Taken
	}
	return append(n.Taken[:len(n.Taken):len(n.Taken)], n.Cancelled...)
}

// OfRecords reads which ids the records of a batch take and cancel. recurs says that one of the
// records recurs.
func OfRecords(r *batch.Reader, cfg *metadata.TopicConfig, recurs bool) (n Batch, err error) {
	if recurs {
		n.Declarations = staging.Declarations{}
	}
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return n, err
		}
		control, _, err := batch.ParseControl(rec, validator.ControlNames(cfg))
		if err == nil && recurs {
			err = n.Declarations.Add(rec, &control, cfg.ScheduleHeaderTs)
		}
		if err != nil {
			return n, &batch.RecordError{Index: r.Index(), Err: err}
		}
		if control.ID != nil {
			n.Taken = append(n.Taken, string(control.ID))
		}
		if control.Cancel != nil {
			n.Cancelled = append(n.Cancelled, string(control.Cancel))
		}
	}
}

// OfStaged reads them from a staged batch.
func OfStaged(b batch.Batch, recurs bool) (n Batch, err error) {
	err = staging.EachName(b, func(id []byte, cancels bool) {
		if cancels {
			n.Cancelled = append(n.Cancelled, string(id))
		} else {
			n.Taken = append(n.Taken, string(id))
		}
	})
	if err == nil && recurs {
		n.Declarations, err = staging.DeclarationsOf(b)
	}
	return n, err
}

// Hashes returns what schedules know ids by.
func Hashes(ids []string) []uint64 {
	hashes := make([]uint64, len(ids))
	for i, id := range ids {
		hashes[i] = staging.HashName(id)
	}
	return hashes
}

// PlacesOf is for staging.Plan.
func PlacesOf(byID map[string][]staging.Elsewhere) func(id string) []staging.Elsewhere {
	if len(byID) == 0 {
		return nil
	}
	return func(id string) []staging.Elsewhere { return byID[id] }
}

// WithPlace adds a partition to the places of an id, once: a batch may have the id twice.
func WithPlace(places []staging.Elsewhere, e staging.Elsewhere) []staging.Elsewhere {
	if len(places) > 0 && places[len(places)-1].Partition == e.Partition {
		return places
	}
	return append(places, e)
}
