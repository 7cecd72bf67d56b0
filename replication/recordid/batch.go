package recordid

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Batch holds the schedule IDs of a batch that is being appended, and the results of looking them
// up.
type Batch struct {
	Scheduled []string // the IDs of the batch's scheduled records
	Cancelled []string
	// Superseded maps an ID to the other partitions that may have a pending record with that ID.
	Superseded map[string][]staging.SupersededRef
	// Jobs maps an ID that the batch cancels or replaces to the other partitions in which a share
	// group may have a job with it, now or when the propagation arrives.
	Jobs map[string][]staging.SupersededRef
	// Marks has those of the partitions that have forgotten the IDs of older jobs.
	Marks []staging.Mark
	// InTxn has the IDs that the batch's transaction has used before, each with the other partitions
	// in which it was used.
	InTxn     map[string][]staging.SupersededRef
	Unmatched []string // cancelled IDs that match no pending record
	// Declarations is nil unless the batch has a recurring record. Running has the existing jobs that
	// the declarations continue.
	Declarations staging.Declarations
	Running      map[string]staging.Running
	// Successors has the records that name a parent.
	Successors []staging.Successor
	// Recurring maps a scheduled ID to the partition in which a recurring record is pending with it.
	Recurring map[string]int32
}

// All returns the scheduled IDs followed by the cancelled IDs.
func (n *Batch) All() []string {
	if len(n.Cancelled) == 0 {
		return n.Scheduled
	}
	return append(n.Scheduled[:len(n.Scheduled):len(n.Scheduled)], n.Cancelled...)
}

// AddRecurring notes that a recurring record is pending with a scheduled ID.
func (n *Batch) AddRecurring(id string, partition int32) {
	if n.Recurring == nil {
		n.Recurring = map[string]int32{}
	}
	n.Recurring[id] = partition
}

// OfRecords reads the schedule IDs that a produced batch schedules and cancels. sum is the result
// of the walk over r.
func OfRecords(
	r *batch.Reader, cfg *metadata.TopicConfig, sum *batch.ControlSummary,
) (n Batch, err error) {
	recurs := sum.Recurring > 0
	listed, _ := r.ListedIDs()
	if listed != nil && !recurs && sum.Cancels+sum.Parents == 0 {
		return Batch{Scheduled: listed}, nil
	}
	n.Scheduled = listed
	if recurs {
		n.Declarations = make(staging.Declarations, len(listed))
	}
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return n, err
		}
		names := validator.ControlNames(cfg)
		control, err := staging.ParseControl(rec, names)
		if err == nil && recurs {
			rec.Headers = control.Normalize(rec.Headers, names) // It is compared with a staged record.
			err = n.Declarations.Add(rec, &control, cfg.ScheduleHeaderTs)
		}
		if err == nil {
			err = n.addSuccessor(&control)
		}
		if err != nil {
			return n, &batch.RecordError{Index: r.Index(), Err: err}
		}
		if control.ID != nil && listed == nil {
			n.Scheduled = append(n.Scheduled, string(control.ID))
		}
		if control.Cancel != nil {
			n.Cancelled = append(n.Cancelled, string(control.Cancel))
		}
	}
}

func (n *Batch) addSuccessor(c *batch.Control) error {
	if c.Parent == nil {
		return nil
	}
	s, err := staging.SuccessorOf(c)
	n.Successors = append(n.Successors, s)
	return err
}

// OfStaged is like OfRecords, for a batch of the staging log.
func OfStaged(b batch.Batch, recurs bool) (n Batch, err error) {
	err = staging.EachScheduleID(b, func(id []byte, cancels bool) {
		if cancels {
			n.Cancelled = append(n.Cancelled, string(id))
		} else {
			n.Scheduled = append(n.Scheduled, string(id))
		}
	})
	if err == nil && recurs {
		n.Declarations, err = staging.DeclarationsOf(b)
	}
	return n, err
}

// Hashes returns the hashes by which a schedule indexes the IDs.
func Hashes(ids []string) []uint64 {
	hashes := make([]uint64, len(ids))
	for i, id := range ids {
		hashes[i] = staging.HashIDString(id)
	}
	return hashes
}

// RefsOf adapts a map to the lookup function that package staging expects. It returns nil for an
// empty map.
func RefsOf(byID map[string][]staging.SupersededRef) func(id string) []staging.SupersededRef {
	if len(byID) == 0 {
		return nil
	}
	return func(id string) []staging.SupersededRef { return byID[id] }
}

// AppendRef appends e unless the last reference is to the same partition, which happens if a batch
// has an ID twice.
func AppendRef(refs []staging.SupersededRef, e staging.SupersededRef) []staging.SupersededRef {
	if EndsWith(refs, e.Partition) {
		return refs
	}
	return append(refs, e)
}

// EndsWith reports whether the last reference is to a partition.
func EndsWith(refs []staging.SupersededRef, partition int32) bool {
	return len(refs) > 0 && refs[len(refs)-1].Partition == partition
}

// SupersedeJobs adds Jobs to Superseded, so that the propagation reaches those partitions too.
func (n *Batch) SupersedeJobs() {
	if n.Superseded == nil {
		n.Superseded = make(map[string][]staging.SupersededRef, len(n.Jobs))
	}
	for id, jobs := range n.Jobs {
		refs := slices.Concat(n.Superseded[id], jobs)
		slices.SortStableFunc(refs,
			func(a, b staging.SupersededRef) int { return cmp.Compare(a.Partition, b.Partition) })
		n.Superseded[id] = slices.CompactFunc(refs,
			func(a, b staging.SupersededRef) bool { return a.Partition == b.Partition })
	}
}
