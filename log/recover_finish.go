package log

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// finish makes durable what was recovered and shows the log.
func (r *recovery) finish() error {
	if err := r.makeDurable(); err != nil {
		return err
	}
	r.note.flushed = r.next
	if !r.noted {
		if err := r.createNote(); err != nil {
			return err
		}
	} else if err := r.noteRecovered(); err != nil {
		return err
	}
	if err := r.dropAside(); err != nil {
		return err
	}
	if err := r.lowerGaps(); err != nil {
		return err
	}
	r.publish()
	return nil
}

// lowerGaps makes it durable that no gap lies beyond the log's end.
//
// A crash between allowGaps and its batches, or within a truncation, leaves a bound beyond the end,
// and so does a damaged note. Once the log has grown past it, the next start would believe that
// records are missing which are there. A full disk must not stop a start: then this life believes
// the old bound as the next one will, and a copy empties the log before it goes on.
func (r *recovery) lowerGaps() error {
	l := r.l
	state := l.swapping.state
	if state.gapsBelow <= r.next {
		return nil
	}
	state.gapsBelow = r.next
	if err := l.storeCompactionOwned(state); !errors.Is(err, ErrNoSpace) {
		return err
	}
	if !l.swapping.stored { // A damaged note has no bound that could be believed.
		l.swapping.state = state
	}
	return nil
}

// makeDurable writes what was recovered past the recorded flushed end once more, and syncs it.
//
// The bytes may be in the page cache only, because the process was killed. Or worse: an fdatasync
// had failed, which ended the process, and Linux has marked the pages clean although they are not
// on the disk. Then a sync alone would succeed and prove nothing; pages written again are dirty.
func (r *recovery) makeDurable() error {
	for _, s := range r.segments {
		from, ok := r.redo[s.base]
		if !ok {
			continue
		}
		if err := rewrite(s, from); err != nil {
			return err
		}
		r.changed = true
	}
	for _, s := range r.segments {
		if r.isSettled() || s.base < r.note.recovery.segment {
			continue
		}
		// What comes back behind the last one would be believed where no journal vouches for the end.
		// Behind any other it would be taken for damage.
		if err := keepLength(s); err != nil {
			return err
		}
	}
	if !r.changed {
		return nil
	}
	return r.l.o.FS.SyncDir(r.l.dir)
}

// keepLength makes the length of a segment durable; the folder is synced before the note. A
// process that died within a truncation or the cut of a tail, or whose sync of it failed, leaves a
// log that looks cut and that a power cut makes longer again, by records that others replace.
func keepLength(s *segment) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err != nil {
		return err
	}
	if err := f.Truncate(size); err != nil {
		return fmt.Errorf("cut segment %s again: %w", s.path, err)
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("fdatasync segment %s: %w", s.path, err)
	}
	return nil
}

// rewrite writes the bytes of a segment from a position on over themselves, and syncs.
func rewrite(s *segment, from int64) error {
	if err := rewriteRange(s, from, s.size.Load()); err != nil {
		return err
	}
	f, err := s.file()
	if err != nil {
		return err
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("fdatasync segment %s: %w", s.path, err)
	}
	return nil
}

// rewriteRange is rewrite of some bytes, without the sync.
func rewriteRange(s *segment, from, size int64) error {
	f, err := s.file()
	if err != nil {
		return err
	}
	buf := make([]byte, min(scanBlockBytes, size-from))
	for pos := from; pos < size; pos += int64(len(buf)) {
		p := buf[:min(int64(len(buf)), size-pos)]
		if err := readFull(s, p, pos); err != nil {
			return err
		}
		if _, err := f.WriteAt(p, pos); err != nil {
			return fmt.Errorf("write segment %s again: %w", s.path, err)
		}
	}
	return nil
}

// noteRecovered notes what was recovered, in the mode in which the log goes on.
func (r *recovery) noteRecovered() error {
	note := r.l.flushing.note
	times := 0
	if !r.isSettled() {
		// A process may have been killed before it synced the name of a new segment, or of the epochs
		// file: the next append in that epoch would find it known, and not write it again.
		if err := r.l.o.FS.SyncDir(r.l.dir); err != nil {
			return err
		}
		// The entries that vouch for the log are recycled now, and the newest note may be in the
		// page cache only, the first one of a new log, too. It must be durable before anybody reads
		// up to the recovered end.
		times = 1
	}
	if r.setMode() {
		times = noteSyncedSlots // it makes older notes untrue
	}
	if times == 0 && r.note.flushed != note.state.flushed {
		return note.write(r.note, false)
	}
	for range times {
		if err := note.write(r.note, true); err != nil {
			return err
		}
	}
	return nil
}

// isSettled says that the log is as it was closed, durably.
func (r *recovery) isSettled() bool {
	return r.l.o.Settled && !r.changed && r.note == r.l.flushing.note.synced
}

// setMode makes the note that of a log with or without a journal, and reports whether that makes an
// older one untrue.
func (r *recovery) setMode() bool {
	was := r.note
	r.note.vouched = r.l.journaling()
	if j := r.l.o.Journal; j != nil && (!r.noted || r.note.journalFrom > j.Next()) {
		// The journal was deleted and begins anew, or the note was. A drain beside a commit that a crash
		// has ended notes one record that never was.
		if r.noted && r.note.journalFrom > j.Next()+1 {
			r.l.o.Logger.Error("the commit journal is older than the log: it was deleted or replaced, and"+
				" what only it held is lost", zap.String("dir", r.l.dir),
				zap.Uint64("journal_next", uint64(j.Next())),
				zap.Uint64("expected_at_least", uint64(r.note.journalFrom)))
		}
		r.note.journalFrom = j.Next()
	}
	return was.vouched != r.note.vouched || was.journalFrom != r.note.journalFrom
}

// publish shows what was recovered.
func (r *recovery) publish() {
	l := r.l
	l.gapsBelow.Store(int64(l.swapping.state.gapsBelow))
	l.start.Store(int64(r.note.start))
	l.flushed.Store(int64(r.next))
	l.end.Store(int64(r.next))
	l.recovery.Store(&r.note.recovery)
	l.set.Store(&segmentSet{list: r.segments})
	last := r.segments[len(r.segments)-1]
	end := mark{offset: r.next, segment: last.base, pos: last.size.Load()}
	l.committing.at, l.mu.drainedAt = end, end
	if at := r.note.journalFrom; l.journaling() && at > 0 {
		l.mu.journaled.vouchedBelow(at)
	}
	// A roll may have been killed before the directory was synced; the next flush makes sure.
	l.mu.dirDirty = r.noted && !l.journaling() && last.base != r.note.recovery.segment
}
