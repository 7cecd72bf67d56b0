package validator

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Convert returns a batch in the form in which the partition log stores it. It applies the topic's
// compression.type. If hasIDs is set, it also adds the "accepted" header to each new message ID,
// which lets the server recognize forwarded records later. A batch that needs neither change is
// returned as it is. Every produced batch or plain part passes through Convert.
//
// If the codec changes, the size limit is checked again. The added headers do not count towards it.
// The result may use the memory of buffer, which may be nil.
func (v *Validator) Convert(
	buffer []byte, b batch.Batch, cfg *metadata.TopicConfig, hasIDs bool, limits *Limits,
) (batch.Batch, error) {
	converted, err := v.convert(buffer, b, cfg, hasIDs, *limits)
	if limits.cost == nil && errors.Is(err, compression.ErrBomb) { // No Walk has measured the batch.
		limits.exceed(new(cost))
		return v.convert(buffer, b, cfg, hasIDs, *limits)
	}
	return converted, err
}

func (v *Validator) convert(
	buffer []byte, b batch.Batch, cfg *metadata.TopicConfig, hasIDs bool, limits Limits,
) (converted batch.Batch, err error) {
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
		o.Buffer = buffer
		if !b.IsTransactional() { // Recovery finds a transaction's message IDs in the staging log.
			o.Attributes = batch.AttrMessageIDs
		}
		converted, added, err = batch.AcceptMessageIDs(b, o)
	} else {
		converted, err = batch.Recompress(b, codec, level, limits.inflatedMax)
	}
	if err != nil {
		return nil, limits.explain(b, err)
	}
	if codec != b.Codec() && len(converted)-added > limits.Bytes {
		return nil, fmt.Errorf("%w: the batch has %d bytes under compression.type=%s, the limit is %d",
			batch.ErrTooLarge, len(converted), cfg.CompressionType, limits.Bytes)
	}
	return converted, nil
}
