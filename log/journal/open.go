package journal

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// dirPerm is the mode of the journal's directory, the same as for log directories.
const dirPerm = 0o750

// Open opens the journal, creating its directory if needed, and indexes the records left by a
// crash; see Logs and Replay. The journal accepts commits after Recovered. Open reports corruption
// as a *CorruptError and leaves the records unchanged.
func Open(o Options) (*Journal, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	j := &Journal{o: o}
	j.mu.changed = sync.NewCond(&j.mu)
	j.mu.needsRelease = task.NewSignal()
	j.mu.index = map[string][]ref{}
	j.mu.next = 1
	if err := j.open(); err != nil {
		err = errors.Join(err, closeAll(j.mu.files))
		return nil, fmt.Errorf("open commit journal %s: %w", o.Dir, err)
	}
	return j, nil
}

func (j *Journal) open() (err error) {
	fs := j.o.FS
	if err := fs.MkdirAll(j.o.Dir, dirPerm); err != nil {
		return err
	}
	if err := fs.SyncDir(fs.PathDir(j.o.Dir)); err != nil {
		return err
	}
	// Version 0.3.0 kept this spare file. The node's disk reserve needs its space.
	if err := fs.RemoveAll(fs.PathJoin(j.o.Dir, "ballast")); err != nil {
		return err
	}
	used, incomplete, err := openFiles(&j.o)
	sortByGeneration(used)
	j.mu.files = used
	defer func() { err = errors.Join(err, closeAll(incomplete)) }()
	if err != nil {
		return err
	}
	// A killed process may have created a file without syncing the directory.
	if err := fs.SyncDir(j.o.Dir); err != nil {
		return err
	}
	for _, f := range used {
		if f.mismatched {
			// A process that was killed while recycling the file may have synced neither header copy. A
			// power failure could then restore the old generation after a newer file was recycled, which
			// would leave a gap in the sequences.
			if err := f.writeHeader(f.header); err != nil {
				return err
			}
			f.mismatched = false
		}
		j.mu.generation = max(j.mu.generation, f.header.generation)
		j.mu.next = max(j.mu.next, f.header.minSequence)
	}
	m, isClean, err := j.o.loadClean()
	if err != nil {
		return err
	}
	if isClean && m.generation >= j.mu.generation && m.next >= j.mu.next {
		j.mu.next, j.mu.generation, j.isClean = m.next, m.generation, true
	} else {
		s := scan{files: used, visit: j.indexRecord}
		if err := s.run(); err != nil {
			return err
		}
		j.mu.next = max(j.mu.next, s.next)
		j.setTorn(s.torn)
		if err := s.rewriteNewest(); err != nil {
			return err
		}
	}
	// A new journal continues the generations, so that Check recognizes the one that it replaced.
	j.mu.generation = max(j.mu.generation, uint64(j.o.Inventory.Number(InventoryRow)))
	for _, f := range incomplete {
		j.o.Logger.Info("removing an incompletely created commit journal file",
			zap.String("file", f.path))
		if err := fs.Remove(f.path); err != nil {
			return err
		}
	}
	return nil
}

// openFiles opens all journal files. used have a valid header, and incomplete have neither a header
// nor records.
func openFiles(o *Options) (used, incomplete []*file, err error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		slot, ok := parseFileName(name)
		if !ok {
			continue
		}
		f := &file{path: o.FS.PathJoin(o.Dir, name), slot: slot}
		f.log, err = o.FS.OpenLog(f.path)
		if err != nil {
			return used, incomplete, err
		}
		if ok, err = f.loadHeader(); err == nil && !ok {
			err = f.checkIncomplete()
		}
		if ok {
			used = append(used, f)
		} else {
			incomplete = append(incomplete, f)
		}
		if err != nil {
			return used, incomplete, err
		}
	}
	return used, incomplete, nil
}

