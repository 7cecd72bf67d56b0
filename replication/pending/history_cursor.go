package pending

import (
	"encoding/base64"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/timer/history"
)

// historyCursor is the place at which the history of an ID in one topic continues.
type historyCursor struct {
	// before has an entry for each partition of which an earlier page had events.
	before map[int32]history.Bounds
}

func boundsOf(before map[int32]history.Bounds, partition int32) history.Bounds {
	if b, ok := before[partition]; ok {
		return b
	}
	return history.Unbounded
}

// after returns the cursor of the page that follows one with these events.
func (c historyCursor) after(passed []history.Event) historyCursor {
	next := historyCursor{map[int32]history.Bounds{}}
	maps.Copy(next.before, c.before)
	for i := range passed {
		e := &passed[i]
		next.before[e.Partition] = boundsOf(next.before, e.Partition).Without(e)
	}
	return next
}

// String encodes the cursor for a client.
func (c historyCursor) String() string {
	b := []byte{0} // Version 0.7.0 expects this byte.
	for _, partition := range slices.Sorted(maps.Keys(c.before)) {
		b = binary.AppendUvarint(b, uint64(partition))
		for _, offset := range c.before[partition] {
			b = binary.AppendUvarint(b, uint64(offset+1)&math.MaxInt64) // No bound becomes 0.
		}
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// parseHistoryCursor returns the zero cursor for an empty text.
func parseHistoryCursor(text string) (c historyCursor, _ error) {
	if text == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	d := varint.NewReader(b)
	d.Unsigned(1)
	c = historyCursor{map[int32]history.Bounds{}}
	for d.Len() > 0 && !d.Failed() {
		partition, bounds := int32(d.Unsigned(math.MaxInt32)), history.Bounds{}
		for i := range bounds {
			bounds[i] = (history.Offset(d.Unsigned(math.MaxInt64)) - 1) & math.MaxInt64
		}
		c.before[partition] = bounds
	}
	if err != nil || d.Failed() || len(c.before) == 0 {
		return c, ErrBadCursor
	}
	return c, nil
}
