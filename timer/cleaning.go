package timer

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reclaims space in the staging log. Relocation corrects the byte positions in the index
// after a batch has been shortened. A record state is a checkpoint of a pending record that
// replaces the commands about it. A settlement is a staging-log batch that lists deliveries, so
// that they can be deleted from the partition log. A step is one round of the schedule's work, and
// runs under the step lock.

// CleanRequest holds the parameters and callbacks that the partition supplies to Clean.
type CleanRequest struct {
	// SlackBytes is the fixed part of the cleaning threshold. A pass starts when the cleanable
	// segments exceed about twice the size of the pending records plus SlackBytes. It should be the
	// segment size.
	SlackBytes int64
	// Append appends a batch to the staging log and returns the new log end offset.
	Append func(b batch.Batch) (end Offset, err error)
	// Await waits until the staging log is durable up to end. It returns false if the wait was
	// cancelled, which ends the pass.
	Await func(end Offset) (ok bool, err error)
	// Producers returns the last staging offset of each active producer. The batch that ends there is
	// kept, so that the producer state can be rebuilt from the log. It is called once, after the range
	// to clean is fixed. It may be nil.
	Producers func() map[batch.ProducerID]compaction.LastRecord
	// OpenFrom returns the first staging offset of any open transaction, or staging.MaxOffset. It is
	// called once, before the last Append, so the marker of any transaction that has ended by then is
	// durable when Await returns. It may be nil.
	OpenFrom func() Offset
	// StatesOnly ends the pass once the record states (staging.RecordState) are durable. A replicated
	// log is cleaned in two phases. First the leader writes the states. Later each replica runs a pass
	// without Append and Await, with KeepFrom set to the CleanableTo of the first phase.
	StatesOnly bool
	// KeepFrom is the first staging offset that must not be cleaned, or 0 for no limit.
	KeepFrom Offset
	// IDsFrom is the first staging offset that may hold message IDs. From there on, a segment must be
	// read before it is deleted. IDTTLMs is how long a message ID stays live after its append.
	IDsFrom Offset
	IDTTLMs int64
	// Pace, if set, is called before bytes are read or written, and may block to throttle the pass. If
	// it returns an error, Clean stops and returns that error.
	Pace func(bytes int) error
}

// CleanResult describes the work that Clean did.
type CleanResult struct {
	// Started is set if there was enough garbage to start a pass. Otherwise nothing was removed.
	Started bool
	// Done is set if the pass completed. Otherwise the next call starts a new pass.
	Done bool
	// CleanableTo is the staging offset below which the record states make all commands and finished
	// records unnecessary.
	CleanableTo Offset
	// Bytes is the number of bytes freed.
	Bytes int64
	log.RewriteResult
}

// Clean compacts the staging log by removing the data that no pending record needs. It runs a pass
// if there is enough garbage, and so limits the sealed segments to about twice the pending bytes
// plus SlackBytes. CheckErasure and Reclaim also cause one. Offsets do not change.
//
// The partition calls Clean periodically from one goroutine, which may block on the disk, Pace and
// Await. Steps run concurrently and are delayed by a few milliseconds at most. The caller must
// first write the producer snapshot and checkpoint the staging log, because only segments below the
// recovery point are cleaned. Clean keeps only the data that is needed by this schedule, by the
// replay of message IDs (EachMessageID), or by the rebuild of producer state. The caller must not
// close the schedule, the index or the logs while Clean runs. To stop a pass early, return false
// from Await or an error from Pace.
//
// After a crash at any point, the logs still produce the same index, and the stored index is
// consistent with them. An error that wraps log.ErrNoSpace is harmless. After any other error,
// except one from Await or Pace, the partition must go offline.
func (s *Schedule) Clean(r CleanRequest) (res CleanResult, err error) {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	if err := s.cleaning.last.failed; err != nil {
		// The failed pass may have left a segment swap half done, which only a restart completes. The
		// index must keep Applied.Relocation until then, so no new pass may run.
		return res, err
	}
	if r.Pace == nil {
		r.Pace = func(int) error { return nil }
	}
	to, worth := s.cleanable(&r)
	if !worth || s.cleaning.last.mustWait(s.wall()) {
		return res, nil
	}
	defer func() { s.cleaning.last.recordResult(s.wall(), err) }()
	if err := s.resumeRelocation(); err != nil {
		return res, fmt.Errorf("correct the schedule index of partition %d: %w", s.partition, err)
	}
	before := s.stagingLog.Size()
	c := cleaner{storage: s.storage, s: s, r: &r, to: to, needed: to, full: map[Offset]uint64{}}
	defer c.end()
	ready, err := c.prepare()
	if err == nil && ready {
		res.Started, res.CleanableTo = true, to
	}
	if res.Started && !r.StatesOnly {
		err = c.run(&res)
	}
	res.Bytes = max(0, before-s.stagingLog.Size())
	if err != nil {
		return res, fmt.Errorf("clean the staging log of partition %d: %w", s.partition, err)
	}
	return res, nil
}

