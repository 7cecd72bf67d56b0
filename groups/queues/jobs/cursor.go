package jobs

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// cursor is the place at which a list or a redrive continues. An empty topic stands for the
// dead-letter topic.
type cursor struct {
	topic     string
	partition int32
	offset    batch.Offset
}

// cursorHeaderBytes is the size of the partition and the offset, which the topic follows.
const cursorHeaderBytes = 4 + 8

// String encodes the cursor for a client.
func (c cursor) String() string {
	b := binary.BigEndian.AppendUint32(nil, uint32(c.partition))
	b = binary.BigEndian.AppendUint64(b, uint64(c.offset))
	return base64.RawURLEncoding.EncodeToString(append(b, c.topic...))
}

// parseCursor returns the zero cursor for an empty text.
func parseCursor(text string) (c cursor, _ error) {
	if text == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < cursorHeaderBytes {
		return c, ErrBadCursor
	}
	c.partition = int32(binary.BigEndian.Uint32(b))
	c.offset = batch.Offset(binary.BigEndian.Uint64(b[4:]))
	c.topic = string(b[cursorHeaderBytes:])
	if c.partition < 0 || c.offset < 0 {
		return c, ErrBadCursor
	}
	return c, nil
}

// startIn returns the first offset of a partition that is not before the cursor.
func (c cursor) startIn(topic string, partition int32) batch.Offset {
	switch cmp.Or(strings.Compare(topic, c.topic), cmp.Compare(partition, c.partition)) {
	case -1:
		return math.MaxInt64
	case 0:
		return c.offset
	default:
		return 0
	}
}
