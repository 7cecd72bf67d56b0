package tier

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// inflateBytesMax limits the decompressed size of a batch in a search, as in the local log.
const inflateBytesMax = 256 << 20

// Found is the result of a search. Offset is -1 if no record matches.
type Found struct {
	Offset    batch.Offset
	Timestamp clock.UnixMs
	Epoch     batch.LeaderEpoch
}

var notFound = Found{-1, -1, -1}

// OffsetForTime finds the first record from s.Start up to end whose timestamp is at least since.
// Like Read, it may return a *PendingError.
func (p *Partition) OffsetForTime(s State, end batch.Offset, since clock.UnixMs) (Found, error) {
	found := notFound
	if s.MaxTime < since && end <= s.End {
		return found, nil
	}
	err := p.withView(s, end, func(v view) (err error) {
		found, err = v.first(s.Start, end, since)
		return err
	})
	return found, err
}

// MaxTimestamp finds the first record from s.Start up to end that has the greatest timestamp, if
// that is at least since. Like Read, it may return a *PendingError.
func (p *Partition) MaxTimestamp(s State, end batch.Offset, since clock.UnixMs) (Found, error) {
	// The record with the manifest's greatest timestamp is usually visible, and takes only one block.
	found, err := p.OffsetForTime(s, end, max(s.MaxTime, since))
	if err != nil || found != notFound || s.MaxTime <= since {
		return found, err
	}
	greatest := since
	err = p.withView(s, end, func(v view) (err error) {
		greatest, err = v.greatestInList(rootOf(v.state), s.Start, end, since)
		return err
	})
	if err != nil {
		return notFound, err
	}
	return p.OffsetForTime(s, end, greatest)
}

func (v view) first(from, to batch.Offset, since clock.UnixMs) (Found, error) {
	found := notFound
	for e, err := range v.objects(from, since) {
		if err != nil || e.Base >= to {
			return found, err
		}
		index, err := v.footer(e)
		if err != nil {
			return found, err
		}
		for _, b := range index.Blocks {
			if b.End > from && b.MaxTime >= since {
				err = v.eachRecord(e, b, from, to, since, func(r Found) bool { found = r; return false })
			}
			if err != nil || found != notFound {
				return found, err
			}
			if b.End >= min(to, e.End) {
				break
			}
		}
	}
	return found, nil
}

// greatestInList raises t to the greatest timestamp in a range. It reads only the pages, footers
// and blocks that the ends of the range cut.
func (v view) greatestInList(
	list Entry, from, to batch.Offset, t clock.UnixMs,
) (clock.UnixMs, error) {
	m, err := v.list(list)
	if err != nil {
		return t, err
	}
	for i, entries := range [][]Entry{m.Pages, m.Objects} {
		for _, e := range endingAbove(entries, from) {
			switch {
			case err != nil || e.Base >= to || e.MaxTime <= t:
			case e.Base > from && e.End <= to: // The first batch may have deleted records below Base.
				t = e.MaxTime
			case i == 0:
				t, err = v.greatestInList(e, from, to, t)
			default:
				t, err = v.greatestInObject(e, from, to, t)
			}
		}
	}
	return t, err
}

func (v view) greatestInObject(
	e Entry, from, to batch.Offset, t clock.UnixMs,
) (clock.UnixMs, error) {
	index, err := v.footer(e)
	if err != nil {
		return t, err
	}
	base, to := e.Base, min(to, e.End)
	for _, b := range index.Blocks {
		switch {
		case err != nil || b.End <= from || base >= to || b.MaxTime <= t:
		case base > from && b.End <= to:
			t = b.MaxTime
		default:
			err = v.eachRecord(e, b, from, to, t, func(r Found) bool {
				t = max(t, r.Timestamp)
				return true
			})
		}
		base = b.End
	}
	return t, err
}

// eachRecord visits a block's records within a range of offsets whose timestamp is at least since.
func (v view) eachRecord(
	e Entry, in block, from, to batch.Offset, since clock.UnixMs, visit func(Found) (more bool),
) error {
	data, err := v.block(e, in)
	if err != nil {
		return err
	}
	defer data.Release()
	var r batch.Reader
	defer r.Close()
	for b := range batchesIn(data.batches, from, min(to, e.End)) {
		if b.MaxTimestamp() < since || b.Count() == 0 {
			continue
		}
		for err = r.Reset(b, inflateBytesMax); err == nil; {
			var record batch.Record
			var ok bool
			if record, ok, err = r.Next(); !ok {
				break
			}
			offset, at := b.BaseOffset()+batch.Offset(record.OffsetDelta), b.Timestamp(record)
			if offset >= from && offset < to && at >= since && !visit(Found{offset, at, b.LeaderEpoch()}) {
				return nil
			}
		}
		if err != nil {
			return storeError(fmt.Errorf("decode offset %d in %s: %w", b.BaseOffset(), e.Name, err))
		}
	}
	return nil
}
