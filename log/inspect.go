package log

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Severity classifies a Finding.
type Severity uint8

const (
	// SeverityInfo means that no data is lost. The bytes were left by a crash, or a running server is
	// writing them.
	SeverityInfo Severity = iota
	// SeverityDerived means that a derived file, such as an index, is corrupt. The server rebuilds it.
	SeverityDerived
	// SeverityCorrupt means that synced data has changed or is missing.
	SeverityCorrupt
)

// String returns the severity as the tools print it. The text is part of the output format of
// chronos log and must not be reworded.
func (s Severity) String() string {
	switch s {
	case SeverityInfo:
		return "remark"
	case SeverityDerived:
		return "derived"
	case SeverityCorrupt:
		return "damage"
	default:
		return fmt.Sprintf("Grade(%d)", uint8(s))
	}
}

// Finding is a problem or an observation at one position in one file.
type Finding struct {
	Severity Severity
	File     string // File is the path.
	Position int64  // Position is the first affected byte.
	Err      error  // Err describes the finding.
}

// String formats the finding as one line.
func (f Finding) String() string {
	return fmt.Sprintf("%s: %s at byte %d: %v", f.Severity, f.File, f.Position, f.Err)
}

// BatchAt is a batch with its file and position. Batch is valid only during the callback that
// receives it.
type BatchAt struct {
	File     string
	Position int64
	Batch    batch.Batch
}

// errReadOnly is returned by every modifying method of inspectedFile.
var errReadOnly = errors.New("the file is open read-only for inspection")

// inspectedFile is a read-only vfs.LogFile.
type inspectedFile struct {
	io.ReaderAt
	io.Closer
	size int64 // size when the file was opened
}

var _ vfs.LogFile = (*inspectedFile)(nil)

func (f *inspectedFile) ReadDirect(p []byte, off int64) (int, error) { return f.ReadAt(p, off) }

func (f *inspectedFile) WriteAt([]byte, int64) (int, error)   { return 0, errReadOnly }
func (f *inspectedFile) WriteDirect([]byte, int64) error      { return errReadOnly }
func (f *inspectedFile) WriteDirectAll([][]byte, int64) error { return errReadOnly }
func (f *inspectedFile) Allocate(int64, int64) error          { return errReadOnly }
func (f *inspectedFile) Truncate(int64) error                 { return errReadOnly }
func (f *inspectedFile) Sync() error                          { return errReadOnly }
func (f *inspectedFile) SyncData() error                      { return errReadOnly }
func (f *inspectedFile) Size() (int64, error)                 { return f.size, nil }

// openInspected opens a file read-only. It does not create a missing file.
func openInspected(fs vfs.FS, path string) (*inspectedFile, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("inspect %s: %w", path, err), f.Close())
	}
	return &inspectedFile{ReaderAt: f, Closer: f, size: info.Size()}, nil
}

// openInspectedSegment opens a segment or swap file read-only. The caller releases the segment.
func openInspectedSegment(fs vfs.FS, path string) (*segment, *inspectedFile, error) {
	base, ok := parseSegmentName(fs.PathBase(path))
	if swap, isSwap := parseSwapName(fs.PathBase(path)); isSwap {
		base, ok = swap.base, true
	}
	if !ok {
		return nil, nil, fmt.Errorf("%s is not a segment: the name must be %d digits followed by %s",
			path,
			baseDigits, logSuffix)
	}
	f, err := openInspected(fs, path)
	if err != nil {
		return nil, nil, err
	}
	s := newSegment(fs, fs.PathDir(path), base)
	if _, err := fs.Stat(s.mapPath()); !isNotExist(err) && fs.PathBase(path) == fs.PathBase(s.path) {
		s.ensureExtents(nil)
	}
	s.path = path
	s.open.file = f
	s.size.Store(f.size)
	if state, known, err := loadCompaction(fs, fs.PathDir(path)); err == nil && known {
		s.gapsBelow.Store(int64(state.gapsBelow))
	} else {
		s.gapsBelow.Store(math.MaxInt64)
	}
	return s, f, nil
}
