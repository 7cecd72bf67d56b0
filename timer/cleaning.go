package timer

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// CleanRequest is what a Clean needs of the schedule's owner.
type CleanRequest struct {
	// SlackBytes is how much of the staging log may lie there for nothing, beside as much as is
	// pending, before a pass is worth its work: the size of a segment.
	SlackBytes int64
	// Append appends a batch of the schedule's own to the staging log and returns the log's end
	// behind it.
	Append func(b batch.Batch) (end Offset, err error)
	// Await waits until the staging log is durable up to an offset. It reports false when it was told
	// to quit: the pass ends.
	Await func(end Offset) (ok bool, err error)
	// Producers returns the active producers with the last offset that each has written to the
	// staging log. The batch that ends there stays, so that a producer window can be made anew from
	// the log. It is called once, after the end of what is cleaned was fixed. nil: there are none.
	Producers func() map[batch.ProducerID]compaction.LastRecord
	// OpenFrom returns the staging offset from which on open transactions have batches,
	// staging.NoneOpen if there are none. It is called once, like Producers, before the last Append: a
	// transaction that has ended by then has done so durably when Await returns. nil: there are none.
	OpenFrom func() Offset
	// StatesOnly ends the pass once the record states are durable. A replica's log is cleaned in two:
	// the leader writes them, and later every replica makes a pass without Append and Await, with the
	// Stated of the first as its KeepFrom.
	StatesOnly bool
	// KeepFrom is a staging offset from which on nothing is cleaned; 0: all may be.
	KeepFrom Offset
	// IDsFrom is a staging offset below which no batch has message ids: to know the ids of what is to
	// go, it must be read. IDTTLMs is how long an id counts from its append.
	IDsFrom Offset
	IDTTLMs int64
	// Pace is called before that many bytes are read or written. It may wait, to bound the speed.
	// Its error ends the pass and is returned. nil: at full speed.
	Pace func(bytes int) error
}

// CleanResult says what a Clean has done.
type CleanResult struct {
	// Worth says that there was enough to do. Else nothing was touched.
	Worth bool
	// Done says that the pass came to its end. Else the next call begins another.
	Done bool
	// Stated is the staging offset below which the record states stand for all that is not pending.
	Stated Offset
	// Bytes is by how much the staging log became smaller.
	Bytes int64
	log.RewriteResult
}

// Clean frees the staging log of what no pending record needs, if that is much: then its sealed
// segments have, beside what is pending, about as much again and SlackBytes at most. Offsets stay.
//
// The owner calls it now and then, from one goroutine that may wait: for the disk, for Pace and for
// Await. Steps go on beside it; each waits for some milliseconds at most. Before the call the owner
// has made a checkpoint of the staging log, with its producer snapshot: only what lies below the
// segment of the recovery point is cleaned. Nobody may need the staging log from its start on but
// this schedule, who looks for message ids (EachMessageID), and who makes a producer window. Clean
// has returned before the schedule, its index or the logs are closed: Await and Pace see to that.
//
// A crash at any point leaves logs from which the same index is made, and an index that fits to
// them. An error that wraps log.ErrNoSpace has changed nothing that matters; after any other, but
// that of Await or Pace, the partition must go offline.
func (s *Schedule) Clean(r CleanRequest) (res CleanResult, err error) {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	if err := s.cleaning.last.failed; err != nil {
		// A swap may have failed that the next start finishes. Its relocation stays noted till then.
		return res, err
	}
	if r.Pace == nil {
		r.Pace = func(int) error { return nil }
	}
	to, worth := s.cleanable(&r)
	if !worth || s.cleaning.last.mustWait(s.wall()) {
		return res, nil
	}
	defer func() { s.cleaning.last.ended(s.wall(), err) }()
	if err := s.resumeRelocation(); err != nil {
		return res, fmt.Errorf("correct the schedule index of partition %d: %w", s.partition, err)
	}
	before := s.stagingLog.Size()
	c := cleaner{storage: s.storage, s: s, r: &r, to: to, needed: to, full: map[Offset]uint64{}}
	defer c.end()
	ready, err := c.prepare()
	if err == nil && ready {
		res.Worth, res.Stated = true, to
	}
	if res.Worth && !r.StatesOnly {
		err = c.run(&res)
	}
	res.Bytes = max(0, before-s.stagingLog.Size())
	if err != nil {
		return res, fmt.Errorf("clean the staging log of partition %d: %w", s.partition, err)
	}
	return res, nil
}

