package dedup

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// batchBytesMax is the size at which a Builder is full.
const batchBytesMax = 1 << 20

// Builder builds the staging-log batches that preserve the message IDs of deleted records
// (batch.KindMessageIDs). Each ID becomes a record with the ID as key, no value, and the append
// time as timestamp. The batch's maximum timestamp thus shows when all its IDs have expired. The
// zero value is empty, and a Builder can be reused.
type Builder struct{ b batch.Builder }

// Add adds an ID. An error leaves the Builder unchanged.
func (b *Builder) Add(id []byte, appended UnixMs) error {
	if b.b.Count() == 0 {
		b.b.Reset(batch.BuilderOptions{
			Attributes: batch.KindMessageIDs.Attributes(), BaseTimestamp: appended,
		}.NoProducer())
	}
	return b.b.Append(batch.RecordFields{TimestampMs: appended, Key: id})
}

// Count returns the number of IDs so far.
func (b *Builder) Count() int { return b.b.Count() }

// IsFull reports whether the caller should call Build.
func (b *Builder) IsFull() bool { return b.b.Len() >= batchBytesMax }

// Build returns the batch and resets the Builder, which must not be empty.
func (b *Builder) Build() (batch.Batch, error) {
	out, err := b.b.Build(nil)
	b.b.Reset(batch.BuilderOptions{})
	return out, err
}

// Each calls fn for every ID of a batch that a Builder made and whose CRC was checked. The ID is
// valid until fn returns.
func Each(b batch.Batch, fn func(id []byte, appended UnixMs) error) error {
	if b.Kind() != batch.KindMessageIDs || b.Codec() != compression.None {
		return fmt.Errorf("%w: the batch at staging offset %d is not a message-ID batch",
			batch.ErrInvalid, b.BaseOffset())
	}
	var r batch.Reader
	if err := r.Reset(b, 0); err != nil {
		return err
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err == nil && ok {
			err = fn(rec.Key, b.Timestamp(rec))
		}
		if err != nil {
			return fmt.Errorf("message IDs at staging offset %d: %w", b.BaseOffset(), err)
		}
		if !ok {
			return nil
		}
	}
}
