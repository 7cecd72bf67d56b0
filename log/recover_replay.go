package log

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
)

// This file replays the commit journal into a log's segments. The commit journal is the write-ahead
// log that all logs of a node share. It is recycled after the replay, which discards its entries.
// The recovery state is the content of the recovery-point file: the start offset, the flushed end
// (below which all records are durable), and the recovery point at which Open starts to scan.

// Replay durably applies a log's commit journal entries to its segments, without opening the log.
// Calling it for every log lets the owner recycle the journal even if some logs are never opened.
//
// If the log is unreadable, incomplete or has no intact recovery state, Replay saves the entries in
// a file instead. A later Open replays them or reports why it cannot. Except for invalid
// options, every error wraps ErrNotReplayed.
func Replay(dir string, o Options) error {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return err
	}
	l := &Log{dir: dir, o: o}
	r := &recovery{l: l, hasEntries: true}
	err := r.replayOnly()
	if isUnreadable(err) {
		err = r.saveUnreplayed(err)
	} else if err == nil && r.hasState {
		l.noteState(l.flushing.file.synced)
	}
	if err = errors.Join(err, r.abandon()); err != nil && !errors.Is(err, ErrNotReplayed) {
		err = replayError(err)
	}
	if err != nil {
		return fmt.Errorf("replay log %s: %w", dir, err)
	}
	return nil
}

// replayOnly loads the log and replays its entries. Replay handles the case of an unreadable log.
func (r *recovery) replayOnly() error {
	if err := r.load(); err != nil || r.untouched {
		return err
	}
	if !r.hasState {
		if len(r.segments) == 0 && !r.stateCorrupt {
			return nil // nothing was ever written here
		}
		// Only the full scan in Open can determine which data is missing, and it needs the entries. This
		// error makes Replay save them.
		return &CorruptError{File: r.l.o.FS.PathJoin(r.l.dir, recoveryPointName), Err: r.noStateError()}
	}
	// If the write counter of the recovery-point file changes, replayJournal has already synced the
	// recovery state.
	seqBefore := r.state.seq
	if err := r.replayJournal(); err != nil || r.l.flushing.file.state.seq != seqBefore {
		return err
	}
	return r.syncStateBeforeRecycle()
}

// syncStateBeforeRecycle makes the recovery state durable when that state caused all journal
// entries to be skipped. It prevents this sequence:
//  1. A killed process leaves a recovery state that exists only in the page cache.
//  2. Replay skips the log's entries, because that state covers them.
//  3. The journal is recycled before the log is opened, which discards the entries.
//  4. A power failure loses the state, so no file records the flushed end.
func (r *recovery) syncStateBeforeRecycle() error {
	if err := r.l.flushing.file.write(r.state, true); err != nil {
		return replayError(err)
	}
	if err := r.l.o.FS.SyncDir(r.l.dir); err != nil {
		return replayError(err)
	}
	return nil
}

// replayJournal applies the log's journal entries and syncs the segments. If the log has a recovery
// state, it syncs the updated state too, and the entries are no longer needed.
func (r *recovery) replayJournal() error {
	p := &replay{
		r: r, flushed: r.state.flushed, wrote: map[Offset]*segment{}, lengths: map[Offset]int64{},
		extents: map[Offset][]shared.Extent{}, tail: tailCheck{r: r},
	}
	if !r.hasState {
		if err := p.lookAhead(); err != nil || len(r.segments) == 0 {
			return err
		}
	}
	if err := p.run(); err != nil {
		return replayError(err)
	}
	return nil
}

// run writes the entries to their segments and determines whether the last commit completed. It
// then syncs the segments, followed by the recovery state.
func (p *replay) run() error {
	r := p.r
	if err := r.replayEntries(p.apply); err != nil {
		return err
	}
	if p.entries > 0 {
		if err := p.checkRefs(); err != nil {
			return err
		}
		if err := p.sync(); err != nil {
			return err
		}
		r.state.flushed, r.state.journalFrom = p.flushed, p.last+1
	}
	if !r.hasState || p.entries == 0 && r.unreplayed == "" {
		return nil // without a recovery state, the scan reads the whole log
	}
	if err := r.l.flushing.file.write(r.state, true); err != nil {
		return err
	}
	r.state = r.l.flushing.file.state
	return r.removeUnreplayed()
}