// IsWorthCleaning reports whether Clean would start a pass now.
func (s *Schedule) IsWorthCleaning(r CleanRequest) bool {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	_, worth := s.cleanable(&r)
	return worth && !s.cleaning.last.mustWait(s.wall())
}

// lastPass is the state carried from one cleaning pass to the next. Schedule.cleaning guards it.
type lastPass struct {
	// overhead is the number of bytes other than pending records that the pass had to keep, such as
	// batch headers and message IDs.
	overhead int64
	at       UnixMs
	// archives is the part of overhead that history and the trail take. Each pass copies it, so as
	// much garbage may collect before the next one.
	archives int64
	// rowBytes is the size of the rows that the pass has appended again, which end at rowsEnd.
	rowBytes int64
	rowsEnd  Offset
	// factBytes is the size of the facts at the last pass, or at the last check for one.
	factBytes int64
	// full holds the record counts of the segments that contained only pending records after the pass,
	// by segment end offset.
	full map[Offset]uint64
	// A pass that ran out of disk space is retried retryMs after failedAt. The delay doubles each
	// time, because a failed pass writes more than it frees.
	failedAt, retryMs UnixMs
	// failed is the error of a pass during which the log failed permanently.
	failed     error
	trail      trailMarks
	erasure    erasure
	reclaiming reclaiming
}

// cleanBackoff follows a pass that ran out of disk space.
var cleanBackoff = task.NewBackoff[UnixMs](60_000, 3_600_000)

// recordResult updates the failure and backoff state after a pass.
func (c *lastPass) recordResult(now UnixMs, err error) {
	if errors.Is(err, log.ErrFailed) {
		c.failed = err
	}
	if !errors.Is(err, log.ErrNoSpace) {
		c.retryMs = 0
		return
	}
	c.failedAt, c.retryMs = now, cleanBackoff.Next(c.retryMs)
}

// mustWait reports whether it is too early to retry.
func (c *lastPass) mustWait(now UnixMs) bool {
	return now >= c.failedAt && now < c.failedAt+c.retryMs
}

// overheadMs is how long lastPass.overhead is assumed to be still needed. The TTL of message IDs
// applies if it is longer.
const overheadMs = 3_600_000

// cleanable returns the end of the range that can be cleaned, and whether the range holds enough
// garbage, or data that is due to be erased.
func (s *Schedule) cleanable(r *CleanRequest) (to Offset, worth bool) {
	_, applied := s.Progress()
	bound, last := min(applied, s.stagingLog.RecoveryPoint()), &s.cleaning.last
	_, sealedTo := s.sealedBelow(bound)
	if r.KeepFrom > 0 {
		bound = min(bound, r.KeepFrom)
	}
	// A follower's segments end elsewhere than its leader's, so this range may end within one.
	if to = min(bound, sealedTo); last.erasure.needsPass(s.wall(), sealedTo, to) {
		to = min(to, last.erasure.to) // A follower may still lack the later batches.
		return to, to > s.stagingLog.Start()
	}
	bytes, to := s.sealedBelow(bound)
	neededMs := max(overheadMs, r.IDTTLMs)
	if last.archives > 0 {
		neededMs = max(neededMs, s.o.HistoryMs()/historySlackPart)
	}
	if since := int64(s.wall() - last.at); since < 0 || since > neededMs {
		last.overhead, last.archives = 0, 0
	}
	bytes -= last.archives
	hasGarbage := bytes > s.keptBytes()/10*18+last.overhead+r.SlackBytes
	return to, to > s.stagingLog.Start() && hasGarbage
}

