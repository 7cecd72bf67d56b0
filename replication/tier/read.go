package tier

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"time"

	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// A sequential reader gets aheadFactor times what it has read in about the last aheadPeriod, up to
	// aheadBytesMax, in advance. It thus uses the blocks before they can be evicted.
	aheadPeriod   = unusedKeep / aheadFactor
	aheadFactor   = 4
	aheadBytesMax = 48 << 20
	// streaksMax is the number of sequential readers that a partition recognizes.
	streaksMax = 16

	anyTime clock.UnixMs = math.MinInt64
)

// ReadRequest asks for whole batches, from the one that has the offset From up to Bound.
type ReadRequest struct {
	From, Bound batch.Offset
	MaxBytes    int
	// MinOne returns the first batch even if it is larger than MaxBytes.
	MinOne bool
	Reader Reader
}

// view reads the objects of one State through the caches. Its errors may be a *PendingError.
type view struct {
	s      *Service
	state  State
	prefix string
	access
}

func cached[T any](
	v view, c *cache, name string, b block, load func(context.Context, Folder) (T, error),
) (T, error) {
	if c == v.s.indexes {
		v.turn = nil // A turn holds only blocks.
	}
	value, err := c.get(download{
		key: itemKey{v.prefix, name, b.At}, bytes: b.Bytes, end: b.End, access: v.access,
		memory: 1 << bits.Len64(uint64(max(b.Bytes, 1)-1)), // as bufpool rounds it
		load:   func(ctx context.Context, f Folder) (any, error) { return load(ctx, f) },
	})
	typed, _ := value.(T)
	return typed, err
}

func (v view) list(e Entry) (*manifest, error) {
	return cached(v, v.s.indexes, e.Name, block{Bytes: e.IndexBytes},
		func(ctx context.Context, f Folder) (*manifest, error) { return f.readList(ctx, e) })
}

func (v view) footer(e Entry) (*footer, error) {
	return cached(v, v.s.indexes, e.Name, block{Bytes: e.IndexBytes},
		func(ctx context.Context, f Folder) (*footer, error) { return f.readFooter(ctx, e) })
}

// block returns a verified block. Unless the view is ahead, the caller must release it.
func (v view) block(e Entry, b block) (blockData, error) {
	return cached(v, v.s.blocks, e.Name, b,
		func(ctx context.Context, f Folder) (blockData, error) {
			data, err := f.readBlock(ctx, e, b)
			return blockData{data, bufpool.NewRef(data)}, err
		})
}

// objects yields the data objects that end above from, and have a timestamp of at least since. It
// ends after an error, which comes with the entry of the unreadable list.
func (v view) objects(from batch.Offset, since clock.UnixMs) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) { v.walk(rootOf(v.state), from, since, yield) }
}

func (v view) walk(
	list Entry, from batch.Offset, since clock.UnixMs, yield func(Entry, error) bool,
) (more bool) {
	m, err := v.list(list)
	if err != nil {
		yield(list, err)
		return false
	}
	for _, page := range endingAbove(m.Pages, from) {
		if page.MaxTime >= since && !v.walk(page, from, since, yield) {
			return false
		}
	}
	for _, e := range endingAbove(m.Objects, from) {
		if e.MaxTime >= since && !yield(e, nil) {
			return false
		}
	}
	return true
}

// batchesIn yields the batches of a verified block that overlap a range of offsets.
func batchesIn(data []byte, from, to batch.Offset) iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for len(data) > 0 {
			b := batch.Batch(data[:batch.Batch(data).Length()])
			data = data[len(b):]
			if b.LastOffset() < from {
				continue
			}
			if b.BaseOffset() >= to || !yield(b) {
				return
			}
		}
	}
}

