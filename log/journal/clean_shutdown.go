package journal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
)

// cleanName is the name of the clean-shutdown file, which states that the journal has nothing to
// replay. It lets the next Open skip the scan.
const cleanName = "clean"

// cleanShutdown is the content of the clean-shutdown file.
type cleanShutdown struct {
	next       Sequence
	generation uint64 // the highest generation assigned
}

const (
	// cleanFormat is part of the on-disk format and must not be reworded.
	cleanFormat    = "chronos journal 1, next sequence %d, generation %d\n"
	cleanSumFormat = "crc32c %08x\n"
)

// encode returns the content of the file. It includes a checksum, because a corrupt but parsable
// number could cause sequences to be reused.
func (m cleanShutdown) encode() []byte {
	p := fmt.Appendf(nil, cleanFormat, m.next, m.generation)
	return fmt.Appendf(p, cleanSumFormat, crc32.Checksum(p, castagnoli))
}

// loadClean reads the clean-shutdown file. A missing or invalid file is not an error, because
// scanning the journal yields the same state.
func (o *Options) loadClean() (cleanShutdown, bool, error) {
	p, err := o.FS.ReadFile(o.FS.PathJoin(o.Dir, cleanName))
	if errors.Is(err, fs.ErrNotExist) {
		return cleanShutdown{}, false, nil
	}
	if err != nil {
		return cleanShutdown{}, false, err
	}
	var m cleanShutdown
	_, err = fmt.Sscanf(string(p), cleanFormat, &m.next, &m.generation)
	ok := err == nil && m.next > 0 && bytes.Equal(p, m.encode())
	return m, ok, nil
}

func (o *Options) storeClean(m cleanShutdown) error {
	o.Inventory.Save() // It takes over from the records as the evidence of what the logs have.
	err := o.FS.WriteFileAtomic(o.FS.PathJoin(o.Dir, cleanName), m.encode())
	if err == nil {
		o.saveRow(m.generation)
	}
	return err
}

// removeClean durably removes the clean-shutdown file. This must precede the first commit, or the
// file could hide that record from recovery.
func (o *Options) removeClean() error {
	err := o.FS.Remove(o.FS.PathJoin(o.Dir, cleanName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return o.FS.SyncDir(o.Dir)
}
