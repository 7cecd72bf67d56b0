package ledger

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// These are the approximate sizes of the index's elements, with the overhead of their maps.
const holdingBytes, chainBytes, seriesBytes, offsetBytes = 48, 80, 80, 8

// Tag holds what the ledger needs to know of a record's content. The hashes are 0 if they do not
// apply.
type Tag struct {
	Offset batch.Offset
	// Records with the same Key are delivered one at a time, in offset order.
	Key uint64
	// Lane identifies the record's key if the keys take turns. It equals Key under ordering.
	Lane uint64
	// A record with a Series is dropped if it was appended while an earlier one was unfinished.
	Series uint64
	// Name identifies the schedule ID, and At is the record's timestamp.
	Name uint64
	At   batch.UnixMs
	// Deadline is the time after which the record is not delivered, or 0.
	Deadline batch.UnixMs
	// A void record is not delivered, unless it is spared: see Ends. IsCancelled tells a cancellation
	// from a replacement, and ReplacedAt is the staging offset of a replacement's cutoff.
	IsVoid, IsCancelled bool
	ReplacedAt          batch.Offset
	// WaitsForSeries marks a record that runs in turn with the others of the series Name. It does not
	// have that Series, because it is no duplicate of them and makes none. See lines.go.
	WaitsForSeries bool
	// Staged orders the records of one Series by their acceptance. Those below CancelledBelow are
	// void.
	Staged, CancelledBelow batch.Offset
}

// index relates the unfinished records by their tags. It is not stored: a new ledger rebuilds it
// from the log when it is first needed (see order.go).
type index struct {
	// holdings has the unfinished records that hold a key or belong to a series.
	holdings map[batch.Offset]holding
	chains   map[uint64]chain
	chained  int // the number of blocked records in all chains
	// unblocked lists the records that have got their key, but are still Blocked in the ledger.
	unblocked []batch.Offset

	series map[uint64]series
	lines  lines
	// finishedSeries lists, by ascending offset, when each series can be forgotten.
	finishedSeries []seriesEnd
	logEnd         batch.Offset

	// The unfinished records from scanFrom up to scanTo are not in the index yet. needsKeys means that
	// no new record can be delivered before they are.
	scanFrom, scanTo batch.Offset
	needsKeys        bool
}

type holding struct{ key, series uint64 }

// chain is the state of one key. It has more than one holder only for records that were delivered
// before ordering was turned on.
type chain struct {
	holders int32
	// blocked is in offset order, and may include records that have been dropped since.
	blocked []batch.Offset
}

// series is the state of one recurring job whose overlapping runs are dropped, or of one schedule
// ID in a group with unique jobs.
type series struct {
	unfinished int32
	// skipBelow is where the log ended when the last run finished.
	skipBelow    batch.Offset
	last, staged batch.Offset // its Tag.Offset and Tag.Staged
	deadline     batch.UnixMs // the latest of the unfinished runs, or 0 if one has none
}

type seriesEnd struct {
	series    uint64
	skipBelow batch.Offset
}

func (x *index) isComplete() bool { return x.scanFrom >= x.scanTo }

func (x *index) awaitsScan(offset batch.Offset) bool {
	return offset >= x.scanFrom && offset < x.scanTo
}

// mayHoldKey reports whether an unfinished record holds a key, or has not been scanned yet.
func (x *index) mayHoldKey(offset batch.Offset) bool {
	return x.awaitsScan(offset) || x.holdings[offset].key != 0
}

func (x *index) bytes() int64 {
	return x.lines.bytes() + int64(len(x.holdings)*holdingBytes+len(x.chains)*chainBytes+
		(len(x.series)+len(x.finishedSeries))*seriesBytes+(x.chained+len(x.unblocked))*offsetBytes)
}

// overlaps reports whether a run was appended while an earlier run of its series was unfinished.
func (x *index) overlaps(t *Tag) bool {
	if t.Series == 0 {
		return false
	}
	s := x.series[t.Series]
	return s.unfinished > 0 || t.Offset < s.skipBelow
}