// replay applies one log's commit journal entries to its segments before the recovery scan, and
// derives the flushed end from them. An inline entry contains its batches, which are written to
// their original position. A reference only describes batches that were written directly to a
// segment.
type replay struct {
	r       *recovery
	tail    tailCheck
	entries int
	last    journal.Sequence
	flushed Offset // flushed end according to the recovery state and the entries so far
	// refs holds the references in the log's newest journal record. Their segment writes ran
	// concurrently with the journal write, and may not have completed.
	refs  []journal.Entry
	wrote map[Offset]*segment // segments that need a sync, by base offset
	// extents holds the ranges that the entries place in shared files, by the segment's base offset.
	extents map[Offset][]shared.Extent
	// newest is the last entry seen. lengths has the final length of each segment that the entries
	// show to be sealed, by base offset.
	newest  journal.Entry
	lengths map[Offset]int64
	// minFirst[i] is the lowest offset in entry i and all later entries. It is set only if there is no
	// recovery state.
	minFirst []Offset
}

// lookAhead computes minFirst before a replay without a recovery state. It reports corruption if
// the log has entries but no segments, because a log's files are durable before its first entry is
// written.
func (p *replay) lookAhead() error {
	r := p.r
	r.fresh = len(r.segments) == 0 && !r.stateCorrupt
	err := r.replayEntries(func(_ journal.Sequence, e journal.Entry) error {
		p.minFirst = append(p.minFirst, Offset(e.First))
		return nil
	})
	if err != nil {
		return replayError(err)
	}
	if len(p.minFirst) > 0 && len(r.segments) == 0 {
		path := r.l.o.FS.PathJoin(r.l.dir, recoveryPointName)
		return replayError(&CorruptError{File: path, Err: fmt.Errorf("%w, and the segments are missing",
			r.noStateError())})
	}
	for i := len(p.minFirst) - 2; i >= 0; i-- {
		p.minFirst[i] = min(p.minFirst[i], p.minFirst[i+1])
	}
	return nil
}

// replayError wraps err in ErrNotReplayed, which prevents the recycling of the journal.
func replayError(err error) error { return fmt.Errorf("%w: %w", ErrNotReplayed, err) }

// apply replays one entry. A journal record has one entry for each segment that the commit touched.
// The journal record proves that all earlier offsets were flushed, because a log's commit starts
// only after its previous commit is durable.
func (p *replay) apply(seq journal.Sequence, e journal.Entry) error {
	if err := p.tail.add(seq, e); err != nil {
		return err
	}
	if seq != p.last {
		p.refs = nil
		p.flushedTo(Offset(e.First))
	}
	p.entries++
	p.last = seq
	// If e starts a new segment exactly where the previous entry ended, the previous entry gives the
	// final length of its segment. Otherwise the bytes in between were written back without an entry,
	// and the length is unknown.
	if e.Segment == e.First && e.First == p.newest.End && e.Segment > p.newest.Segment &&
		p.newest.Kind != 0 && !p.isApplied(p.newest) {
		p.lengths[Offset(p.newest.Segment)] = p.newest.Position + int64(p.newest.Length)
	}
	p.newest = e
	p.newest.Payload = nil
	if e.Kind == journal.Ref {
		p.refs = append(p.refs, e)
		return nil
	}
	if p.isApplied(e) {
		return nil
	}
	put := p.write
	if e.Kind == journal.Shared {
		put = p.place
	}
	if err := put(e); err != nil {
		return err
	}
	p.flushedTo(Offset(e.End))
	return nil
}

// isApplied reports whether e must be skipped because its bytes already reached the segment, which
// may since have been compacted. Without a recovery state, it assumes so in three cases, and leaves
// it to the scan to detect missing data:
//   - Retention may have deleted the segment.
//   - The segment may be compacted, so that the write would corrupt it.
//   - A later entry starts below e's end. That implies a truncation, which flushes the log first.
func (p *replay) isApplied(e journal.Entry) bool {
	if p.r.hasState {
		return Offset(e.End) <= p.r.state.flushed
	}
	first, last := p.r.segments[0], p.r.segments[len(p.r.segments)-1]
	base, gapsBelow := Offset(e.Segment), p.r.l.swapping.state.gapsBelow
	return base < first.base || base < min(last.base, gapsBelow) ||
		p.entries < len(p.minFirst) && p.minFirst[p.entries] < Offset(e.End)
}

// flushedTo updates the flushed end. Without a recovery state the end can decrease, because replay
// then also sees the entries from before a truncation.
func (p *replay) flushedTo(end Offset) {
	if p.r.hasState {
		end = max(end, p.flushed)
	}
	p.flushed = end
}

