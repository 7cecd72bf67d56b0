package validator

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/chronosdb/chronosdb/log/batch"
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
type Validator struct{ usual, large chan struct{} }

// New has places for large batches on half of the processors: each is work for one of
// them, and the other half is for those who send little.
func New() *Validator {
	return &Validator{
		usual: make(chan struct{}, inflatingMax),
		large: make(chan struct{}, max(1, runtime.NumCPU()/2)),
	}
}

// Walk opens a batch in r and looks at every record once; limits learns what it holds. The caller
// calls release when it has closed r, also after an error.
func (v *Validator) Walk(
	r *batch.Reader, b batch.Batch, cfg *metadata.TopicConfig, limits *Limits,
) (sum batch.ControlSummary, release func(), err error) {
	if release, err = v.inflateFirst(r, b, limits.inflated); err == nil {
		sum, err = r.Walk(ControlNames(cfg), limits.headers)
	}
	if err != nil {
		return sum, release, limits.explain(b, err)
	}
	limits.Holds = sum.Bytes
	return sum, release, nil
}

// CheckRecords applies those rules of the topic that are about single records. to names the
// partition in a *KeylessError.
func (v *Validator) CheckRecords(
	b batch.Batch, cfg *metadata.TopicConfig, sum batch.ControlSummary, to func() string,
) error {
	if b.Codec() != compression.None && int64(sum.Largest) > cfg.MaxDecompressedBytes {
		return &batch.RecordError{Index: sum.LargestAt, Err: fmt.Errorf(
			"%w: it has %d bytes, the topic's %s is %d", batch.ErrInvalid, sum.Largest,
			metadata.ConfigMaxDecompressedBytes, cfg.MaxDecompressedBytes)}
	}
	if sum.NullKeys > 0 && cfg.CleanupCompact {
		return v.keyless(b, sum, to())
	}
	return nil
}

// keyless finds the records without a key, for the answer.
func (v *Validator) keyless(b batch.Batch, sum batch.ControlSummary, to string) error {
	e := &KeylessError{Partition: to, Count: sum.NullKeys}
	defer v.Inflate(b, sum.Bytes)()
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

// Inflate holds a place among those that may inflate a compressed batch at the same time, which
// holds so many bytes at most.
func (v *Validator) Inflate(b batch.Batch, bytes int) (release func()) {
	if b.Codec() == compression.None {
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
// Inflate gives them. One that turns out to be large begins again among its like.
func (v *Validator) inflateFirst(
	r *batch.Reader, b batch.Batch, limit int,
) (release func(), err error) {
	first := min(limit, inflatedUsualBytes)
	release = v.Inflate(b, first)
	if err = r.Reset(b, first); first == limit || !errors.Is(err, compression.ErrBomb) {
		return release, err
	}
	release()
	release = v.Inflate(b, limit)
	return release, r.Reset(b, limit)
}

// ControlNames are the topic's own control headers.
func ControlNames(cfg *metadata.TopicConfig) batch.ControlNames {
	return batch.ControlNames{
		Ts: cfg.ScheduleHeaderTs, NoSchedules: !cfg.ScheduleEnable, NoMessageIDs: !cfg.DedupEnable,
	}
}
