package pending

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// cursor says where a page ended.
type cursor struct {
	topic     string
	partition int32
	key       entry.Key // the smallest one that was not looked at
	byID      bool      // the list goes by ids instead of keys
	id        string    // the smallest one that was not looked at
}

// The forms of a cursor, as its first byte.
const (
	cursorByKey = 1 // partition, key, topic
	cursorByID  = 2 // partition, length of the topic's name, that, id
)

// compare says whether the cursor is behind a partition (1), in it (0), or before it.
func (c *cursor) compare(in *partition.Partition) int {
	return cmp.Or(strings.Compare(c.topic, in.Topic()), cmp.Compare(c.partition, in.Index()))
}

// less says whether one place in a partition is before another.
func (c *cursor) less(o cursor) bool {
	if c.byID {
		return c.id < o.id
	}
	return c.key.Less(o.key)
}

// text is what a client gets, and sends back.
func (c *cursor) text() string {
	be := binary.BigEndian
	if c.byID {
		b := be.AppendUint32([]byte{cursorByID}, uint32(c.partition))
		b = append(append(b, byte(len(c.topic))), c.topic...) // a name has 249 bytes at most
		return base64.RawURLEncoding.EncodeToString(append(b, c.id...))
	}
	b := be.AppendUint32([]byte{cursorByKey}, uint32(c.partition))
	b = be.AppendUint64(b, uint64(c.key.Due))
	b = be.AppendUint32(b, uint32(c.key.Epoch))
	b = be.AppendUint64(b, uint64(c.key.Offset))
	b = be.AppendUint32(b, uint32(c.key.Occurrence))
	return base64.RawURLEncoding.EncodeToString(append(b, c.topic...))
}

// parseCursor reads what text wrote.
func parseCursor(text string) (c cursor, err error) {
	if text == "" {
		return c, nil
	}
	const head, fixed = 1 + 4, 1 + 4 + 8 + 4 + 8 + 4
	be := binary.BigEndian
	b, err := base64.RawURLEncoding.DecodeString(text)
	switch {
	case err != nil || len(b) <= head:
		return c, badCursor(text)
	case b[0] == cursorByKey && len(b) > fixed:
		c.partition = int32(be.Uint32(b[1:]))
		c.key.Due = timer.UnixMs(be.Uint64(b[5:]))
		c.key.Epoch = batch.LeaderEpoch(be.Uint32(b[13:]))
		c.key.Offset = timer.Offset(be.Uint64(b[17:]))
		c.key.Occurrence = entry.Occurrence(be.Uint32(b[25:]))
		c.topic = string(b[fixed:])
		return c, nil
	case b[0] == cursorByID && b[head] > 0 && len(b) > head+1+int(b[head]):
		c.partition, c.byID = int32(be.Uint32(b[1:])), true
		topic := b[head+1:]
		c.topic, c.id = string(topic[:b[head]]), string(topic[b[head]:])
		return c, nil
	default:
		return c, badCursor(text)
	}
}

func badCursor(text string) error {
	return fmt.Errorf("%w: %.80q; send back next_cursor as it came, with the same filter",
		ErrBadCursor, text)
}