// IsWorthCleaning says whether a Clean would find enough to do now.
func (s *Schedule) IsWorthCleaning(r CleanRequest) bool {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	_, worth := s.cleanable(&r)
	return worth && !s.cleaning.last.mustWait(s.wall())
}

// cleaned is what the last pass has left. Schedule.cleaning guards it.
type cleaned struct {
	// spare is what it could not free, though it is no record that waits: headers and message ids.
	spare int64
	at    UnixMs
	// full says of segments that were left with pending records only how many, by the segment's end.
	full map[Offset]uint64
	// A pass that found no space is tried again after retryMs, from failedAt on; after the next one
	// that is twice as long, for each leaves more than it frees.
	failedAt, retryMs UnixMs
	// failed is the error of a pass in which the log has failed for good.
	failed error
}

// A pass that found no space is tried again after cleanRetryFirstMs first, and cleanRetryMaxMs in
// the end.
const (
	cleanRetryFirstMs UnixMs = 60_000
	cleanRetryMaxMs   UnixMs = 3_600_000
)

// ended takes note of how a pass went.
func (c *cleaned) ended(now UnixMs, err error) {
	if errors.Is(err, log.ErrFailed) {
		c.failed = err
	}
	if !errors.Is(err, log.ErrNoSpace) {
		c.retryMs = 0
		return
	}
	c.failedAt, c.retryMs = now, min(max(2*c.retryMs, cleanRetryFirstMs), cleanRetryMaxMs)
}

// mustWait says whether it is too early to try again.
func (c *cleaned) mustWait(now UnixMs) bool {
	return now >= c.failedAt && now < c.failedAt+c.retryMs
}

// spareMs is how long what a pass could not free is taken as needed; longer if ids count longer.
const spareMs = 3_600_000

// cleanable returns the end of what could be cleaned, and whether there is enough to free.
func (s *Schedule) cleanable(r *CleanRequest) (to Offset, worth bool) {
	_, followed := s.Waiting()
	bound := min(followed, s.stagingLog.RecoveryPoint())
	if r.KeepFrom > 0 {
		bound = min(bound, r.KeepFrom)
	}
	bytes, to := s.sealedBelow(bound)
	last := &s.cleaning.last
	if since := int64(s.wall() - last.at); since < 0 || since > max(spareMs, r.IDTTLMs) {
		last.spare = 0
	}
	pending := s.stats.pendingBytes.Load()
	return to, to > s.stagingLog.Start() && bytes > pending/10*18+last.spare+r.SlackBytes
}

// sealedBelow returns the size of the sealed segments of the staging log that lie below an offset,
// and their end.
func (s *Schedule) sealedBelow(bound Offset) (bytes int64, end Offset) {
	for _, seg := range s.stagingLog.SealedSegments() {
		if seg.End > bound {
			break
		}
		bytes, end = bytes+seg.Bytes, seg.End
	}
	return bytes, end
}

// cleaner makes one pass. What lies below its end is left with exactly the records that were
// pending when it began, so that nothing below there is needed to tell what became of others. It
// goes from old to new, and what ends a record lies behind it: wherever a pass is cut off, a record
// that is still there has its end there as well.
type cleaner struct {
	storage
	s  *Schedule
	r  *CleanRequest
	to Offset // what lies below is cleaned

	asOf         index.Applied // how far the index followed when the pass began
	keep         staging.CleanFilter
	pendingBytes int64  // of the records in keep.Pending
	said         Offset // the end of the staging log behind the last record states

	offered Offset // the end of the last segment that could be written anew
	needed  Offset // nothing below it is needed
	group   cleanedGroup
	full    map[Offset]uint64 // cleaned.full of this pass
	before  map[Offset]uint64 // and of the one before, if it came to its end
}

// cleanedGroup is what is known of the segments that are being written anew together.
type cleanedGroup struct {
	open      bool // its last batch was not met yet
	from, end Offset
	changed   bool     // something goes
	shorter   []Offset // base offsets of batches whose records lie elsewhere from now on
	records   uint64   // that stay
	other     bool     // something else stays
}

// prepare finds out what is pending, and says again, durably, what the log is about to lose. ready
// is false if the pass must be put off.
func (c *cleaner) prepare() (ready bool, err error) {
	snapshot, err := c.begin()
	if snapshot == nil || err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	if err := c.flushIndex(); err != nil {
		return false, err
	}
	c.askOwner()
	if err := c.survey(snapshot); err != nil || c.r.Append == nil {
		return err == nil, err
	}
	return c.r.Await(c.said)
}

