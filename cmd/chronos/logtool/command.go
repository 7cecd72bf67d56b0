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

const logHelp = `Look into the files of a data directory.

Both commands only read: they need no lock, so a server may use the directory meanwhile. What it is
just writing is not taken for damage.`

// New builds the commands that look into files.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Look into the files of a data directory: dump, verify",
		Long:  logHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	cmd.AddCommand(newLogDump(), newLogVerify())
	return cmd
}

// errDamage is how a command ends that has found damage.
var errDamage = errors.New("damage was found")

// damageError counts what was found; nil when there is nothing.
func damageError(n int) error {
	switch n {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("%w in one place", errDamage)
	default:
		return fmt.Errorf("%w in %d places", errDamage, n)
	}
}

// foldersAboveMax is how far above a file its data directory may be.
const foldersAboveMax = 5

// NoteHolder says who uses the data directory that a path is in, if a process does.
func NoteHolder(fs vfs.FS, path string, out io.Writer) {
	dir := path
	for range foldersAboveMax {
		h := vfs.HolderOf(fs, dir)
		if h.Pid != 0 {
			if isHeld(fs.PathJoin(dir, "LOCK"), h.Pid) {
				fmt.Fprintf(out, "note: process %d uses %s since %s; what it is just writing may be shown"+
					" half\n", h.Pid, dir, h.Started.Format(time.RFC3339))
			}
			return
		}
		dir = fs.PathDir(dir)
	}
}

// isHeld says whether a file that names a process is locked: a copy of it names that process, too.
// It reads the kernel's list, since trying the lock, however briefly, could make a start fail.
// Without such a list, as on macOS, it goes by the process.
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
		// 1: FLOCK ADVISORY WRITE 4711 fe:00:1234 0 EOF
		words := strings.Fields(line)
		if len(words) < 6 || words[1] != "FLOCK" {
			continue
		}
		// Either will do: btrfs tells stat another device, and a container has its own process ids.
		on, same := strings.CutSuffix(words[5], inode)
		if same && (on == device || words[4] == strconv.Itoa(pid)) {
			return true
		}
	}
	return false
}

// alive says whether there is a process of that id. One that a kill left in the LOCK file is not.
func alive(pid int) bool {
	p, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	err = p.Signal(syscall.Signal(0))
	return err == nil || errors.Is(err, os.ErrPermission)
}