// sealedBelow returns the total size and the end offset of the sealed staging segments below bound.
func (s *Schedule) sealedBelow(bound Offset) (bytes int64, end Offset) {
	for _, seg := range s.stagingLog.SealedSegments() {
		if seg.End > bound {
			break
		}
		bytes, end = bytes+seg.Bytes, seg.End
	}
	return bytes, end
}

// cleaner runs one cleaning pass over the staging log. Within its range it keeps exactly the
// records that were pending when the pass began, which makes the commands and settlements in the
// range unnecessary.
//
// A later batch marks a record as finished: a settlement, a cancellation, a replacement, or an end
// or expire command. The pass proceeds from old to new segments, so it never removes that batch
// before the record. An interrupted pass therefore cannot make a finished record look pending.
type cleaner struct {
	storage
	s  *Schedule
	r  *CleanRequest
	to Offset // end of the range to clean

	asOf         index.Applied // index progress when the pass began
	keep         staging.CleanFilter
	pendingBytes int64  // size of the records in keep.Pending
	statesEnd    Offset // end offset of the last batch of record states
	seal         []byte // for the batches of record states
	firstArchive Offset // see history.State
	archives     int64  // size of the archives that were kept

	consideredTo Offset // end of the last segment considered for rewriting
	needed       Offset // first offset that must be kept
	segments     segmentRun
	full         map[Offset]uint64 // becomes lastPass.full
	previousFull map[Offset]uint64 // lastPass.full of the previous pass, if it completed
}

// segmentRun describes consecutive segments that are being rewritten together.
type segmentRun struct {
	open      bool // the run's last batch has not been seen yet
	from, end Offset
	changed   bool     // some data was removed
	shorter   []Offset // base offsets of batches whose records were relocated
	records   uint64   // pending records kept
	other     bool     // other data was kept too
}

// prepare determines the pending records and durably writes their record states, which replace the
// commands that the pass will delete. ready is false if the pass must be postponed.
func (c *cleaner) prepare() (ready bool, err error) {
	snapshot, err := c.begin()
	if snapshot == nil || err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	if err := c.flushIndex(); err != nil {
		return false, err
	}
	if c.r.Append != nil {
		c.seal, err = c.s.archiveHistory(c.pace)
		if err != nil {
			return false, err
		}
		if err = c.repeatRows(); err != nil {
			return false, err
		}
		if err = c.repeatHolds(); err != nil {
			return false, err
		}
		if isDone, err := c.repeatEnded(); !isDone {
			return false, err
		}
	}
	c.loadRetained()
	if err := c.scanPending(snapshot); err != nil || c.r.Append == nil {
		return err == nil, err
	}
	return c.r.Await(c.statesEnd)
}

// loadRetained asks the partition which batches its producers and open transactions still need. It
// must run before the record states are written: once they are durable, so is the marker of each
// transaction that is no longer open now.
func (c *cleaner) loadRetained() {
	if c.r.Producers != nil {
		c.keep.Producers = c.r.Producers()
	}
	c.keep.OpenFrom = staging.MaxOffset
	if c.r.OpenFrom != nil {
		c.keep.OpenFrom = c.r.OpenFrom()
	}
}

// begin updates the index and returns a read-only snapshot of it. It returns nil if the index does
// not cover the range to clean. It also returns nil if the schedule is neither leader nor follower
// (roleIdle).
func (c *cleaner) begin() (index.Snapshot, error) {
	s := c.s
	s.step.Lock()
	defer s.step.Unlock()
	if err := s.checkpointLocked(); err != nil {
		return nil, err
	}
	s.wakeLoop() // The applied batches may change the loop's next wake time.
	c.asOf = s.step.applied
	if c.asOf.Staging < c.to || s.step.role == roleIdle {
		return nil, nil
	}
	s.step.touched = &touched{below: c.to, offsets: roaring64.New()}
	return s.index.Snapshot(s.partition)
}

// end stops the tracking of changed entries that begin started.
func (c *cleaner) end() {
	c.s.step.Lock()
	defer c.s.step.Unlock()
	c.s.step.touched = nil
}

// flushIndex makes the index durable. Recovery from an older index would need batches that the pass
// deletes.
func (c *cleaner) flushIndex() error { return c.index.Flush() }

// paceEntries is the number of index entries scanned between calls to Pace.
const paceEntries = 4096