// withView calls read with a view that has the offsets of s from s.Start up to end. It keeps to an
// earlier root that has them, because a slow store may take longer than the next upload.
func (p *Partition) withView(s State, end batch.Offset, read func(view) error) error {
	if end > s.End || s.Root == "" {
		return HoleError(s.Next(), end)
	}
	v := view{s: p.s, prefix: Prefix(s.Area, p.index)}
	if old := p.viewed.Load(); old != nil && old.Area == s.Area && old.Start <= s.Start &&
		old.End >= end {
		v.state = *old
		if err := read(v); old.Root == s.Root || !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	v.state = s
	p.viewed.Store(&s)
	return read(v)
}

// Read appends batches of one object to dst, and returns the aborted transactions that overlap
// them. It never blocks: the error is a *PendingError while the first batch is being downloaded,
// or the partition waits for its turn.
func (p *Partition) Read(s State, dst []byte, r ReadRequest) ([]byte, []Aborted, error) {
	if r.MaxBytes <= 0 && !r.MinOne {
		return dst, nil, nil
	}
	got := gathered{ReadRequest: r, dst: dst, next: r.From}
	var a access
	takesTurns := r.Reader != Reader{} && !p.s.o.Manual
	if takesTurns {
		a.turn = p.s.blocks.beginRead(r.Reader, p, r.From)
		a.lacksTurn = a.turn == nil
	}
	err := p.withView(s, r.From+1, func(v view) error {
		v.access = a
		for e, err := range v.objects(r.From, anyTime) {
			if err == nil {
				err = got.readObject(v, e)
				p.noteDamage(e, err)
			}
			if err == nil || AsPending(err) != nil {
				v.readAhead(got.next, r.Bound, p.extendStreak(r.From, got.next, got.bytes))
			}
			return err
		}
		return HoleError(r.From, s.End)
	})
	if takesTurns {
		p.s.blocks.endRead(r.Reader, a.turn, err)
	}
	return got.dst, got.aborted, err
}

// gathered is a read in progress.
type gathered struct {
	ReadRequest
	dst     []byte
	bytes   int
	next    batch.Offset
	aborted []Aborted
}

func (g *gathered) readObject(v view, e Entry) error {
	index, err := v.footer(e)
	if err != nil {
		return fmt.Errorf("offsets %d to %d: %w", e.Base, e.End-1, err)
	}
	bound := min(g.Bound, e.End)
	for _, b := range index.Blocks {
		if b.End <= g.From {
			continue
		}
		// A further block is worth a download only if the reader has room for all of it.
		if g.bytes > 0 && (g.next >= bound || b.Bytes > int64(g.MaxBytes-g.bytes)) {
			break
		}
		v.isSpare = g.bytes > 0
		data, err := v.block(e, b)
		if err != nil && g.bytes == 0 {
			return fmt.Errorf("offsets %d to %d: %w", g.From, min(b.End, e.End)-1, err)
		}
		hasRoom := err == nil && g.take(data.batches, bound)
		data.Release()
		if !hasRoom {
			break
		}
	}
	for _, t := range index.Aborted {
		if g.bytes > 0 && t.Marker >= g.From && t.First < g.next {
			g.aborted = append(g.aborted, t)
		}
	}
	return nil
}

// take copies batches from a block, and reports whether all have fitted.
func (g *gathered) take(data []byte, bound batch.Offset) bool {
	for b := range batchesIn(data, g.From, g.Bound) {
		if b.BaseOffset() >= bound && g.bytes > 0 { // An adopted object may end in a compaction gap.
			return false
		}
		if isForced := g.MinOne && g.bytes == 0; g.bytes+len(b) > g.MaxBytes && !isForced {
			return false
		}
		g.dst, g.bytes, g.next = append(g.dst, b...), g.bytes+len(b), b.LastOffset()+1
	}
	return true
}

// streak is a run of reads in which each began where the previous one ended.
type streak struct {
	next  batch.Offset
	bytes int64 // read recently
	at    time.Duration
}

// extendStreak notes a read, and returns how many bytes its reader should get in advance.
func (p *Partition) extendStreak(from, next batch.Offset, bytes int) (ahead int64) {
	now := p.s.o.Clock.Elapsed()
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.mu.streaks {
		if s := &p.mu.streaks[i]; s.next == from && s.bytes > 0 {
			recent := int64(float64(s.bytes) * max(1-float64(now-s.at)/float64(aheadPeriod), 0))
			*s = streak{next, recent + int64(bytes), now}
			return min(aheadFactor*recent, aheadBytesMax)
		}
	}
	if bytes > 0 {
		copy(p.mu.streaks[1:], p.mu.streaks[:])
		p.mu.streaks[0] = streak{next, int64(bytes), now}
	}
	return 0
}

// readAhead starts the downloads of the next bytes from an offset, as far as the cache has room.
func (v view) readAhead(from, bound batch.Offset, bytes int64) {
	if bytes == 0 || v.lacksTurn || v.s.o.Manual {
		return
	}
	v.isAhead = true
	count := 0
	for e, err := range v.objects(from, anyTime) {
		count++
		if err != nil || e.Base >= bound || count > downloadsMax {
			return
		}
		index, err := v.footer(e) // It is requested one object earlier than the blocks.
		if bytes <= 0 {
			return
		}
		if err != nil {
			bytes -= e.Bytes
			continue
		}
		for _, b := range index.Blocks {
			if b.End <= from || bytes <= 0 {
				continue
			}
			if _, err := v.block(e, b); err != nil && AsPending(err) == nil {
				return
			}
			bytes -= b.Bytes
		}
	}
}
