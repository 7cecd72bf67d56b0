package dues

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// A window is dropped when it has more unmerged changes than entries, within these bounds. Reading
// it again is then about as cheap as merging, and writers do not keep up a window without readers.
const windowChangesMin, windowChangesMax = 64, 32_768

// HeadMax is the number of the earliest due times that remain of a dropped window. Most queries ask
// about the near future, and then need no scan even if they are the first.
const HeadMax = 128

// Window has the due times of all entries in [from, to). It spares a repeated query the scan of the
// index.
type Window struct {
	from, to UnixMs
	dues     set
	atEnd    int // how many entries that are due at to were read and left out
	isFilled bool
}

func (w *Window) isUsable() bool { return w != nil && w.isFilled }

// head returns the part of a window that is always worth keeping, or nil.
func (w *Window) head() *Window {
	if !w.isUsable() || w.from != Earliest {
		return nil
	}
	dues, to := w.dues.all(), w.to
	if len(dues) > HeadMax {
		to = dues[HeadMax]
	}
	head := &Window{from: Earliest, to: to, isFilled: true}
	head.dues.sorted = slices.Clone(dues[:below(dues, to)])
	return head
}

func (s *Summary) noteInWindows(due UnixMs, delta int64) {
	for i, w := range &s.windows {
		if w == nil || due < w.from || due >= w.to {
			continue
		}
		w.dues.note(due, delta)
		if w.dues.changes() > min(max(len(w.dues.sorted), windowChangesMin), windowChangesMax) {
			s.windows[i] = w.head()
		}
	}
}

// Query asks for the number of entries in each slot. The edges separate the slots, so the first
// slot ends before the first edge, and the last slot starts at the last edge.
type Query struct {
	Edges []UnixMs // ascending, and not empty
	// Up to Limit entries that are due at From or later are counted. The others are estimated.
	From  UnixMs
	Limit int
}

func (q *Query) end() UnixMs { return q.Edges[len(q.Edges)-1] }

// Window returns a window that is good enough for a query, or nil if the caller must read one.
func (s *Summary) Window(q *Query) *Window {
	for _, w := range s.windows {
		if !w.isUsable() || w.from > q.From || w.to < q.From {
			continue
		}
		dues := w.dues.all()
		if w.to >= q.end() || len(dues)-below(dues, q.From)+w.atEnd >= q.Limit-q.Limit/2 {
			return w
		}
	}
	switch {
	case s.count == 0 || s.low.Due >= q.end():
		return &Window{from: Earliest, to: q.end()}
	case q.Limit == 0:
		return &Window{from: Earliest, to: Earliest}
	}
	return nil
}

// DropWindows frees the windows, except for the earliest due times.
func (s *Summary) DropWindows() { s.windows = [2]*Window{s.windows[0].head()} }

// Scan reads a window from the index.
type Scan struct {
	From entry.Key // where the caller starts to read

	query  *Query
	window *Window
	dues   []UnixMs
	to     UnixMs
	beyond int // entries after the query's last edge
}

// BeginScan prepares a scan. With keep, the summary keeps the window up to date from now on. The
// caller must then read the index as of this moment.
func (s *Summary) BeginScan(q *Query, keep bool) *Scan {
	scan := &Scan{
		From: s.low, query: q, window: &Window{from: q.From, to: entry.Never}, to: entry.Never,
	}
	if q.From > s.low.Due {
		scan.From = entry.FirstKeyAt(q.From)
	}
	switch {
	case !keep:
	case q.From == Earliest:
		s.windows[0] = scan.window
	default:
		s.windows[1] = scan.window
	}
	return scan
}

// Take adds the next entry and reports whether the scan needs more. It does not use the summary. A
// scan reads a little beyond the query, because the next query usually ends a little later.
func (c *Scan) Take(due UnixMs) bool {
	if due >= c.query.end() {
		c.beyond++
	}
	if len(c.dues) >= c.query.Limit || c.beyond > 4+len(c.dues)/16 {
		c.to = due
		return false
	}
	c.dues = append(c.dues, due)
	return true
}

// Len returns the number of entries that the scan has taken.
func (c *Scan) Len() int { return len(c.dues) }

// EndScan returns the window that a scan has read.
func (s *Summary) EndScan(c *Scan) *Window {
	w := c.window
	w.dues.sorted = c.dues
	dues := w.dues.all()
	n := below(dues, c.to)
	w.dues.sorted, w.to, w.atEnd, w.isFilled = dues[:n], c.to, len(dues)-n, true
	return w
}