// scanPending collects the offsets of the pending records, and writes a record state for each
// record that needs one.
func (c *cleaner) scanPending(snapshot index.Snapshot) (err error) {
	c.keep.Pending = roaring64.New()
	withState := roaring64.New()
	states := staging.States{AsOf: c.asOf.Staging, Paused: c.asOf.Paused}
	seen := 0
	scanErr := snapshot.Scan(func(e entry.Entry) bool {
		seen++
		if seen%paceEntries == 0 {
			err = c.pace(paceEntries * index.EntryBytesUsual)
		}
		// A record cancelled or replaced during its delivery is never read for delivery again.
		if err != nil || e.Offset >= c.to || e.Flags.Has(entry.CancelledInFlight) {
			return err == nil
		}
		c.keep.Pending.Add(uint64(e.Offset))
		c.pendingBytes += int64(e.Length)
		if staging.NeedsState(e) {
			var state staging.RecordState
			state, err = stateOf(snapshot, e)
			states.Records = append(states.Records, state)
			withState.Add(uint64(e.Offset))
		}
		if err == nil && len(states.Records) == staging.StatesMax {
			err = c.appendStates(&states)
		}
		return err == nil
	})
	if err = errors.Join(scanErr, err); err == nil {
		err = c.scanFacts(snapshot)
	}
	if err != nil {
		return err
	}
	// The entries of these records differ from their decisions, so relocation must look them up.
	c.s.step.Lock()
	c.s.step.touched.offsets.Or(withState)
	c.s.step.Unlock()
	return c.appendStates(&states)
}

// appendStates appends the record states to the staging log and clears the list.
func (c *cleaner) appendStates(states *staging.States) (err error) {
	if c.r.Append == nil {
		states.Records = states.Records[:0]
		return nil
	}
	b := staging.Settlement{SettledTo: c.asOf.SettledTo, States: *states}.Build(c.s.wall())
	states.Records = states.Records[:0]
	c.statesEnd, err = c.r.Append(staging.WithHistory(b, c.seal))
	return err
}

// pace throttles the pass, and stops it if the schedule is closing.
func (c *cleaner) pace(bytes int) error {
	if c.s.isStopping() {
		return ErrClosed
	}
	return c.r.Pace(bytes)
}

