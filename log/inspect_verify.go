package log

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file verifies a log without opening it. The recovery state is the content of the
// recovery-point file: the start offset, the flushed end (below which all records are durable), and
// the recovery point at which Open starts to scan. The file holds several versions of the state,
// each in its own slot.

// VerifyOptions holds the options and callbacks of Verify.
type VerifyOptions struct {
	FS vfs.FS
	// IndexIntervalBytes must match the option that the log was written with. Default: 4096.
	IndexIntervalBytes int64
	// OnFinding is called for each finding.
	OnFinding func(f Finding)
	// OnBatch is called for each intact batch in order. Its error ends the call.
	OnBatch func(b BatchAt) error
	// OnBytes reports progress: the number of segment bytes read since its previous call.
	OnBytes func(n int64)
	// Await is called if the recovery-point file is missing or has no intact slot, because a running
	// server may be creating the log. Verify reads the file again when Await returns.
	Await func()
}

// VerifySummary is the result of Verify.
type VerifySummary struct {
	Dir string
	// HasRecoveryState means that the recovery-point file has an intact slot, from which the next
	// three fields are taken.
	HasRecoveryState bool
	Start            Offset
	FlushedEnd       Offset
	RecoveryPoint    Offset
	End              Offset // End is the offset after the last intact batch.
	GapsBelow        Offset // Compaction may have removed batches below it.
	Segments         int
	Batches          int64
	Records          int64
	Bytes            int64 // Bytes is the length of all segment files.
}

// Verify reads all files of the log in dir and checks them against each other. It writes nothing
// and takes no lock. It does not report concurrent writes of a running server as corruption.
func Verify(dir string, o VerifyOptions) (VerifySummary, error) {
	o.IndexIntervalBytes = cmp.Or(o.IndexIntervalBytes, IndexIntervalBytesDefault)
	v := &verification{o: o, dir: dir, sum: VerifySummary{Dir: dir}}
	err := v.run()
	return v.sum, err
}

// verification is the state of one Verify call.
type verification struct {
	o     VerifyOptions
	dir   string
	state recoveryState
	sum   VerifySummary

	epochs    epochs
	gapsBelow Offset
	bases     []Offset // base offsets of the segments, ascending
	swaps     []swapName
}

func (v *verification) report(sev Severity, file string, pos int64, err error) {
	if v.o.OnFinding != nil {
		v.o.OnFinding(Finding{Severity: sev, File: file, Position: pos, Err: err})
	}
}

func (v *verification) path(name string) string { return v.o.FS.PathJoin(v.dir, name) }

// segmentPath returns the file that holds the segment at base. The swap file of an unfinished
// compaction takes precedence over the original.
func (v *verification) segmentPath(base Offset) string {
	for _, swap := range v.swaps {
		if base == swap.base {
			return swap.path(v.o.FS, v.dir)
		}
	}
	return segmentPath(v.o.FS, v.dir, base)
}

func (v *verification) run() error {
	if untouched, err := isUntouched(v.o.FS, v.dir); err != nil || untouched {
		return err // A log has no files before its first append.
	}
	// Read the recovery state first. Concurrent appends cannot change the data that it records as
	// flushed.
	if err := v.readState(); err != nil {
		return err
	}
	if err := v.readNames(); err != nil {
		return err
	}
	v.readEpochs()
	if state, known, err := loadCompaction(v.o.FS, v.dir); err == nil && known {
		v.gapsBelow, v.sum.GapsBelow = state.gapsBelow, state.gapsBelow
	}
	v.readUnreplayed()
	if len(v.bases) == 0 {
		if v.sum.HasRecoveryState && v.state.flushed > v.state.start {
			v.report(SeverityCorrupt, v.segmentPath(v.state.recovery.segment), 0, fmt.Errorf(
				"the segment is missing; the log had flushed offsets %d to %d", v.state.start, v.state.flushed))
		}
		return nil
	}
	v.dropBelowStart()
	v.checkFirst()
	for i := range v.bases {
		if err := v.segment(i); err != nil {
			return err
		}
	}
	return nil
}

func (v *verification) readState() error {
	path := v.path(recoveryPointName)
	p, err := v.o.FS.ReadFile(path)
	slots, state, found := readSlots(p)
	if !found && v.o.Await != nil {
		v.o.Await()
		p, err = v.o.FS.ReadFile(path)
		slots, state, found = readSlots(p)
	}
	if isNotExist(err) {
		v.report(SeverityCorrupt, path, 0, errors.New("the recovery-point file is missing: the flushed "+
			"offset is unknown, and startup will scan the whole log"))
		return nil
	}
	if err != nil {
		return err
	}
	for _, slot := range slots {
		if slot.Err != nil {
			v.report(SeverityDerived, path, slot.Position, slot.Err)
		}
	}
	if !found {
		v.report(SeverityCorrupt, path, 0,
			errors.New("all slots of the recovery-point file are corrupt: "+
				"the flushed offset is unknown, and startup will scan the whole log"))
		return nil
	}
	v.state, v.sum.HasRecoveryState = state, true
	v.sum.Start, v.sum.FlushedEnd = state.start, state.flushed
	v.sum.RecoveryPoint = state.recovery.offset
	return nil
}

