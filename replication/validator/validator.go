package validator

import (
	"cmp"
	"errors"
	"runtime"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// inflatingMax bounds the concurrent decompressions of ordinary batches. Each occupies a core, so
// more would not be faster.
const inflatingMax = 4

// inflatedUsualBytes is the decompressed size up to which a batch counts as ordinary.
const inflatedUsualBytes = 4 << 20

// Validator applies a topic's config to batches. All partitions of a node share one Validator. It
// bounds the number of concurrent decompressions, and so the memory that small but highly
// compressed requests can take.
type Validator struct {
	clock   clock.Clock
	usual   chan struct{}   // has an element for each slot in use
	large   chan *largeSlot // the free slots
	staging chan struct{}   // has an element while a charged batch is staged
	charged atomic.Int64    // senders that wait in Charge
}

// New returns a Validator. Large batches may occupy at most half of the processors, which leaves
// the other half to ordinary clients.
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

// Walk opens a batch in r, reads every record, and stores the decompressed size in limits. The
// caller must close r and then call release, even after an error.
func (v *Validator) Walk(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *Limits,
) (sum batch.ControlSummary, release func(), err error) {
	usual := min(limits.inflatedMax, inflatedUsualBytes)
	release = v.Inflate(b, Limits{InflatedBytes: usual})
	if err = r.Reset(b, usual); err == nil {
		sum, err = r.WalkIDs(ControlNames(cfg), limits.headers)
	}
	if errors.Is(err, compression.ErrBomb) {
		r.Close()
		release()
		sum, release, err = v.walkLarge(r, b, cfg, limits)
	}
	if err != nil {
		return sum, release, limits.explain(b, err)
	}
	limits.InflatedBytes = sum.Bytes
	return sum, release, nil
}

// walkLarge repeats Walk in a large slot, for a batch that has exceeded the ordinary limits.
func (v *Validator) walkLarge(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *Limits,
) (sum batch.ControlSummary, release func(), err error) {
	c := cmp.Or(limits.cost, new(cost))
	slot, release := v.acquireLarge(c)
	if err = r.ResetInto(slot.buffer(), b, max(limits.inflatedMax, InflatedBytesMax)); err != nil {
		limits.exceed(c)
		return sum, release, err
	}
	if len(r.Records()) <= limits.inflatedMax {
		if sum, err = r.WalkIDs(ControlNames(cfg), limits.headers); !errors.Is(err, compression.ErrBomb) {
			return sum, release, err
		}
	}
	limits.exceed(c)
	sum, err = r.WalkIDs(ControlNames(cfg), limits.headers)
	return sum, release, err
}

// ControlNames returns the topic's settings for control headers.
func ControlNames(cfg *metadata.TopicConfig) batch.ControlNames {
	return batch.ControlNames{
		Ts: cfg.ScheduleHeaderTs, NoSchedules: !cfg.ScheduleEnable, NoMessageIDs: !cfg.DedupEnable,
	}
}
