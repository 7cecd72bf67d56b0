package log

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// These are the names of the compaction state file and of the file with unreplayed journal entries.
const (
	CompactionName = compactionName
	UnreplayedName = unreplayedName
)

// CompactionInfo is the content of a log's compaction file.
type CompactionInfo struct {
	GapsBelow Offset // GapsBelow is the offset below which offsets may be missing.
	CleanTo   Offset // CleanTo is the first offset that was not compacted yet.
}

// InspectCompaction reads a log's compaction file.
func InspectCompaction(fsys vfs.FS, path string) (CompactionInfo, error) {
	if _, err := fsys.Stat(path); err != nil {
		return CompactionInfo{}, err // loadCompaction would accept a missing file.
	}
	state, known, err := loadCompaction(fsys, fsys.PathDir(path))
	switch {
	case err != nil:
		return CompactionInfo{}, err
	case !known:
		return CompactionInfo{}, fmt.Errorf("compaction %s: %w: invalid checksum or content", path,
			ErrCorrupt)
	}
	return CompactionInfo{GapsBelow: state.gapsBelow, CleanTo: state.cleanTo}, nil
}

// IsSwapName reports whether name is that of a swap file: a compacted segment that has not yet
// replaced its originals.
func IsSwapName(name string) bool {
	_, ok := parseSwapName(name)
	return ok
}
