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
	// formatVersion is the data directory format that this program writes, and the newest that it
	// reads. It is increased when an older release could misread data that a newer release writes.
	formatVersion = 7
	// Format is the line in the FORMAT file that this program writes, without its newline.
	Format = formatPrefix + "7"
)

// Dir is a data directory that this process has locked.
type Dir struct {
	lock *vfs.DirLock
}

// OpenDir creates the data directory if necessary, locks it, and checks its format version. It
// returns a *vfs.HeldError if another process holds the lock, and ErrFormatNewer if the format is
// too new. The caller must call RaiseFormat before it stores data.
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

// RaiseFormat keeps the releases that lack this program's format away from a directory that OpenDir
// has accepted. Data in an older format needs no conversion. It is a step of its own, so that a
// refused start leaves the directory to the release that wrote it.
func RaiseFormat(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatName)
	p, err := fs.ReadFile(path)
	switch {
	case err != nil:
	case string(p) == Format+"\n":
		err = fs.SyncDir(dir) // A killed process may have renamed the file.
	default:
		err = storeFormat(fs, dir)
	}
	if err != nil {
		return fmt.Errorf("raise the format in %s: %w", path, err)
	}
	return nil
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

// checkFormat validates the format version, or writes it if the directory is new.
func checkFormat(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, formatName)
	p, err := fs.ReadFile(path)
	if isNotExist(err) {
		return createFormat(fs, dir)
	}
	if err != nil {
		return err
	}
	return validateFormat(path, p)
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
	return fs.WriteFileAtomic(fs.PathJoin(dir, formatName), []byte(Format+"\n"))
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
