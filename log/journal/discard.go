package journal

import (
	"errors"
	"fmt"
)

// Discard closes the journal and removes its files, so that no later scan finds their records. It
// takes the place of Recovered and Close, and has the precondition of Recovered. The clean-shutdown
// file keeps the sequence.
func (j *Journal) Discard() error {
	j.mu.Lock()
	m, files := cleanShutdown{next: j.mu.next, generation: j.mu.generation}, j.mu.files
	j.mu.Unlock()
	err := errors.Join(j.Close(), j.o.storeClean(m))
	for i := 0; i < len(files) && err == nil; i++ {
		err = j.o.FS.Remove(files[i].path)
	}
	if err == nil {
		err = j.o.FS.SyncDir(j.o.Dir)
	}
	if err != nil {
		return fmt.Errorf("empty commit journal %s: %w", j.o.Dir, err)
	}
	return nil
}
