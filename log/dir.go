package log

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	formatName = "FORMAT"
	// formatPrefix is part of the on-disk format and must not be reworded.
	formatPrefix = "chronosdb "
	// formatVersion is the newest data directory format that this program supports. It is increased
	// when an older release could misread data that a newer release writes.
	formatVersion = 7
	// These are the contents of the FORMAT file that this program writes. A directory records the
	// lowest version that it needs, so that it can be downgraded: 4 for a single node, 5 for a broker,
	// and 6 for either once it has had a shared file. See MarkUnreplayed for 7.
	unreplayedText = formatPrefix + "7\n"
	sharedText     = SharedFormat + "\n"
	singleNodeText = formatPrefix + "4\n"
	brokerText     = BrokerFormat + "\n"
	// BrokerFormat is the line in the FORMAT file of a broker in a cluster, without its newline.
	BrokerFormat = formatPrefix + "5"
	// SharedFormat is that line for any node that may have shared files.
	SharedFormat = formatPrefix + "6"
)

// Dir is a data directory that this process has locked.
type Dir struct {
	lock *vfs.DirLock
}

// OpenDir creates the data directory if necessary, locks it, and checks its format version. It
// returns a *vfs.HeldError if another process holds the lock, and ErrFormatNewer if the format is
// too new.
func OpenDir(fs vfs.FS, dir string, now time.Time) (*Dir, error) {
	if err := makeDir(fs, dir); err != nil {
		return nil, fmt.Errorf("open data directory %s: %w", dir, err)
	}
	lock, err := vfs.NewDirLock(fs, dir, vfs.Holder{Pid: os.Getpid(), Started: now})
	if err != nil {
		return nil, err
	}
	if err := checkFormat(fs, dir); err != nil {
		_ = lock.Close() // report the format error instead
		return nil, fmt.Errorf("open data directory %s: %w", dir, err)
	}
	return &Dir{lock: lock}, nil
}

// Check returns vfs.ErrRemoved if the directory was removed or replaced. A nil Dir passes.
func (d *Dir) Check() error {
	if d == nil {
		return nil
	}
	return d.lock.Check()
}

// Close unlocks the directory.
func (d *Dir) Close() error { return d.lock.Close() }

// MarkCluster raises the directory's format version to at least BrokerFormat. It must be called
// before any cluster data is written.
func MarkCluster(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatName)
	if p, err := fs.ReadFile(path); string(p) == sharedText || err != nil && !isNotExist(err) {
		return err
	}
	return fs.WriteFileAtomic(path, []byte(brokerText))
}

// MarkUnreplayed keeps older versions away from a directory for as long as it has files in
// inventory.UnreplayedDir, whose records they would overlook.
func MarkUnreplayed(fs vfs.FS, dir string, hasFiles bool) error {
	path := fs.PathJoin(dir, formatName)
	if p, err := fs.ReadFile(path); err != nil || (string(p) == unreplayedText) == hasFiles {
		return err
	}
	if hasFiles {
		return fs.WriteFileAtomic(path, []byte(unreplayedText))
	}
	return fs.WriteFileAtomic(path, []byte(sharedText))
}

// makeDir durably creates dir and its missing parents.
func makeDir(fs vfs.FS, dir string) error {
	if _, err := fs.Stat(dir); err == nil {
		return nil
	} else if !isNotExist(err) {
		return err
	}
	parent := fs.PathDir(dir)
	if parent != dir {
		if err := makeDir(fs, parent); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(dir, dirPerm); err != nil {
		return err
	}
	return fs.SyncDir(parent)
}

// checkFormat validates the format version. It writes version 4 (singleNodeText) if the directory
// is new or has a version below 4. It keeps higher versions.
func checkFormat(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatName)
	p, err := fs.ReadFile(path)
	if isNotExist(err) {
		return createFormat(fs, dir)
	}
	if err != nil {
		return err
	}
	err = validateFormat(path, p)
	current := []string{singleNodeText, brokerText, sharedText, unreplayedText}
	if err != nil || slices.Contains(current, string(p)) {
		return err
	}
	// Data in an older format needs no conversion. Raise the version, so that the older release cannot
	// open the data that is written from here on.
	return storeFormat(fs, dir)
}

// InspectFormat checks the format version of a data directory without changing anything. It returns
// ErrFormatUnknown if there is no FORMAT file.
func InspectFormat(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatName)
	p, err := fs.ReadFile(path)
	if isNotExist(err) {
		return fmt.Errorf("file %s is missing; is this a ChronosDB data directory? %w", path,
			ErrFormatUnknown)
	}
	if err != nil {
		return err
	}
	return validateFormat(path, p)
}

// validateFormat checks p, the content of the FORMAT file at path.
func validateFormat(path string, p []byte) error {
	digits, ok := strings.CutPrefix(strings.TrimSuffix(string(p), "\n"), formatPrefix)
	version, err := strconv.Atoi(digits)
	if !ok || err != nil || version < 1 {
		return fmt.Errorf("%s contains %.40q; is this a ChronosDB data directory? %w", path, p,
			ErrFormatUnknown)
	}
	if version > formatVersion {
		return fmt.Errorf(
			"%s has version %d, but this program supports up to %d; run a newer chronos: %w",
			path, version, formatVersion, ErrFormatNewer)
	}
	return nil
}

func storeFormat(fs vfs.FS, dir string) error {
	return fs.WriteFileAtomic(fs.PathJoin(dir, formatName), []byte(singleNodeText))
}

// createFormat writes the FORMAT file of a new data directory. The file is always written before
// any data, so existing data without it has an unknown format and is rejected.
func createFormat(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range []string{
		"topics", "metadata", "index", "journal", "shared", "groups", "unreplayed",
		"inventory", "broker", "clean-stop", "clock", "reserve", "scrub",
	} {
		if slices.Contains(names, name) {
			return fmt.Errorf("%s exists, but file %s is missing; if this is a copy, finish it: %w",
				name, formatName, ErrFormatUnknown)
		}
	}
	// An earlier run may have created the directory and crashed before it synced the parent.
	if err := fs.SyncDir(fs.PathDir(dir)); err != nil {
		return err
	}
	return storeFormat(fs, dir)
}
