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

// cursor marks where the next page of a list begins.
type cursor struct {
	topic     string
	partition int32
	key       entry.Key // the first value that has not been scanned
	byID      bool      // the list is sorted by id instead of key
	byDue     bool      // the list is sorted by key.Due first, and then like any other
	id        string    // the first value that has not been scanned
}

// The first byte of an encoded cursor selects one of these layouts.
const (
	cursorByKey = 1 // partition, key, topic
	cursorByID  = 2 // partition, length of the topic, topic, ID
	cursorByDue = 3 // like cursorByKey
)

// compare returns -1, 0 or 1 if the cursor is before, in or after a partition.
func (c *cursor) compare(part *partition.Partition) int {
	return cmp.Or(strings.Compare(c.topic, part.Topic()), cmp.Compare(c.partition, part.Index()))
}

// less compares two cursors in the same partition.
func (c *cursor) less(o cursor) bool {
	if c.byID {
		return c.id < o.id
	}
	return c.key.Less(o.key)
}

// text encodes the cursor for a client.
func (c *cursor) text() string {
	be := binary.BigEndian
	if c.byID {
		b := be.AppendUint32([]byte{cursorByID}, uint32(c.partition))
		b = append(append(b, byte(len(c.topic))), c.topic...) // a name has 249 bytes at most
		return base64.RawURLEncoding.EncodeToString(append(b, c.id...))
	}
	b := be.AppendUint32([]byte{cursorByKey}, uint32(c.partition))
	if c.byDue {
		b[0] = cursorByDue
	}
	b = be.AppendUint64(b, uint64(c.key.Due))
	b = be.AppendUint32(b, uint32(c.key.Epoch))
	b = be.AppendUint64(b, uint64(c.key.Offset))
	b = be.AppendUint32(b, uint32(c.key.Occurrence))
	return base64.RawURLEncoding.EncodeToString(append(b, c.topic...))
}

// parseCursor decodes the output of text.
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
	case (b[0] == cursorByKey || b[0] == cursorByDue) && len(b) > fixed:
		c.partition, c.byDue = int32(be.Uint32(b[1:])), b[0] == cursorByDue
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
	return fmt.Errorf("%w: %.80q; pass next_cursor unchanged, with the same filter",
		ErrBadCursor, text)
}