// write copies the batches of an inline entry to their position in the segment.
func (p *replay) write(e journal.Entry) error {
	s, err := p.segment(Offset(e.Segment))
	if err != nil {
		return err
	}
	f, err := s.file()
	if err != nil {
		return wrapReadError(err)
	}
	pos := e.Position
	for _, piece := range e.Payload {
		if _, err := f.WriteAt(piece, pos); err != nil {
			return fmt.Errorf("write segment %s from the journal: %w", s.path, err)
		}
		pos += int64(len(piece))
	}
	p.wrote[s.base] = s
	return nil
}

// segment returns the segment at base. It creates a missing segment, because a crash can lose the
// directory entry of a new file.
func (p *replay) segment(base Offset) (*segment, error) {
	r := p.r
	i, ok := slices.BinarySearchFunc(r.segments, base, func(s *segment, base Offset) int {
		return cmp.Compare(s.base, base)
	})
	if ok {
		return r.segments[i], nil
	}
	s := r.newSegment(base)
	if err := r.removeOrphanMaps(s.mapPath()); err != nil {
		return nil, err
	}
	if _, err := s.file(); err != nil {
		return nil, wrapReadError(err)
	}
	r.segments = slices.Insert(r.segments, i, s)
	return s, nil
}

// checkRefs decides whether to keep the last commit if it was a direct write. If the referenced
// batches are intact, the commit may have been acknowledged and is kept. If they are not, and no
// later journal record confirms the commit, it never completed.
func (p *replay) checkRefs() error {
	if len(p.refs) == 0 || Offset(p.refs[len(p.refs)-1].End) <= p.flushed {
		return nil
	}
	if p.last <= p.r.confirmed {
		// The commit is known to have been durable. If its bytes are missing, the scan reports
		// corruption.
		p.flushedTo(Offset(p.refs[len(p.refs)-1].End))
		return nil
	}
	for _, e := range p.refs {
		intact, err := p.isIntact(e)
		if err != nil {
			return err
		}
		if !intact {
			p.r.l.o.Logger.Info("the last write to the log is incomplete and was never acknowledged",
				zap.String("dir", p.r.l.dir), zap.Int64("offset", e.First))
			return nil
		}
	}
	for _, e := range p.refs {
		s, err := p.segment(Offset(e.Segment))
		if err != nil {
			return err
		}
		// The fdatasync may have failed or never run; see makeDurable.
		if err := rewriteRange(s, e.Position, e.Position+int64(e.Length)); err != nil {
			return err
		}
		p.wrote[s.base] = s
		p.flushedTo(Offset(e.End))
	}
	return nil
}

// isIntact reports whether the segment holds exactly the intact batches that e refers to.
func (p *replay) isIntact(e journal.Entry) (bool, error) {
	if e.Length == 0 {
		return true, nil
	}
	i := (&segmentSet{list: p.r.segments}).find(Offset(e.Segment))
	if i < 0 || p.r.segments[i].base != Offset(e.Segment) {
		return false, nil
	}
	return holdsRef(p.r.segments[i], e)
}

// sync makes the replayed data and the segments' directory entries durable.
func (p *replay) sync() error {
	if err := p.restoreExtents(); err != nil {
		return err
	}
	if err := p.trimSealed(); err != nil {
		return err
	}
	// A fixed order lets a seed determine which syncs precede a simulated power failure.
	for _, base := range slices.Sorted(maps.Keys(p.wrote)) {
		if err := syncRecovered(p.wrote[base]); err != nil {
			return err
		}
	}
	if len(p.wrote) == 0 {
		return nil
	}
	// Sync the directory even if replay created no segment. A process that was killed after a roll
	// leaves an unsynced directory entry, and the recovery state is about to declare the journal's
	// copy unnecessary.
	return p.r.l.o.FS.SyncDir(p.r.l.dir)
}

// trimSealed truncates each sealed segment after its last batch. Any later bytes are not log data:
// after a crash, a file can contain stale blocks of another file.
func (p *replay) trimSealed() error {
	for _, s := range p.r.segments {
		length, sealed := p.lengths[s.base]
		if !sealed {
			continue
		}
		f, err := s.file()
		if err != nil {
			return err
		}
		size, err := f.Size()
		if err != nil {
			return err
		}
		if size <= length {
			continue
		}
		if err := f.Truncate(length); err != nil {
			return fmt.Errorf("truncate segment %s: %w", s.path, err)
		}
		p.wrote[s.base] = s
	}
	return nil
}