// loadExpiries determines which message IDs, archives and parts of the trail are still needed.
func (c *cleaner) loadExpiries() (err error) {
	c.keep.IDsAfter = math.MinInt64
	if c.s.o.ClockTrusted() {
		ttl := time.Duration(min(c.r.IDTTLMs, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
		c.keep.IDsAfter = c.s.o.Clock.NowFor(ttl) - UnixMs(c.r.IDTTLMs)
	}
	c.keep.TrailFrom, c.keep.HasTrail, err = c.findTrail()
	journal, _ := c.s.journalState()
	c.keep.ArchivesFrom, c.firstArchive = c.s.archivesFrom(&journal), journal.FirstArchive
	return err
}

// run deletes and rewrites the segments.
func (c *cleaner) run(res *CleanResult) (err error) {
	if err := c.loadExpiries(); err != nil {
		return err
	}
	// A merged segment may get the end offset of an old segment. Clear the counts now, so that an
	// interrupted pass leaves no stale counts.
	c.previousFull, c.s.cleaning.last.full = c.s.cleaning.last.full, nil
	if err := c.stagingLog.AdvanceStart(c.unneeded()); err != nil {
		return err
	}
	res.RewriteResult, err = c.stagingLog.Rewrite(log.RewriteRequest{
		Choose: c.choose, Filter: c.filter, OnReplaced: c.replaced, Pace: c.pace,
	})
	if err != nil || res.Stale {
		return err
	}
	if err := c.stagingLog.AdvanceStart(min(c.needed, c.consideredTo)); err != nil {
		return err
	}
	last := &c.s.cleaning.last
	bytes, _ := c.s.sealedBelow(c.to)
	last.overhead, last.at, last.full = max(0, bytes-c.pendingBytes), c.s.wall(), c.full
	isErasing := last.erasure.from < min(last.erasure.to, c.to)
	last.erasure.from, last.archives = max(last.erasure.from, c.to), c.archives
	c.copies.Trim(c.to, c.keep.Pending, isErasing)
	c.s.wakeLoop()
	res.Done = true
	return c.deleteRows()
}

// unneeded returns the end offset of the leading segments that can be deleted without being read.
func (c *cleaner) unneeded() Offset {
	end := min(c.to, c.r.IDsFrom, c.keep.OpenFrom)
	if c.firstArchive > 0 {
		end = min(end, c.firstArchive)
	}
	if c.keep.HasTrail {
		end = min(end, c.keep.TrailFrom)
	}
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

// choose reports whether to rewrite a segment. It skips segments that contain only pending records.
func (c *cleaner) choose(seg log.SealedSegment) bool {
	if seg.Base >= c.to {
		return false
	}
	c.consideredTo = min(seg.End, c.to)
	n := c.pendingIn(seg)
	if n == uint64(seg.End-seg.Base) || n > 0 && n == c.previousFull[seg.End] {
		c.needed = min(c.needed, seg.Base)
		c.full[seg.End] = n
		return false
	}
	return true
}

// filter appends the parts of b that are still needed to dst.
func (c *cleaner) filter(dst []byte, b batch.Batch, floor compaction.MinKeep) ([]byte, error) {
	g := &c.segments
	if !g.open {
		*g = segmentRun{open: true, from: b.BaseOffset(), shorter: g.shorter[:0]}
	}
	dst, left, err := c.appendKept(dst, b, floor)
	if err != nil {
		return dst, err
	}
	if left.Records > 0 || left.Other {
		c.needed = min(c.needed, b.BaseOffset())
	}
	if left.Records > 0 && left.Changed {
		g.shorter = append(g.shorter, b.BaseOffset())
	}
	c.archives += int64(left.Archived)
	g.records += uint64(left.Records)
	g.changed, g.other = g.changed || left.Changed, g.other || left.Other
	if floor == compaction.Nothing {
		return dst, nil
	}
	// This is the last batch of the segment run. The new segment replaces the old ones after this
	// call.
	g.open, g.end = false, b.LastOffset()+1
	if !g.changed {
		c.recordFull()
	}
	if len(g.shorter) == 0 {
		return dst, nil
	}
	if err := c.s.setRelocation(index.Relocation{From: g.from, To: g.end}); err != nil {
		return dst, err
	}
	return dst, c.flushIndex()
}

// appendKept leaves a batch beyond the range as it is.
func (c *cleaner) appendKept(
	dst []byte, b batch.Batch, floor compaction.MinKeep,
) ([]byte, staging.Remainder, error) {
	if b.LastOffset() >= c.to {
		return append(dst, b...), staging.Remainder{Other: true}, nil
	}
	return c.keep.Append(dst, b, floor)
}

// recordFull notes that the segment run contains only pending records, so that later passes skip it
// until that changes.
func (c *cleaner) recordFull() {
	if !c.segments.other && c.segments.records > 0 {
		c.full[c.segments.end] = c.segments.records
	}
}

// replaced corrects the byte positions in the index after a run of segments has been replaced.
func (c *cleaner) replaced(Offset, Offset) error {
	c.recordFull()
	if len(c.segments.shorter) == 0 {
		return nil
	}
	// Version 0.7.0 has left the byte positions of facts stale, also in batches that stay as they are.
	hasFacts := c.s.cleaning.last.factBytes > 0
	wanted := func(base Offset) bool {
		_, isShorter := slices.BinarySearch(c.segments.shorter, base)
		return isShorter || hasFacts
	}
	isPending := func(e entry.Entry) bool { return c.keep.Pending.Contains(uint64(e.Offset)) }
	moving := index.Relocation{From: c.segments.from, To: c.segments.end}
	if err := c.s.eachRelocated(moving, wanted, isPending, c.s.relocateEntries); err != nil {
		return err
	}
	return c.s.setRelocation(index.Relocation{})
}

// stateOf returns the record state of an entry of a snapshot.
func stateOf(in index.Snapshot, e entry.Entry) (staging.RecordState, error) {
	r := staging.RecordState{
		Key: e.Key, Scheduled: e.Due, Moved: e.Flags.Has(entry.Moved),
		Committed: e.Flags.Has(entry.Committed), Paused: e.Flags.Has(entry.Paused),
	}
	if !r.Moved {
		return r, nil
	}
	ov, ok, err := in.Override(e.First())
	if err == nil && !ok {
		err = fmt.Errorf("%w: moved record %s has no due-time override", index.ErrFailed, e.Position)
	}
	r.Scheduled = ov.Scheduled
	return r, err
}
