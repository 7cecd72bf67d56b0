package ledger

import "github.com/chronosdb/chronosdb/log/batch"

// A series normally has one unfinished job, because the later ones are dropped. Three kinds of
// jobs make no duplicates, and must still not run beside another: a redriven job, a revived one,
// and one that runs past its deadline. While a series has such a job, its jobs form a line and run
// one at a time. So do the runs with the policy "wait", of which an edit can change the key or the
// policy.
//
// A record first gets its key, and then waits for its line. Both are passed on in offset order, so
// a record only waits for earlier ones, and no two wait for each other.

// These are the approximate sizes of a line and of a place, with the overhead of their maps.
const lineBytes, placeBytes = 80, 56

// lines is part of the index. The zero value has no line.
type lines struct {
	// bySeries has the offsets of each line. The first is unfinished, and the others may have left.
	bySeries map[uint64][]batch.Offset
	places   map[batch.Offset]place
}

type place struct {
	series uint64
	waits  bool // the record is Blocked only because it is not the first
}

func (x *lines) bytes() int64 { return int64(len(x.bySeries)*lineBytes + len(x.places)*placeBytes) }

func (x *lines) has(series uint64) bool { return len(x.bySeries[series]) > 0 }

// join puts an unfinished record at the end of a line. It is idempotent.
func (x *lines) join(series uint64, offset batch.Offset) {
	if x.places == nil {
		x.bySeries, x.places = map[uint64][]batch.Offset{}, map[batch.Offset]place{}
	}
	if _, ok := x.places[offset]; !ok {
		x.bySeries[series], x.places[offset] = append(x.bySeries[series], offset), place{series: series}
	}
}

// holdBack reports whether a record that has its key must stay Blocked. If so, leave returns it
// when its turn has come.
func (x *lines) holdBack(offset batch.Offset) bool {
	p, ok := x.places[offset]
	if !ok || x.bySeries[p.series][0] == offset {
		return false
	}
	x.places[offset] = place{p.series, true}
	return true
}

// leave removes a record, and returns the one that no longer has to wait. It is idempotent.
func (x *lines) leave(offset batch.Offset) (next batch.Offset, isFreed bool) {
	p, ok := x.places[offset]
	if !ok {
		return 0, false
	}
	delete(x.places, offset)
	for line := x.bySeries[p.series]; len(line) > 0; line = line[1:] {
		if first, isThere := x.places[line[0]]; isThere {
			x.bySeries[p.series], x.places[line[0]] = line, place{series: p.series}
			return line[0], first.waits
		}
	}
	delete(x.bySeries, p.series)
	return 0, false
}

// lineUp adds a record to the line of its series, if that has or needs one.
func (x *index) lineUp(t *Tag) {
	if !t.WaitsForSeries {
		if x.lines.has(t.Series) {
			x.lines.join(t.Series, t.Offset)
		}
		return
	}
	if !x.lines.has(t.Name) {
		for _, offset := range x.runsOf(t.Name) {
			if offset < t.Offset { // A scan has yet to reach the others.
				x.lines.join(t.Name, offset)
			}
		}
	}
	x.lines.join(t.Name, t.Offset)
}