// readUnreplayed reports journal entries that were saved for replay at the next startup.
func (v *verification) readUnreplayed() {
	entries, end, err := InspectUnreplayed(v.o.FS, v.dir)
	var corruption *journal.CorruptError
	switch {
	case errors.As(err, &corruption):
		v.report(SeverityCorrupt, corruption.File, corruption.Position, corruption.Err)
	case err != nil:
		v.report(SeverityCorrupt, v.path(unreplayedName), 0, err)
	case entries > 0:
		v.report(SeverityInfo, v.path(unreplayedName), 0,
			fmt.Errorf("%d unreplayed commit journal entries, "+
				"up to offset %d, are saved here until a startup can read the log", entries, end))
	}
}

func (v *verification) readNames() error {
	names, err := v.o.FS.List(v.dir)
	if err != nil {
		return fmt.Errorf("list: %w", err)
	}
	slices.Sort(names)
	if _, known, err := loadCompaction(v.o.FS, v.dir); err == nil && !known {
		v.report(SeverityDerived, v.path(compactionName), 0,
			errors.New("the compaction state is corrupt; "+
				"the log is treated as uncompacted, and missing offsets cannot be detected"))
	}
	for _, name := range names {
		if base, ok := parseSegmentName(name); ok {
			v.bases = append(v.bases, base)
		}
		if swap, ok := parseSwapName(name); ok {
			v.swaps = append(v.swaps, swap)
			v.report(SeverityInfo, v.path(name), 0, errors.New(
				"a compaction did not finish; the next startup replaces the original segments with this file"))
		}
		if strings.HasSuffix(name, cleanedSuffix) {
			v.report(SeverityInfo, v.path(name), 0,
				errors.New("output of a running or interrupted compaction; the next startup removes it"))
		}
		if strings.HasSuffix(name, ".tmp") {
			v.report(SeverityInfo, v.path(name), 0,
				errors.New("temporary file of an unfinished atomic write; the next startup removes it"))
		}
	}
	for _, swap := range v.swaps {
		v.bases = slices.DeleteFunc(v.bases, func(b Offset) bool {
			return b >= swap.base && b < swap.end
		})
		v.bases = append(v.bases, swap.base)
	}
	slices.Sort(v.bases)
	return nil
}

func (v *verification) readEpochs() {
	path := v.path(epochsName)
	p, err := v.o.FS.ReadFile(path)
	if err == nil {
		v.epochs, err = parseEpochs(p)
	}
	switch {
	case isNotExist(err) && (len(v.bases) == 0 || v.state.flushed == v.state.start):
		// A log that has never held a record has no leader epoch.
	case isNotExist(err) && v.sum.HasRecoveryState && v.state.recovery.offset <= v.bases[0]:
		// With Options.EpochLimit, the first checkpoint creates the file.
	case err != nil:
		v.report(SeverityDerived, path, 0,
			fmt.Errorf("%w; the next startup rebuilds the file from the batches", err))
	}
}

// dropBelowStart excludes the segments below the log start offset, which the next Open deletes.
func (v *verification) dropBelowStart() {
	if !v.sum.HasRecoveryState {
		return
	}
	for len(v.bases) > 1 && v.bases[1] <= v.state.start && v.bases[0] < v.state.recovery.segment {
		v.report(SeverityInfo, v.segmentPath(v.bases[0]), 0, fmt.Errorf("the segment is entirely below "+
			"the log start offset %d; the next startup deletes it", v.state.start))
		v.bases = v.bases[1:]
	}
}

// checkFirst verifies that the segments of the start offset and of the recovery point exist.
func (v *verification) checkFirst() {
	if !v.sum.HasRecoveryState {
		v.sum.Start = v.bases[0]
		return
	}
	if v.bases[0] > v.state.start {
		v.report(SeverityCorrupt, v.segmentPath(v.state.start), 0,
			fmt.Errorf("the segment with offset %d is"+
				" missing; the first one is %s", v.state.start, v.segmentPath(v.bases[0])))
	}
	at := v.state.recovery
	if !slices.Contains(v.bases, at.segment) {
		v.report(SeverityCorrupt, v.segmentPath(at.segment), 0,
			errors.New("the segment of the recovery point is missing"))
	}
}

