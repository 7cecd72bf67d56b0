package journal

import (
	"errors"
	"fmt"
	"slices"
)

// Erase overwrites all records that the journal has now, because only later commits would do so
// otherwise, and deleted data could stay readable without end. It moves on from file to file as
// commits do, and each is zeroed when it is recycled. release must make the records up to a
// sequence unnecessary and call Release, or return false. Commits continue meanwhile.
func (j *Journal) Erase(release func(upTo Sequence) bool) error {
	j.mu.Lock()
	for _, f := range j.mu.files {
		f.mustErase = !f.isBlank
	}
	j.mu.Unlock()
	for range 2*j.o.FilesMax + 1 { // Each file becomes the current one, and is then recycled.
		for range j.o.FilesMax {
			if upTo := j.OldestFileEnd(); upTo > 0 && !release(upTo) {
				return fmt.Errorf("erase %s: the logs cannot be written back", j.o.Dir)
			}
		}
		if isDone, err := j.awaitReady(); isDone || err != nil {
			return err
		}
		j.skipFile()
	}
	return fmt.Errorf("erase %s: its files are not being recycled", j.o.Dir)
}

// awaitReady waits for the next file without blocking commits, unless all files are erased.
func (j *Journal) awaitReady() (isErased bool, _ error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !slices.ContainsFunc(j.mu.files, func(f *file) bool { return f.mustErase }) {
		return true, nil
	}
	j.stopAwaitingLocked()
	if err := j.waitLocked(); !errors.Is(err, ErrFull) { // Commits have been faster than the release.
		return false, err
	}
	return false, nil
}

// skipFile makes the ready file the current one, unless a commit has just done that.
func (j *Journal) skipFile() {
	j.commit.Lock()
	defer j.commit.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.mu.ready) == 0 {
		return
	}
	if f := j.commit.current; f != nil {
		j.mu.full = append(j.mu.full, f)
		j.freeLocked()
	}
	j.commit.current, j.mu.ready, j.commit.load = j.mu.ready[0], j.mu.ready[1:], fileLoad{}
	j.isNearlyFull.Store(false)
	j.mu.awaitsRelease = len(j.mu.full) > 0 // The journal need not grow.
	j.mu.changed.Broadcast()
}