// askOwner finds out which batches must stay. It comes before the record states: when those are
// durable, so is the end of each transaction that is not open here any more.
func (c *cleaner) askOwner() {
	if c.r.Producers != nil {
		c.keep.Producers = c.r.Producers()
	}
	c.keep.OpenFrom = staging.NoneOpen
	if c.r.OpenFrom != nil && !mutant.On(mutant.CleaningTakesTxnStaged) {
		c.keep.OpenFrom = c.r.OpenFrom()
	}
}

// begin takes a snapshot of the index as it follows the logs now; nil if it does not follow far
// enough.
func (c *cleaner) begin() (index.Snapshot, error) {
	s := c.s
	s.step.Lock()
	defer s.step.Unlock()
	if err := s.checkpointLocked(); err != nil {
		return nil, err
	}
	s.nudge() // what was followed may change what the loop waits for
	if c.asOf = s.step.applied; c.asOf.Staging < c.to || s.step.role == rests {
		return nil, nil
	}
	s.step.touched = &touched{below: c.to, offsets: roaring64.New()}
	return s.index.Snapshot(s.partition)
}

// end lets steps forget about the pass.
func (c *cleaner) end() {
	c.s.step.Lock()
	defer c.s.step.Unlock()
	c.s.step.touched = nil
}

// flushIndex makes the index durable: a start with an older one would look in vain for what the log
// has lost.
func (c *cleaner) flushIndex() error {
	if mutant.On(mutant.CleaningTrustsIndex) {
		return nil
	}
	return c.index.Flush()
}

// surveyEntries is after how many entries of the index the pass may be ended or slowed down.
const surveyEntries = 4096

// survey notes what is pending, and writes the record states of those records that need one.
func (c *cleaner) survey(snapshot index.Snapshot) (err error) {
	c.keep.Pending = roaring64.New()
	stated := roaring64.New()
	news := staging.States{AsOf: c.asOf.Staging, Paused: c.asOf.Paused}
	seen := 0
	scanErr := snapshot.Scan(func(e entry.Entry) bool {
		if seen++; seen%surveyEntries == 0 {
			err = c.pace(surveyEntries * index.EntryBytesUsual)
		}
		// One that was cancelled on its way to the partition log is never delivered from here.
		if err != nil || e.Offset >= c.to || e.Flags.Has(entry.Doomed) {
			return err == nil
		}
		c.keep.Pending.Add(uint64(e.Offset))
		c.pendingBytes += int64(e.Length)
		if staging.NeedsState(e) {
			var one staging.RecordState
			one, err = stateOf(snapshot, e)
			news.Records = append(news.Records, one)
			stated.Add(uint64(e.Offset))
		}
		if err == nil && len(news.Records) == staging.StatesMax {
			err = c.say(&news)
		}
		return err == nil
	})
	if err = errors.Join(scanErr, err); err != nil {
		return err
	}
	// Their entries are not what their decisions say.
	c.s.step.Lock()
	c.s.step.touched.offsets.Or(stated)
	c.s.step.Unlock()
	return c.say(&news)
}

// say writes record states into the log, and empties their list.
func (c *cleaner) say(news *staging.States) (err error) {
	if c.r.Append == nil || mutant.On(mutant.CleaningForgets) {
		news.Records = news.Records[:0]
		return nil
	}
	b := staging.Settlement{SettledTo: c.asOf.SettledTo, States: *news}.Build(c.s.wall())
	news.Records = news.Records[:0]
	c.said, err = c.r.Append(b)
	return err
}

// pace is asked before bytes are read or written.
func (c *cleaner) pace(bytes int) error {
	if c.s.isStopping() {
		return ErrClosed
	}
	return c.r.Pace(bytes)
}

