package pending

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer"
)

const (
	// seenSeparator does not occur in the cursor of a list.
	seenSeparator = "~"
	// seenBytesMax leaves room for the filter in the 64 KiB of a request.
	seenBytesMax = 32 << 10
)

// MoveCursor continues a bulk move. If the move makes a recurring record due, its next run appears
// later in the same list. Moving that run too would use up the record's future runs without end, so
// the cursor remembers the recurring records that the move has seen. The zero value is the start.
type MoveCursor struct {
	List string // the cursor of the list
	seen []offsetSpan
}

// offsetSpan holds the staging offsets from first up to end. All runs of a record have one offset.
type offsetSpan struct {
	partition  int32
	first, end timer.Offset
}

// ParseMoveCursor decodes the output of String. It also accepts the cursor of a list.
func ParseMoveCursor(text string) (c MoveCursor, _ error) {
	list, encoded, _ := strings.Cut(text, seenSeparator)
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	isValid := err == nil
	next := func(most int64) int64 {
		n, size := binary.Uvarint(raw)
		raw, isValid = raw[max(size, 0):], isValid && size > 0 && n <= uint64(most)
		return int64(n)
	}
	for last := (offsetSpan{}); isValid && len(raw) > 0; {
		if step := next(math.MaxInt32 - int64(last.partition)); step > 0 {
			last = offsetSpan{partition: last.partition + int32(step)}
		}
		last.first = last.end + timer.Offset(next(math.MaxInt64-int64(last.end)))
		last.end = last.first + timer.Offset(next(math.MaxInt64-int64(last.first)))
		c.seen = append(c.seen, last)
	}
	c.List = list
	if !isValid {
		return MoveCursor{}, badCursor(text)
	}
	return c, nil
}

// String encodes the cursor for a client.
func (c MoveCursor) String() string {
	if len(c.seen) == 0 {
		return c.List
	}
	var raw []byte
	var last offsetSpan
	for _, s := range c.seen {
		raw = binary.AppendUvarint(raw, uint64(s.partition-last.partition))
		if s.partition > last.partition {
			last.end = 0
		}
		raw = binary.AppendUvarint(raw, uint64(s.first-last.end))
		raw, last = binary.AppendUvarint(raw, uint64(s.end-s.first)), s
	}
	return c.List + seenSeparator + base64.RawURLEncoding.EncodeToString(raw)
}

// HasSeen reports whether the move has already handled this or an earlier run of a record.
func (c MoveCursor) HasSeen(r *Record) bool {
	at := r.Position.Offset
	i, _ := slices.BinarySearchFunc(c.seen, at, func(s offsetSpan, at timer.Offset) int {
		return cmp.Or(cmp.Compare(s.partition, r.Partition), cmp.Compare(s.end-1, at))
	})
	return i < len(c.seen) && c.seen[i].partition == r.Partition && c.seen[i].first <= at
}

// With returns a cursor that has also seen the recurring ones among the records.
func (c MoveCursor) With(records []Record) MoveCursor {
	all := slices.Clone(c.seen)
	for i := range records {
		if r := &records[i]; r.Recurs() {
			all = append(all, offsetSpan{r.Partition, r.Position.Offset, r.Position.Offset + 1})
		}
	}
	slices.SortFunc(all, func(a, b offsetSpan) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.first, b.first))
	})
	c.seen = nil
	for _, s := range all {
		n := len(c.seen) - 1
		if n >= 0 && c.seen[n].partition == s.partition && s.first <= c.seen[n].end {
			c.seen[n].end = max(c.seen[n].end, s.end)
		} else {
			c.seen = append(c.seen, s)
		}
	}
	return c
}

// After returns the cursor that follows a page of one topic, whose list continues at next. It
// forgets the partitions that the list has finished.
func (c MoveCursor) After(page []Record, next string) (MoveCursor, error) {
	if next == "" {
		return MoveCursor{}, nil
	}
	c = c.With(page)
	c.List = next
	if len(page) > 0 {
		current := page[len(page)-1].Partition
		c.seen = slices.DeleteFunc(c.seen, func(s offsetSpan) bool { return s.partition < current })
	}
	if len(c.String()) > seenBytesMax {
		return MoveCursor{}, fmt.Errorf("%w: partition %d has too many recurring records for one move; "+
			"select the remaining ones by a prefix of their IDs, or by shorter ranges of due times",
			ErrBadFilter, c.seen[0].partition)
	}
	return c, nil
}
