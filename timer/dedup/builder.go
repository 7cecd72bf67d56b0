package dedup

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// batchBytesMax is from which size on a Builder is full.
const batchBytesMax = 1 << 20

// Builder makes the batches of a staging log that hold ids of records which are not in the logs any
// more (batch.KindMessageIDs): one record for each id, with the id as its key, no value, and the
// time of its append as its timestamp. The greatest timestamp in the batch's header says when all
// of them have expired. A Builder can be used again; its zero value is empty.
type Builder struct{ b batch.Builder }

// Add takes an id. After an error the Builder is as before.
func (b *Builder) Add(id []byte, appended UnixMs) error {
	if b.b.Count() == 0 {
		b.b.Reset(batch.BuilderOptions{
			Attributes: batch.KindMessageIDs.Attributes(), BaseTimestamp: appended,
		}.NoProducer())
	}
	return b.b.Append(batch.RecordFields{TimestampMs: appended, Key: id})
}

// Count returns the number of ids so far.
func (b *Builder) Count() int { return b.b.Count() }

// IsFull says that it is time to Build.
func (b *Builder) IsFull() bool { return b.b.Len() >= batchBytesMax }

// Build returns the batch, and empties the Builder. There must be an id in it.
func (b *Builder) Build() (batch.Batch, error) {
	out, err := b.b.Build(nil)
	b.b.Reset(batch.BuilderOptions{})
	return out, err
}

// Each calls fn for every id of a batch that a Builder made and whose CRC was checked. The id is
// valid until fn returns.
func Each(b batch.Batch, fn func(id []byte, appended UnixMs) error) error {
	if b.Kind() != batch.KindMessageIDs || b.Codec() != compression.None {
		return fmt.Errorf("%w: the batch at staging offset %d has no message ids",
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
			return fmt.Errorf("message ids at staging offset %d: %w", b.BaseOffset(), err)
		}
		if !ok {
			return nil
		}
	}
}