// run frees the log.
func (c *cleaner) run(res *CleanResult) (err error) {
	c.keep.IDsAfter = math.MinInt64
	if c.s.o.Trusts() {
		ttl := time.Duration(min(c.r.IDTTLMs, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		c.keep.IDsAfter = c.s.o.Clock.NowFor(ttl) - UnixMs(c.r.IDTTLMs)
	}
	// From here on merged segments may end where others did: a pass that is cut off leaves no note.
	c.before, c.s.cleaning.last.full = c.s.cleaning.last.full, nil
	if err := c.stagingLog.AdvanceStart(c.unneeded()); err != nil {
		return err
	}
	res.RewriteResult, err = c.stagingLog.Rewrite(log.RewriteRequest{
		Choose: c.choose, Filter: c.filter, OnReplaced: c.replaced, Pace: c.pace,
	})
	if err != nil || res.Stale {
		return err
	}
	if err := c.stagingLog.AdvanceStart(min(c.needed, c.offered)); err != nil {
		return err
	}
	last := &c.s.cleaning.last
	bytes, _ := c.s.sealedBelow(c.to)
	last.spare, last.at, last.full = max(0, bytes-c.pendingBytes), c.s.wall(), c.full
	res.Done = true
	return nil
}

// unneeded returns the end of the segments at the log's start of which it is known without a look
// that nothing in them is needed.
func (c *cleaner) unneeded() Offset {
	end := min(c.to, c.r.IDsFrom, c.keep.OpenFrom)
	for _, last := range c.keep.Producers {
		if last.LastOffset >= 0 {
			end = min(end, last.LastOffset)
		}
	}
	to := c.stagingLog.Start()
	for _, seg := range c.stagingLog.SealedSegments() {
		if seg.End > end || c.pendingIn(seg) > 0 {
			break
		}
		to = seg.End
	}
	return to
}

// pendingIn returns how many records of a segment are pending.
func (c *cleaner) pendingIn(seg log.SealedSegment) uint64 {
	n := c.keep.Pending.Rank(uint64(seg.End - 1))
	if seg.Base > 0 {
		n -= c.keep.Pending.Rank(uint64(seg.Base - 1))
	}
	return n
}

// choose says whether a segment is written anew: not if all that it has is pending.
func (c *cleaner) choose(seg log.SealedSegment) bool {
	if seg.End > c.to {
		return false
	}
	c.offered = seg.End
	n := c.pendingIn(seg)
	if n == uint64(seg.End-seg.Base) || n > 0 && n == c.before[seg.End] {
		c.needed = min(c.needed, seg.Base)
		c.full[seg.End] = n
		return false
	}
	return true
}

// filter leaves of a batch what is needed.
func (c *cleaner) filter(dst []byte, b batch.Batch, floor compaction.Floor) ([]byte, error) {
	g := &c.group
	if !g.open {
		*g = cleanedGroup{open: true, from: b.BaseOffset(), shorter: g.shorter[:0]}
	}
	dst, left, err := c.keep.Append(dst, b, floor)
	if err != nil {
		return dst, err
	}
	if left.Records > 0 || left.Other {
		c.needed = min(c.needed, b.BaseOffset())
	}
	if left.Records > 0 && left.Changed {
		g.shorter = append(g.shorter, b.BaseOffset())
	}
	g.records += uint64(left.Records)
	g.changed, g.other = g.changed || left.Changed, g.other || left.Other
	if floor == compaction.Nothing {
		return dst, nil
	}
	// It is the last batch: what was written takes the place of the old segments after this.
	g.open, g.end = false, b.LastOffset()+1
	if !g.changed {
		c.noteFull()
	}
	if len(g.shorter) == 0 {
		return dst, nil
	}
	if err := c.s.noteRelocation(index.Relocation{From: g.from, To: g.end}); err != nil {
		return dst, err
	}
	return dst, c.flushIndex()
}

// noteFull remembers a segment in which all is pending: until that changes, there is nothing to
// free.
func (c *cleaner) noteFull() {
	if !c.group.other && c.group.records > 0 {
		c.full[c.group.end] = c.group.records
	}
}

// replaced corrects the index when segments were written anew.
func (c *cleaner) replaced(Offset, Offset) error {
	c.noteFull()
	if len(c.group.shorter) == 0 {
		return nil
	}
	shorter := func(base Offset) bool {
		_, ok := slices.BinarySearch(c.group.shorter, base)
		return ok
	}
	waits := func(e entry.Entry) bool { return c.keep.Pending.Contains(uint64(e.Offset)) }
	moving := index.Relocation{From: c.group.from, To: c.group.end}
	if err := c.s.eachRelocated(moving, shorter, waits, c.s.relocateEntries); err != nil {
		return err
	}
	return c.s.noteRelocation(index.Relocation{})
}

// stateOf returns the record state of an entry of a snapshot.
func stateOf(in index.Snapshot, e entry.Entry) (staging.RecordState, error) {
	r := staging.RecordState{
		Key: e.Key, Scheduled: e.Due, Moved: e.Flags.Has(entry.Moved), Landed: e.Flags.Has(entry.Landed),
	}
	if !r.Moved {
		return r, nil
	}
	pl, ok, err := in.Place(e.First())
	if err == nil && !ok {
		err = fmt.Errorf("%w: %s was moved and has no place", index.ErrFailed, e.Position)
	}
	r.Scheduled = pl.Scheduled
	return r, err
}
