package log

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// isUntouched says whether there is no file of a log in a folder. Its owner's may be there.
func isUntouched(fs vfs.FS, dir string) (bool, error) {
	names, err := fs.List(dir)
	if err != nil {
		return false, fmt.Errorf("list: %w", refused(err))
	}
	return !slices.ContainsFunc(names, isLogFile), nil
}

// isLogFile says whether a name is that of a file which a log makes in its folder.
func isLogFile(name string) bool {
	switch name {
	case noteName, epochsName, asideName, compactionName:
		return true
	}
	suffixes := []string{logSuffix, indexSuffix, timesSuffix, cleanedSuffix, swapSuffix, ".tmp"}
	return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) })
}

// isOfCompaction says whether a name is there only if the log was ever compacted.
func isOfCompaction(name string) bool {
	return name == compactionName || strings.HasSuffix(name, cleanedSuffix) ||
		strings.HasSuffix(name, swapSuffix)
}

// keepFolder makes the names durable in a folder without files of the log: a process that died may
// have left what its owner reads there. The folder's own name is durable if the owner says so.
func (r *recovery) keepFolder() error {
	if r.l.o.Settled {
		return nil
	}
	fs, above := r.l.o.FS, r.l.o.FS.PathDir(r.l.dir)
	dirs := []string{r.l.dir, above, fs.PathDir(above)}
	if r.l.o.Folder != FolderUnknown {
		dirs = dirs[:1]
	}
	for _, dir := range dirs {
		if err := fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// openUntouched opens a log to which nothing was ever appended. It makes no file: a partition that
// nobody uses costs its folder, and thousands are made at once. The first append makes the files.
func (r *recovery) openUntouched() error {
	l := r.l
	s := newSegment(l.o.FS, l.dir, 0)
	s.maxKnown.Store(true)
	s.index.mu.loaded, s.times.mu.loaded = true, true // as empty
	r.segments = []*segment{s}
	r.note.recovery = point{maxTime: noTime, firstTime: noTime}
	r.setMode()
	l.flushing.note = newNote(l.o.FS, l.dir, r.note)
	r.publish()
	return nil
}

// makeFilesLocked makes the files of a log that has none: the first segment, and the note, durable.
// Their names are made durable behind that, before anything is appended. A want of space or of file
// handles changes nothing: the next append goes on from what is there, and so does an Open.
func (l *Log) makeFilesLocked() error {
	_, err := l.set.Load().active().file()
	if err == nil {
		err = l.flushing.note.make()
	}
	return l.beginErrorLocked(err)
}

// beginErrorLocked sorts what has kept a log from its first append, or from one in a new epoch.
func (l *Log) beginErrorLocked(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.IsShortage(err):
		return fmt.Errorf("begin to write log %s: %w: %w", l.dir, ErrNoSpace, err)
	default:
		return l.failLocked(fmt.Errorf("begin to write log %s: %w", l.dir, err))
	}
}

// isEmpty says that there is nothing to scan. That a segment is there without a note is left by a
// crash within the first append, which makes the epochs last.
func (r *recovery) isEmpty() (bool, error) {
	if r.noted || r.epochsKnown || len(r.segments) != 1 || r.segments[0].base != 0 {
		return len(r.segments) == 0, nil
	}
	f, err := r.segments[0].file()
	if err != nil {
		return false, err
	}
	size, err := f.Size()
	return size == 0, err
}

// create makes the first segment of an empty log.
//
// A crash within an earlier create leads here too: it can keep the note and lose the name of the
// segment, or the other way round. The note then says that nothing was flushed.
func (r *recovery) create() error {
	l := r.l
	if r.noted && r.note.flushed > r.note.start {
		path := segmentPath(l.o.FS, l.dir, r.note.recovery.segment)
		return &CorruptError{File: path, Err: fmt.Errorf("the segment is missing; the log had flushed"+
			" offsets %d to %d", r.note.start, r.note.flushed)}
	}
	for _, s := range r.segments {
		s.release()
	}
	s := newSegment(l.o.FS, l.dir, r.note.start)
	r.segments = []*segment{s}
	if _, err := s.file(); err != nil {
		return err
	}
	s.maxKnown.Store(true)
	r.next = s.base
	r.note.flushed = s.base
	r.note.recovery = point{offset: s.base, segment: s.base, maxTime: noTime, firstTime: noTime}
	if err := r.recoverEpochs(); err != nil {
		return err
	}
	if err := r.createNote(); err != nil {
		return err
	}
	if err := r.lowerGaps(); err != nil {
		return err
	}
	r.publish()
	return nil
}

// createNote makes the log's folder durable, the names in it and its own name in the folders
// above, and then writes a new note. While there is no note, an end of the process or of the
// machine leads here again. In the other order, a process that died in between would leave a note
// that is read and names that a power cut can still take away, with all that was acknowledged in
// them.
func (r *recovery) createNote() error {
	l := r.l
	fs, above := l.o.FS, l.o.FS.PathDir(l.dir)
	for _, dir := range []string{l.dir, above, fs.PathDir(above)} {
		if err := fs.SyncDir(dir); err != nil {
			return err
		}
	}
	r.setMode()
	if err := l.flushing.note.create(r.note, r.noted); err != nil {
		return err
	}
	return fs.SyncDir(l.dir) // the note's own name; without it the log is read whole
}
