package log

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/journal"
)

// Open opens the log in dir, which it makes when missing, and recovers it: see DESIGN.md. Damage
// below the recorded flushed end is a CorruptError, and changes nothing on disk.
func Open(dir string, o Options) (*Log, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	l := &Log{dir: dir, o: o}
	l.mu.segmentBytes, l.mu.segmentMs = o.SegmentBytes, o.SegmentMs
	l.mu.indexBytes = o.IndexIntervalBytes
	l.set.Store(&segmentSet{})
	l.epochs.Store(&epochs{})
	r := &recovery{l: l}
	if err := r.run(); err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, errors.Join(err, r.abandon()))
	}
	return l, nil
}

// run is the steps of a recovery. Each has a file of its own, recover_*.go; create.go has the two
// short ways, of logs without a record.
func (r *recovery) run() error {
	// Load: the note, the epochs, the names of the segments.
	if err := r.load(); err != nil {
		return err
	}
	if r.untouched {
		return r.openUntouched()
	}
	// Replay: what the commit journal has goes into the segments. That comes before the scan, so that
	// damage in a segment does not cost what the journal has.
	if err := r.replayJournal(); err != nil {
		return err
	}
	empty, err := r.isEmpty()
	if err != nil {
		return err
	}
	if empty {
		return r.create()
	}
	// Scan: every batch from the recovery point on is checked, and a torn tail is cut.
	if err := r.scan(); err != nil {
		return err
	}
	// Epochs: none begins beyond the end that was found.
	if err := r.recoverEpochs(); err != nil {
		return err
	}
	// Finish: all that is made durable, and only then shown.
	return r.finish()
}

// recovery is one Open. It is the only user of the log until it returns.
type recovery struct {
	l        *Log
	segments []*segment

	note  noteState
	noted bool // whether there was an intact note: without one nothing is known to be flushed
	// rotten says that there is a note, and no slot of it is intact. A crash leaves that only before
	// the log's first append.
	rotten bool
	// fresh says that there is neither note nor segment: the log is new, and entries of its name in
	// the journal are those of one that is gone.
	fresh bool
	// untouched says that the folder has no file of a log. Nothing was ever appended.
	untouched bool
	aside     bool // whether there is a file with what was put aside
	// asideBad says that it cannot be read.
	asideBad bool
	// confirmed is up to where all that the journal's entries refer to was durable.
	confirmed journal.Sequence

	epochs      epochs
	epochsKnown bool // whether the epochs file was intact
	newEpochs   bool // whether the file must be written

	next    Offset // the offset that must come next in the scan
	changed bool   // whether files were cut or removed
	// redo is the first place of each segment, by base, from which bytes are written again.
	redo map[Offset]int64
}

// abandon closes what a failed Open has opened.
func (r *recovery) abandon() error {
	for _, s := range r.segments {
		s.release()
	}
	if r.l.flushing.note == nil {
		return nil
	}
	return r.l.flushing.note.close()
}

// noNote says why there is no note.
func (r *recovery) noNote() error {
	if r.rotten {
		return errors.New("no slot of the note is intact: it is damaged")
	}
	return errors.New("the note is missing: it was deleted")
}

// keepWord makes the note durable before something goes on its word: a start that was raised, an
// end that a truncation has lowered. It may be in the page cache only: the process died before the
// note was synced, or its sync failed. A power cut after that would bring the old note back, which
// promises what is gone.
func (r *recovery) keepWord() error {
	note := r.l.flushing.note
	if !r.noted || r.note == note.synced {
		return nil
	}
	if err := note.write(r.note, true); err != nil {
		return err
	}
	r.note = note.state
	return nil
}
