package share

import (
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A large state does not fit into one snapshot record. Instead, each write stores its delta
// together with a slice, which is a snapshot of one offset range. Successive slices cover the state
// from start to end; one such pass is a sweep. Consecutive sweeps use different keys, so the
// compacted log always contains one complete sweep. FORMAT.md has the details.

const (
	// snapshotSpansMax is the number of spans above which a state is large.
	snapshotSpansMax = 120_000
	// sliceSpansMin and sliceSpansMax bound the size of a slice. Within these bounds the slice grows
	// with the delta, so that a sweep advances faster than the state grows.
	sliceSpansMin, sliceSpansMax = 1024, 65_536
	// sweepSlot follows the partition in the key of a slice.
	sweepSlot = 255
	// sweepKeysMax is far above the keys that two sweeps over the largest state use.
	sweepKeysMax = 1 << 16
	// LargeStateIDBytesMax limits the ID of a group that may have large states. Each key contains the
	// ID, and the tombstones of all keys must fit into one append.
	LargeStateIDBytesMax = 512
)

// sweep says where the next slice starts and which key it gets. Sweeps use the even and the odd
// keys in turn.
type sweep struct {
	from batch.Offset
	key  int32
}

func (s State) isLarge() bool { return s.spans > snapshotSpansMax }

// after returns the sweep position after a slice that ends at end, in a state that ends at next.
func (w sweep) after(end, next batch.Offset) sweep {
	if end < next {
		return sweep{end, w.key + 2}
	}
	return sweep{0, 1 - w.key%2}
}

// slice returns up to the given number of spans, starting at from. The result's Next is the end of
// the slice.
func (s State) slice(from batch.Offset, spans int) State {
	var b Builder
	c := cursor{pages: s.pages}
	for c.moveBelow(from, nil); spans > 0; spans-- {
		span, ok := c.next(s.Next)
		if !ok {
			return b.State(s.Next)
		}
		b.Add(span)
		from = span.Last + 1
	}
	return b.State(from)
}

// withSlice replaces everything between from and the end of a slice.
func (s State) withSlice(from batch.Offset, slice State) State {
	var b Builder
	c := cursor{pages: s.pages}
	c.moveBelow(from, &b)
	c.moveBelow(slice.Next, nil)
	for _, p := range slice.pages {
		b.addPage(p)
	}
	c.moveBelow(math.MaxInt64, &b)
	return b.State(s.Next)
}

func (g *Group) sweepKey(p Partition, key int32) []byte {
	return kbin.AppendInt32(g.stateKey(p, sweepSlot), key)
}

// sweepRecord encodes the delta that leads to next together with a slice, and advances next.sweep.
func (g *Group) sweepRecord(p Partition, next *version, change State) consumer.Record {
	s := g.partitions[p]
	from := min(s.sweep.from, next.Next)
	slice := next.slice(from, min(sliceSpansMin+2*change.spans, sliceSpansMax))
	next.sweep, s.sweepKeys = s.sweep.after(slice.Next, next.Next), max(s.sweepKeys, s.sweep.key+1)
	value := kbin.AppendBytes(kbin.AppendInt64(next.header(), int64(from)), slice.appendTo(nil))
	return consumer.Record{Key: g.sweepKey(p, s.sweep.key), Value: change.appendTo(value)}
}

// replaySweep applies a record to whatever state there is. Compaction may have removed earlier
// records, but then a complete sweep follows, which replaces every offset.
func (g *Group) replaySweep(p Partition, key int32, b *kbin.Reader) error {
	if b == nil {
		return nil
	}
	s := g.partition(p)
	next, from := s.readHeader(b), batch.Offset(b.Int64())
	slice, err := readState(b.Bytes())
	if err != nil {
		return err
	}
	change, err := readState(b.Src)
	if err != nil {
		return err
	}
	if key < 0 || key >= sweepKeysMax || from < 0 || slice.Start() < from || slice.Next > change.Next {
		return fmt.Errorf("slice %d from offset %d does not fit its state: %w", key, from, errRecord)
	}
	next.State = s.With(change).withSlice(from, slice)
	next.sweep, s.sweepKeys = sweep{from, key}.after(slice.Next, next.Next), max(s.sweepKeys, key+1)
	g.set(s, &next)
	return nil
}