// segment verifies segment i and its indexes. It reports a finding only if a second pass confirms
// it, because a server may have written, compacted or deleted the files during the first pass.
func (v *verification) segment(i int) error {
	first := v.newSegmentCheck(i, true)
	err := first.run()
	if isNotExist(err) {
		if !v.deletedMeanwhile(i) {
			v.report(SeverityCorrupt, v.segmentPath(v.bases[i]), 0,
				errors.New("the segment disappeared during verification"))
		}
		return nil
	}
	if err != nil {
		return err
	}
	findings := first.findings
	if len(findings) > 0 {
		second := v.newSegmentCheck(i, false)
		if err := second.run(); err != nil && !isNotExist(err) {
			return err
		}
		findings = slices.DeleteFunc(findings, func(f Finding) bool {
			return !slices.ContainsFunc(second.findings, func(o Finding) bool {
				return o.File == f.File && o.Position == f.Position
			})
		})
	}
	for _, f := range findings {
		v.report(f.Severity, f.File, f.Position, f.Err)
	}
	v.sum.End = first.sum.End
	v.sum.Segments++
	v.sum.Batches += first.sum.Batches
	v.sum.Records += first.sum.Records
	v.sum.Bytes += first.sum.Bytes
	return nil
}

// deletedMeanwhile rereads the recovery state and reports whether the start offset has moved past
// segment i.
func (v *verification) deletedMeanwhile(i int) bool {
	p, err := v.o.FS.ReadFile(v.path(recoveryPointName))
	if err != nil {
		return false
	}
	_, state, found := readSlots(p)
	return found && i+1 < len(v.bases) && v.bases[i+1] <= state.start
}

// segmentCheck is one verification pass over one segment.
type segmentCheck struct {
	v     *verification
	i     int
	base  Offset
	first bool // only the first pass calls OnBatch and OnBytes

	index, times *tableCheck
	sum          SegmentSummary
	maxTime      UnixMs
	tailCorrupt  bool // the file ends with a corrupt range
	pointSeen    bool // whether the recovery point is a batch boundary of this segment
	findings     []Finding
}

func (v *verification) newSegmentCheck(i int, first bool) *segmentCheck {
	return &segmentCheck{v: v, i: i, base: v.bases[i], first: first, maxTime: noTime}
}

func (c *segmentCheck) add(sev Severity, file string, pos int64, err error) {
	c.findings = append(c.findings, Finding{Severity: sev, File: file, Position: pos, Err: err})
}

func (c *segmentCheck) run() error {
	v := c.v
	fs := v.o.FS
	s := newSegment(fs, v.dir, c.base)
	c.index = c.newTable(s.index, offsetTable)
	c.times = c.newTable(s.times, timeTable)
	// Read the indexes before the batches, so that every entry of an active segment refers to a batch
	// that is already written.
	c.index.load()
	c.times.load()
	var err error
	c.sum, err = InspectSegment(v.segmentPath(c.base), SegmentInspection{
		FS: fs, OnBatch: c.batch, OnCorruption: c.corruption,
	})
	if err != nil {
		return err
	}
	c.finish()
	return nil
}

func (c *segmentCheck) newTable(t *table, kind byte) *tableCheck {
	v, at := c.v, c.v.state.recovery
	trusted := 0
	switch {
	case !v.sum.HasRecoveryState:
	case c.base < at.segment:
		trusted = allTrusted
	case c.base == at.segment && kind == offsetTable:
		trusted = at.indexEntries
	case c.base == at.segment:
		trusted = at.timeEntries
	}
	return &tableCheck{
		table: t, kind: kind, base: c.base, interval: v.o.IndexIntervalBytes, trusted: trusted,
	}
}

func (c *segmentCheck) batch(b BatchAt) error {
	at := boundary{offset: b.Batch.BaseOffset(), pos: b.Position}
	c.checkRecoveryPoint(at)
	c.index.batch(at, c.maxTime)
	c.times.batch(at, c.maxTime)
	c.maxTime = max(c.maxTime, b.Batch.MaxTimestamp())
	// With Options.EpochsWithBatches, the newest epochs reach the file only at the next checkpoint.
	epochPending := at.offset >= c.v.state.recovery.offset && b.Batch.LeaderEpoch() > c.v.epochs.last()
	if e, known := c.v.epochs.at(at.offset); known && e != b.Batch.LeaderEpoch() && !epochPending {
		c.add(SeverityCorrupt, b.File, b.Position,
			fmt.Errorf("%w: the batch of offset %d has leader epoch "+
				"%d, but %s has %d", batch.ErrCorrupt, at.offset, b.Batch.LeaderEpoch(), epochsName, e))
	}
	if !c.first {
		return nil
	}
	if c.v.o.OnBytes != nil {
		c.v.o.OnBytes(int64(len(b.Batch)))
	}
	if c.v.o.OnBatch != nil {
		return c.v.o.OnBatch(b)
	}
	return nil
}

