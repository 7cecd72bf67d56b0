package validator

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Convert gives a producer's records the form in which consumers get them: the codec of the
// topic's compression.type, and an accepted header beside each message id that counts, by which a
// copy is known. All that go to the partition log as they were sent come by here, whole batches and
// plain parts. hasIDs says that some have message ids. A batch that needs neither is returned as it
// is.
//
// The limit of its bytes holds if the codec changes. It is about what was sent, not about what is
// added.
func (v *Validator) Convert(
	b batch.Batch, cfg *metadata.TopicConfig, hasIDs bool, limits *Limits,
) (batch.Batch, error) {
	shown, err := v.convert(b, cfg, hasIDs, *limits)
	if limits.cost == nil && errors.Is(err, compression.ErrBomb) { // No Walk has measured the batch.
		limits.exceed(new(cost))
		return v.convert(b, cfg, hasIDs, *limits)
	}
	return shown, err
}

func (v *Validator) convert(
	b batch.Batch, cfg *metadata.TopicConfig, hasIDs bool, limits Limits,
) (shown batch.Batch, err error) {
	codec, level, fixed := cfg.Codec()
	if !fixed {
		codec, level = b.Codec(), 0
	}
	if !hasIDs && codec == b.Codec() {
		return b, nil
	}
	defer v.Inflate(b, limits)()
	added := 0
	if hasIDs {
		o := batch.AcceptOptions{Codec: codec, Level: level, InflateLimit: StoredBytesMax}
		if !b.IsTransactional() { // The message ids of transactions are known from the staging log.
			o.Attributes = batch.AttrMessageIDs
		}
		shown, added, err = batch.AcceptMessageIDs(b, o)
	} else {
		shown, err = batch.Recompress(b, codec, level, limits.inflated)
	}
	if err != nil {
		return nil, limits.explain(b, err)
	}
	if codec != b.Codec() && len(shown)-added > limits.Bytes {
		return nil, fmt.Errorf("%w: the batch has %d bytes under compression.type=%s, the limit is %d",
			batch.ErrTooLarge, len(shown), cfg.CompressionType, limits.Bytes)
	}
	return shown, nil
}