// checkIncomplete verifies that a file without a header has no records, as expected after a crash
// during its creation.
func (f *file) checkIncomplete() error {
	pos, found, err := hasRecords(f)
	if found {
		return f.corrupt(0, "both copies of the header are corrupt; there is a record at byte %d", pos)
	}
	return err
}

func closeAll(files []*file) error {
	var errs []error
	for _, f := range files {
		errs = append(errs, f.log.Close())
	}
	return errors.Join(errs...)
}

// indexRecord adds the positions of a record's entries to the replay index.
func (j *Journal) indexRecord(f *file, h recordHeader, body []byte) error {
	if h.entries == 0 {
		j.mu.confirmed = h.sequence
	}
	j.mu.lastRefs = nil
	return eachEntry(f, h, body, func(at int, e Entry) error {
		if e.Kind == Ref {
			j.mu.lastRefs = append(j.mu.lastRefs, e.Log)
		}
		j.mu.index[e.Log] = append(j.mu.index[e.Log],
			ref{file: f, record: uint32(h.position / blockBytes), entry: uint32(at)})
		return nil
	})
}

// Recovered declares that all entries available to Replay are durable elsewhere or obsolete. It
// releases the files for recycling and enables Commit. ErrNoSpace means that no first file could be
// prepared, and the call may be retried. Every other error is fatal.
func (j *Journal) Recovered() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.mu.closed {
		return fmt.Errorf("%s: %w", j.o.Dir, ErrClosed)
	}
	if j.mu.failed != nil {
		return j.mu.failed
	}
	if j.mu.recovered {
		return nil
	}
	j.mu.index = nil
	j.mu.released = j.mu.next - 1
	if err := j.prune(); err != nil {
		if vfs.IsShortage(err) {
			return fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
		return j.failLocked(err)
	}
	j.mu.shortage = false
	j.mu.free = slices.Clone(j.mu.files)
	j.mu.fileBytes = j.o.FileBytesMin
	for _, f := range j.mu.files {
		j.mu.fileBytes = max(j.mu.fileBytes, f.size) // A journal that has grown keeps its size.
	}
	if prepared, err := j.prepareLocked(); err != nil {
		return err
	} else if !prepared {
		return fmt.Errorf("commit journal %s: %w: cannot prepare a journal file", j.o.Dir, ErrNoSpace)
	}
	// Remove the clean-shutdown file after a newer header is durable, and before any record that it
	// could hide is written.
	if err := j.o.removeClean(); err != nil {
		return j.failLocked(err)
	}
	j.mu.recovered = true
	if !j.o.Manual {
		// Close stops the goroutine and waits for it.
		j.preparer.Go(j.prepareLoop)
	}
	return nil
}

// prune removes the files whose size the options do not allow, and the oldest files beyond
// FilesMax. All records are released at this point, and prune first records that in the
// clean-shutdown file. Otherwise recovery would report the removed records as lost, and removing
// the last file would lose the next sequence. No other goroutine uses the journal yet.
func (j *Journal) prune() error {
	spare := len(j.mu.files) - j.o.FilesMax
	obsolete := func(i int) bool { return i < spare || !j.mu.files[i].usable(&j.o) }
	for i := 0; ; i++ {
		if i == len(j.mu.files) {
			return nil
		}
		if obsolete(i) {
			break
		}
	}
	if !j.isClean {
		if err := j.o.storeClean(cleanShutdown{
			next: j.mu.next, generation: j.mu.generation,
		}); err != nil {
			return err
		}
		j.isClean = true
	}
	for i := 0; i < len(j.mu.files); {
		if !obsolete(i) {
			i++
			continue
		}
		f := j.mu.files[i]
		j.mu.files = slices.Delete(j.mu.files, i, i+1)
		spare--
		if err := errors.Join(f.log.Close(), j.o.FS.Remove(f.path)); err != nil {
			return err
		}
	}
	return j.o.FS.SyncDir(j.o.Dir)
}
