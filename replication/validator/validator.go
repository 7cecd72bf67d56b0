package validator

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// inflatingMax bounds how many compressed batches of usual size are inflated at once. More would
// not be faster: it is work for a core each.
const inflatingMax = 4

// inflatedUsualBytes is what the records of nearly all batches take at most, inflated.
const inflatedUsualBytes = 4 << 20

// Validator applies the rules of a topic to batches. All partitions of a node share one: it bounds
// how many compressed batches are inflated at once, and so the memory that small frames full of
// zeros can take.
type Validator struct {
	clock   clock.Clock
	usual   chan struct{}   // has an element for each slot in use
	large   chan *largeSlot // the free slots
	staging chan struct{}   // has an element while a charged batch is staged
	charged atomic.Int64    // senders that wait in Charge
}

// New has places for large batches on half of the processors: each is work for one of
// them, and the other half is for those who send little.
func New(c clock.Clock) *Validator {
	v := &Validator{
		clock:   c,
		staging: make(chan struct{}, 1),
		usual:   make(chan struct{}, inflatingMax),
		large:   make(chan *largeSlot, max(1, runtime.NumCPU()/2)),
	}
	for range cap(v.large) {
		v.large <- new(largeSlot)
	}
	return v
}

// Walk opens a batch in r and looks at every record once; limits learns what it holds. The caller
// calls release when it has closed r, also after an error.
func (v *Validator) Walk(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *Limits,
) (sum batch.ControlSummary, release func(), err error) {
	usual := min(limits.inflated, inflatedUsualBytes)
	release = v.Inflate(b, Limits{Holds: usual})
	if err = r.Reset(b, usual); err == nil {
		sum, err = r.Walk(ControlNames(cfg), limits.headers)
	}
	if errors.Is(err, compression.ErrBomb) {
		r.Close()
		release()
		sum, release, err = v.walkLarge(r, b, cfg, limits)
	}
	if err != nil {
		return sum, release, limits.explain(b, err)
	}
	limits.Holds = sum.Bytes
	return sum, release, nil
}

// walkLarge is Walk for a batch that has turned out to be too much work for a usual slot.
func (v *Validator) walkLarge(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *Limits,
) (sum batch.ControlSummary, release func(), err error) {
	c := cmp.Or(limits.cost, new(cost))
	slot, release := v.acquireLarge(c)
	if err = r.ResetInto(slot.buffer(), b, max(limits.inflated, InflatedBytesMax)); err != nil {
		limits.exceed(c)
		return sum, release, err
	}
	if len(r.Records()) <= limits.inflated {
		if sum, err = r.Walk(ControlNames(cfg), limits.headers); !errors.Is(err, compression.ErrBomb) {
			return sum, release, err
		}
	}
	limits.exceed(c)
	sum, err = r.Walk(ControlNames(cfg), limits.headers)
	return sum, release, err
}

// CheckRecords applies those rules of the topic that are about single records. to names the
// partition in a *KeylessError.
func (v *Validator) CheckRecords(
	b batch.Batch, cfg *metadata.TopicConfig, sum batch.ControlSummary, limits Limits,
	to func() string,
) error {
	if b.Codec() != compression.None && int64(sum.Largest) > cfg.MaxDecompressedBytes {
		return &batch.RecordError{Index: sum.LargestAt, Err: fmt.Errorf(
			"%w: it has %d bytes, the topic's %s is %d", batch.ErrInvalid, sum.Largest,
			metadata.ConfigMaxDecompressedBytes, cfg.MaxDecompressedBytes)}
	}
	if sum.NullKeys > 0 && cfg.CleanupCompact {
		return v.keyless(b, sum, limits, to())
	}
	return nil
}

// keyless finds the records without a key, for the answer.
func (v *Validator) keyless(
	b batch.Batch, sum batch.ControlSummary, limits Limits, to string,
) error {
	e := &KeylessError{Partition: to, Count: sum.NullKeys}
	defer v.Inflate(b, limits)()
	r, err := batch.NewReader(b, InflatedBytesMax)
	if err != nil {
		return err
	}
	defer r.Close()
	for len(e.Records) < min(sum.NullKeys, keylessRecordsMax) {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return errors.Join(e, err)
		}
		if rec.Key == nil {
			e.Records = append(e.Records, r.Index())
		}
	}
	return e
}

// ControlNames are the topic's own control headers.
func ControlNames(cfg *metadata.TopicConfig) batch.ControlNames {
	return batch.ControlNames{
		Ts: cfg.ScheduleHeaderTs, NoSchedules: !cfg.ScheduleEnable, NoMessageIDs: !cfg.DedupEnable,
	}
}
