package log

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file creates the files of a log. A log is untouched, and has no files, until its first
// append. The recovery state is the content of the recovery-point file: the start offset, the
// flushed end (below which all records are durable), and the recovery point at which Open starts to
// scan. A shortage is a transient lack of disk space, file descriptors or kernel memory.

// isUntouched reports whether dir contains no log files. Files of the log's owner are ignored.
func isUntouched(fs vfs.FS, dir string) (bool, error) {
	names, err := fs.List(dir)
	if err != nil {
		return false, fmt.Errorf("list: %w", wrapReadError(err))
	}
	return !slices.ContainsFunc(names, isLogFile), nil
}

// isLogFile reports whether name is one of the files that a Log creates.
func isLogFile(name string) bool {
	switch name {
	case recoveryPointName, epochsName, unreplayedName, compactionName:
		return true
	}
	suffixes := []string{
		logSuffix, indexSuffix, timesSuffix, shared.MapSuffix, cleanedSuffix, swapSuffix, ".tmp",
	}
	return slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) })
}

// isCompactionFile reports whether name is a file that exists only in a compacted log.
func isCompactionFile(name string) bool {
	return name == compactionName || strings.HasSuffix(name, cleanedSuffix) ||
		strings.HasSuffix(name, swapSuffix)
}

// syncUntouchedDir syncs a directory that has no log files, because a killed process may have left
// unsynced files that the log's owner reads. It also syncs the parent directories, unless
// Options.DirState says that the directory is durable.
func (r *recovery) syncUntouchedDir() error {
	if r.l.o.CleanShutdown {
		return nil
	}
	fs, parent := r.l.o.FS, r.l.o.FS.PathDir(r.l.dir)
	dirs := []string{r.l.dir, parent, fs.PathDir(parent)}
	if r.l.o.DirState == DirDurable {
		dirs = dirs[:1]
	}
	for _, dir := range dirs {
		if err := fs.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// openUntouched opens a log that has never had an append. It leaves the creation of files to the
// first append, because thousands of partitions may be created at once and an unused one should
// cost only a directory.
func (r *recovery) openUntouched() error {
	l := r.l
	s := newSegment(l.o.FS, l.dir, 0)
	s.maxKnown.Store(true)
	s.index.mu.loaded, s.times.mu.loaded = true, true // both indexes are known to be empty
	r.segments = []*segment{s}
	r.state.recovery = recoveryPoint{maxTime: noTime, firstTime: noTime}
	r.setMode()
	l.flushing.file = newRecoveryFile(l.o.FS, l.dir, r.state)
	r.publish()
	return nil
}

// HasFiles reports whether the log's files exist durably. If they do not, the next append creates
// and syncs them.
func (l *Log) HasFiles() bool { return !l.flushing.file.needsDirSync.Load() }

// makeFilesLocked creates the first segment and the synced recovery-point file of an untouched log.
// The caller syncs the directory before anything is appended. A shortage is harmless: the next
// append or Open continues with the files that exist.
func (l *Log) makeFilesLocked() error {
	_, err := l.set.Load().active().file()
	if err == nil {
		err = l.flushing.file.ensureFile()
	}
	return l.initErrorLocked(err)
}

// initErrorLocked classifies an error in creating the log's files. A shortage becomes ErrNoSpace,
// and any other error fails the log.
func (l *Log) initErrorLocked(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.IsShortage(err):
		return fmt.Errorf("create the files of log %s: %w: %w", l.dir, ErrNoSpace, err)
	default:
		return l.failLocked(fmt.Errorf("create the files of log %s: %w", l.dir, err))
	}
}

// isEmpty reports whether there is nothing to scan. That includes one empty segment without a
// recovery state or leader epochs. A crash during the first append leaves this, because the epochs
// file is written after the other two.
func (r *recovery) isEmpty() (bool, error) {
	if r.hasState || r.epochsKnown || len(r.segments) != 1 || r.segments[0].base != 0 {
		return len(r.segments) == 0, nil
	}
	f, err := r.segments[0].file()
	if err != nil {
		return false, err
	}
	size, err := f.Size()
	return size == 0, err
}

// create initializes an empty log with its first segment.
//
// It also handles a crash during an earlier creation, which can keep the recovery-point file and
// lose the segment, or the reverse. The recovery state then shows no flushed records.
func (r *recovery) create() error {
	l := r.l
	if r.hasState && r.state.flushed > r.state.start {
		path := segmentPath(l.o.FS, l.dir, r.state.recovery.segment)
		return &CorruptError{File: path, Err: fmt.Errorf("the segment is missing; the log had flushed"+
			" offsets %d to %d", r.state.start, r.state.flushed)}
	}
	if err := r.removeOrphanMaps(r.orphanMaps...); err != nil {
		return err
	}
	for _, s := range r.segments {
		s.release()
	}
	s := newSegment(l.o.FS, l.dir, r.state.start)
	r.segments = []*segment{s}
	if _, err := s.file(); err != nil {
		return err
	}
	s.maxKnown.Store(true)
	r.next = s.base
	r.state.flushed = s.base
	r.state.recovery = recoveryPoint{
		offset: s.base, segment: s.base, maxTime: noTime, firstTime: noTime,
	}
	if err := r.recoverEpochs(); err != nil {
		return err
	}
	if err := r.createRecoveryFile(); err != nil {
		return err
	}
	if err := r.lowerGaps(); err != nil {
		return err
	}
	r.publish()
	return nil
}

// createRecoveryFile syncs the log's directory and its two ancestors, and then writes the first
// recovery state. After a crash before that write, the next Open repeats the syncs. In the opposite
// order, a killed process could leave a valid state in unsynced directories, and a later power
// failure could lose them with all acknowledged records.
func (r *recovery) createRecoveryFile() error {
	l := r.l
	fs, parent := l.o.FS, l.o.FS.PathDir(l.dir)
	for _, dir := range []string{l.dir, parent, fs.PathDir(parent)} {
		if err := fs.SyncDir(dir); err != nil {
			return err
		}
	}
	r.setMode()
	if err := l.flushing.file.create(r.state, r.hasState); err != nil {
		return err
	}
	return fs.SyncDir(l.dir) // if the file were lost, Open would scan the whole log
}
