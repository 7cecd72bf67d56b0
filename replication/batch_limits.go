package replication

import (
	"errors"
	"fmt"
	"math"
	"runtime"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// inflatedRatio times its own size is what a compressed batch may inflate to where its topic's
// max.message.bytes is less. Work grows with the bytes that come out, and the sender pays only for
// those that go in. Ordinary logs shrink to a tenth or a thirtieth.
const inflatedRatio = 100

// headersPerByte is how many headers a batch may have for each byte that was sent. No codec makes a
// record smaller than a byte or so, as each has an offset of its own: records that have dozens of
// headers, and are all the same, stay below it.
const headersPerByte = 64

// inflatedUsualBytes is what the records of nearly all batches take at most, inflated.
const inflatedUsualBytes = 4 << 20

// batchLimits are what one batch may take, with its header and inflated, and what it does take
// inflated: at most holds. headers is how many its records may have together.
type batchLimits struct{ bytes, inflated, holds, headers int }

// limitsOf returns the limits of a batch that a producer sends.
func limitsOf(b batch.Batch, cfg *metadata.TopicConfig) batchLimits {
	// At least 1: to package batch, 0 is no limit.
	l := batchLimits{bytes: int(max(cfg.MaxMessageBytes, 1)), headers: headersPerByte * len(b)}
	l.inflated = min(max(l.bytes, inflatedRatio*len(b)), inflatedBatchBytesMax)
	l.holds = l.inflated
	return l
}

// limitsOfAccepted are those of a part of a batch that was accepted before: none but what is
// bearable.
func limitsOfAccepted(whole batchLimits) batchLimits {
	return batchLimits{bytes: math.MaxInt, inflated: inflatedBatchBytesMax, holds: whole.holds}
}

// explain says to whoever sent a batch that inflates beyond its limit what to do.
func (l batchLimits) explain(b batch.Batch, err error) error {
	if !errors.Is(err, batch.ErrBomb) {
		return err
	}
	return fmt.Errorf("%w, which is what a batch of %d bytes in %s may hold in this topic; send "+
		"fewer records at a time, or send them uncompressed", err, len(b), b.Codec())
}

// Validator applies the rules of a topic to batches. All partitions of a node share one: it bounds
// how many compressed batches are inflated at once, and so the memory that small frames full of
// zeros can take.
type Validator struct{ usual, large chan struct{} }

// NewValidator has places for large batches on half of the processors: each is work for one of
// them, and the other half is for those who send little.
func NewValidator() *Validator {
	return &Validator{
		usual: make(chan struct{}, inflatingMax),
		large: make(chan struct{}, max(1, runtime.NumCPU()/2)),
	}
}

// inflate holds a place among those that may inflate a compressed batch at the same time, which
// holds so many bytes at most.
func (v *Validator) inflate(b batch.Batch, bytes int) (release func()) {
	if b.Codec() == batch.None {
		return func() {}
	}
	places := v.usual
	if bytes > inflatedUsualBytes {
		places = v.large
	}
	places <- struct{}{}
	return func() { <-places }
}

// inflateFirst opens a batch of which nobody knows yet what it holds, while it has a place as
// inflate gives them. One that turns out to be large begins again among its like.
func (v *Validator) inflateFirst(
	r *batch.Reader, b batch.Batch, limit int,
) (release func(), err error) {
	first := min(limit, inflatedUsualBytes)
	release = v.inflate(b, first)
	if err = r.Reset(b, first); first == limit || !errors.Is(err, batch.ErrBomb) {
		return release, err
	}
	release()
	release = v.inflate(b, limit)
	return release, r.Reset(b, limit)
}

// walk opens a batch in r and looks at every record once; limits learns what it holds. The caller
// calls release when it has closed r, also after an error.
func (v *Validator) walk(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *batchLimits,
) (sum batch.ControlSummary, release func(), err error) {
	if release, err = v.inflateFirst(r, b, limits.inflated); err == nil {
		sum, err = r.WalkWithin(controlNames(cfg), limits.headers)
	}
	if err != nil {
		return sum, release, limits.explain(b, err)
	}
	limits.holds = sum.Bytes
	return sum, release, nil
}