// add enters an unfinished record. If mayBlock is set and another record holds its key or is ahead
// in its line, the record is queued behind that one, and add returns true.
func (x *index) add(t *Tag, mayBlock bool) (isBlocked bool) {
	if !t.isInSeries() {
		return x.addKey(t, mayBlock)
	}
	x.lineUp(t)
	if t.Series != 0 {
		x.addRun(t)
	}
	return x.addKey(t, mayBlock) || mayBlock && x.lines.holdBack(t.Offset)
}

func (t *Tag) isInSeries() bool { return t.Series != 0 || t.WaitsForSeries }

func (x *index) addKey(t *Tag, mayBlock bool) (isBlocked bool) {
	if t.Key == 0 {
		return false
	}
	c := x.chains[t.Key]
	if isBlocked = mayBlock && c.holders > 0; isBlocked {
		c.blocked = append(c.blocked, t.Offset)
		x.chained++
	} else {
		c.holders++
		// The record stays in the series that counts it, even if its tag no longer has that series.
		x.holdings[t.Offset] = holding{t.Key, x.holdings[t.Offset].series}
	}
	x.chains[t.Key] = c
	return isBlocked
}

// addRun counts an unfinished record in its series. It is idempotent.
func (x *index) addRun(t *Tag) {
	if h := x.holdings[t.Offset]; h.series == 0 {
		s := x.series[t.Series]
		if s.unfinished == 0 || t.Deadline == 0 || s.deadline != 0 && s.deadline < t.Deadline {
			s.deadline = t.Deadline
		}
		s.unfinished++
		s.last, s.staged = max(s.last, t.Offset), max(s.staged, t.Staged)
		x.series[t.Series], x.holdings[t.Offset] = s, holding{h.key, t.Series}
	}
}

// runsOf returns the ascending offsets of the unfinished records of a series.
func (x *index) runsOf(series uint64) (offsets []batch.Offset) {
	s := x.series[series]
	if s.unfinished == 0 {
		return nil
	}
	if s.unfinished == 1 && x.holdings[s.last].series == series {
		return []batch.Offset{s.last}
	}
	for offset, h := range x.holdings { // The others are older than the setting.
		if h.series == series {
			offsets = append(offsets, offset)
		}
	}
	slices.Sort(offsets)
	return offsets
}

// finish removes a record that will not be delivered again, and passes its key and its turn on. It
// is idempotent. next is the first offset that the ledger has not seen.
func (x *index) finish(offset, next batch.Offset) {
	if len(x.lines.places) > 0 {
		if first, isFreed := x.lines.leave(offset); isFreed {
			x.unblocked = append(x.unblocked, first)
		}
	}
	if len(x.holdings) == 0 {
		return
	}
	h := x.holdings[offset]
	delete(x.holdings, offset)
	if h.series != 0 {
		s := x.series[h.series]
		s.unfinished, s.skipBelow = s.unfinished-1, x.logEnd
		x.series[h.series] = s
		x.finishedSeries = append(x.finishedSeries, seriesEnd{h.series, x.logEnd})
		x.forgetSeries(next)
	}
	if h.key == 0 {
		return
	}
	c := x.chains[h.key]
	c.holders--
	if c.holders == 0 && len(c.blocked) == 0 {
		delete(x.chains, h.key)
		return
	}
	if c.holders == 0 {
		first := c.blocked[0]
		x.holdings[first] = holding{h.key, x.holdings[first].series}
		x.unblocked = append(x.unblocked, first)
		c.holders, c.blocked, x.chained = 1, c.blocked[1:], x.chained-1
	}
	x.chains[h.key] = c
}

// forgetSeries removes the series that cannot affect a record at or after next.
func (x *index) forgetSeries(next batch.Offset) {
	for ; len(x.finishedSeries) > 0; x.finishedSeries = x.finishedSeries[1:] {
		first := x.finishedSeries[0]
		if first.skipBelow > next {
			return
		}
		if s := x.series[first.series]; s.unfinished == 0 && s.skipBelow <= next {
			delete(x.series, first.series)
		}
	}
}

// tagCursor looks up the tags of ascending offsets.
type tagCursor []Tag

// at returns the tag of a record, or nil if it has none.
func (c *tagCursor) at(offset batch.Offset) *Tag {
	for ; len(*c) > 0 && (*c)[0].Offset <= offset; *c = (*c)[1:] {
		if (*c)[0].Offset == offset {
			return &(*c)[0]
		}
	}
	return nil
}
