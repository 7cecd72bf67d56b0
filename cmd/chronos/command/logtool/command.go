package logtool

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const logHelp = `Inspect the files of a data directory.

dump and verify are read-only and take no lock, so they can run while a server uses the directory.
Writes in progress are not reported as corruption.

For the messages of a server, see chronos cluster log-level.`

// New returns the chronos log command.
func New() *cobra.Command {
	return usage.Parent("log", "Inspect the files of a data directory: dump, verify", logHelp,
		newLogDump(), newLogVerify())
}

// errCorrupt is wrapped by the error of a command that has found corruption.
var errCorrupt = errors.New("corruption was found")

// corruptionError returns an error that reports n corrupt places, or nil if n is 0.
func corruptionError(n int) error {
	switch n {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w in one place", errCorrupt)
	default:
		return fmt.Errorf("%w in %d places", errCorrupt, n)
	}
}

// parentDirsMax is the number of path levels that WarnIfInUse searches upward for the data
// directory.
const parentDirsMax = 5

// WarnIfInUse prints a note to out if a process has locked the data directory that contains path.
func WarnIfInUse(fs vfs.FS, path string, out io.Writer) {
	dir := path
	for range parentDirsMax {
		h := vfs.HolderOf(fs, dir)
		if h.Pid != 0 {
			if isHeld(fs.PathJoin(dir, "LOCK"), h.Pid) {
				fmt.Fprintf(out, "note: process %d has been using %s since %s; writes in progress may appear "+
					"incomplete\n", h.Pid, dir, h.Started.Format(time.RFC3339))
			}
			return
		}
		dir = fs.PathDir(dir)
	}
}

// isHeld reports whether the LOCK file at path is locked. The process ID in the file is not enough,
// because a copy of the file contains the same ID. isHeld reads /proc/locks, since taking the lock
// even briefly could make a starting server fail. Without /proc/locks, as on macOS, it checks
// whether the process exists.
func isHeld(path string, pid int) bool {
	var file unix.Stat_t
	locks, err := os.ReadFile("/proc/locks")
	if err != nil || unix.Stat(path, &file) != nil {
		return alive(pid)
	}
	dev := uint64(file.Dev) //nolint:unconvert // its type differs between systems
	device := fmt.Sprintf("%02x:%02x", unix.Major(dev), unix.Minor(dev))
	inode := fmt.Sprintf(":%d", file.Ino)
	for line := range strings.Lines(string(locks)) {
		// A line looks like "1: FLOCK ADVISORY WRITE 4711 fe:00:1234 0 EOF".
		words := strings.Fields(line)
		if len(words) < 6 || words[1] != "FLOCK" {
			continue
		}
		// Accept a match of either the device or the process ID: btrfs reports a different device to
		// stat, and a container has its own process IDs.
		on, same := strings.CutSuffix(words[5], inode)
		if same && (on == device || words[4] == strconv.Itoa(pid)) {
			return true
		}
	}
	return false
}

// alive reports whether a process with this ID exists. A killed server leaves a stale ID in the
// LOCK file.
func alive(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	err = p.Signal(syscall.Signal(0))
	return err == nil || errors.Is(err, os.ErrPermission)
}