// checkRecoveryPoint verifies the recovery point's offset if the point is at boundary at.
func (c *segmentCheck) checkRecoveryPoint(at boundary) {
	p := c.v.state.recovery
	if !c.v.sum.HasRecoveryState || p.segment != c.base || at.pos != p.pos || c.pointSeen {
		return
	}
	c.pointSeen = true
	// In a replica of a compacted log, a gap may follow the recovery point.
	if at.offset != p.offset && (at.offset < p.offset || at.offset >= c.v.gapsBelow) {
		c.add(SeverityCorrupt, c.v.path(recoveryPointName), 0,
			fmt.Errorf("the recovery point is offset %d at byte"+
				" %d of %s, where offset %d begins", p.offset, p.pos, c.v.segmentPath(c.base), at.offset))
	}
}

// acknowledged reports whether the record at offset o may have been acknowledged.
func (c *segmentCheck) acknowledged(o Offset) bool {
	return !c.v.sum.HasRecoveryState || o < c.v.state.flushed
}

func (c *segmentCheck) corruption(d SegmentCorruption) error {
	c.tailCorrupt = d.Next == noOffset
	c.checkRecoveryPoint(boundary{offset: d.Offset, pos: d.Position})
	if p := c.v.state.recovery.pos; d.Position < p && p < d.Until {
		c.pointSeen = true // The point is in the corrupt range, which is reported below.
	}
	next := boundary{offset: d.Next, pos: d.Until}
	if c.tailCorrupt {
		next.offset = d.Offset
	}
	c.index.skip(next)
	c.times.skip(next)
	last := c.i == len(c.v.bases)-1
	switch {
	case !c.acknowledged(d.Offset), !c.v.sum.HasRecoveryState && last && c.tailCorrupt:
		c.add(SeverityInfo, d.File, d.Position, fmt.Errorf("%w; the recovery-point file does not record "+
			"this data as acknowledged, and the next startup truncates it", d.error()))
	default:
		c.add(SeverityCorrupt, d.File, d.Position, d.error())
	}
	if c.first && c.v.o.OnBytes != nil {
		c.v.o.OnBytes(d.Until - d.Position)
	}
	return nil
}

// finish checks the segment's end against the recovery point, the indexes and the next segment.
func (c *segmentCheck) finish() {
	v, end := c.v, boundary{offset: c.sum.End, pos: c.sum.EndPos}
	c.checkRecoveryPoint(end)
	if p := v.state.recovery; v.sum.HasRecoveryState && p.segment == c.base && !c.pointSeen &&
		end.pos > p.pos {
		c.add(SeverityCorrupt, v.path(recoveryPointName), 0,
			fmt.Errorf("the recovery point is byte %d of %s, where"+
				" no batch begins", p.pos, v.segmentPath(c.base)))
	}
	sealed := c.i+1 < len(v.bases)
	if !c.tailCorrupt {
		c.index.end(end, c.maxTime, sealed)
		c.times.end(end, c.maxTime, sealed)
		c.checkEnd(end, sealed)
	}
	c.findings = append(c.findings, c.index.all()...)
	c.findings = append(c.findings, c.times.all()...)
	if c.first && v.o.OnBytes != nil {
		v.o.OnBytes(c.sum.ZeroTail)
	}
}

// checkEnd verifies that the next segment starts where this segment ends, or that the last segment
// reaches the flushed end.
func (c *segmentCheck) checkEnd(end boundary, sealed bool) {
	v, path := c.v, c.sum.Path
	next := v.state.flushed // the minimum end of the last segment
	if sealed {
		next = v.bases[c.i+1]
	}
	switch {
	case sealed && next < end.offset:
		c.add(SeverityCorrupt, v.segmentPath(next), 0,
			fmt.Errorf("%w: overlaps %s, which extends to offset %d",
				batch.ErrCorrupt, path, end.offset))
	case next <= end.offset:
	case sealed && c.times.endsAt(end.offset) && c.sum.ZeroTail == 0 && c.sum.Batches > 0:
		// The time index shows that this segment is complete, so the next segment is missing.
		c.add(c.gapSeverity(end.offset), v.segmentPath(end.offset), 0,
			fmt.Errorf("the segment is missing:"+
				" offsets %d to %d", end.offset, next-1))
	default:
		c.add(c.gapSeverity(end.offset), path, end.pos,
			fmt.Errorf("%w: the segment ends at offset %d; %d"+
				" to %d should follow", batch.ErrShort, end.offset, end.offset, next-1))
	}
}

// gapSeverity returns the severity of a missing offset range that starts at from.
func (c *segmentCheck) gapSeverity(from Offset) Severity {
	if c.acknowledged(from) {
		return SeverityCorrupt
	}
	return SeverityInfo
}
