package log

import (
	"bytes"
	"fmt"
	"hash/crc32"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	compactionName = "compaction"
	// compactionFormat is part of the on-disk format and must not be reworded.
	compactionFormat = "chronosdb compaction 1\ngaps-below %d\nclean-to %d\n"
)

// compactionState is the content of a log's compaction file.
type compactionState struct {
	// gapsBelow is the offset below which offsets may be missing between batches. It is made durable
	// before a segment with such a gap is installed.
	gapsBelow Offset
	// cleanTo is the first offset that has not been compacted. It is made durable after the compacted
	// segments, so a stale value only causes repeated work.
	cleanTo Offset
}

// encode returns the content of the compaction file.
func (c compactionState) encode() []byte {
	p := fmt.Appendf(nil, compactionFormat, c.gapsBelow, c.cleanTo)
	return fmt.Appendf(p, "crc32c %08x\n", crc32.Checksum(p, castagnoli))
}

// loadCompaction reads the compaction file in dir. A missing file yields the zero state. known is
// false if the file is corrupt.
func loadCompaction(fs vfs.FS, dir string) (c compactionState, known bool, err error) {
	p, err := fs.ReadFile(fs.PathJoin(dir, compactionName))
	if isNotExist(err) {
		return c, true, nil
	}
	if err != nil {
		return c, false, wrapReadError(err)
	}
	_, err = fmt.Sscanf(string(p), compactionFormat, &c.gapsBelow, &c.cleanTo)
	if err != nil || c.gapsBelow < 0 || c.cleanTo < 0 || !bytes.Equal(p, c.encode()) {
		return compactionState{}, false, nil
	}
	return c, true, nil
}

// storeCompactionLocked makes c durable and publishes it. The caller holds l.swapping.
func (l *Log) storeCompactionLocked(c compactionState) error {
	if c == l.swapping.state && l.swapping.stored {
		return nil
	}
	err := l.o.FS.WriteFileAtomic(l.o.FS.PathJoin(l.dir, compactionName), c.encode())
	if vfs.IsShortage(err) {
		return fmt.Errorf("store compaction state of log %s: %w: %w", l.dir, ErrNoSpace, err)
	}
	if err != nil {
		return l.fail(fmt.Errorf("store compaction state of log %s: %w", l.dir, err))
	}
	l.swapping.state, l.swapping.stored = c, true
	l.cleanTo.Store(int64(c.cleanTo))
	l.gapsBelow.Store(int64(c.gapsBelow))
	return nil
}

// GapsBelow returns the offset below which a compaction, finished or not, may have removed records.
func (l *Log) GapsBelow() Offset { return Offset(l.gapsBelow.Load()) }

// CleanTo returns the first offset that has not been compacted. In [Start, CleanTo), no record is
// superseded by a later record with the same key in that range.
func (l *Log) CleanTo() Offset { return max(Offset(l.cleanTo.Load()), l.Start()) }
