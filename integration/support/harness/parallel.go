package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	// slotsPerCPU is above one because most tests wait for a due time or a rebalance. With many more
	// servers, their elections time out.
	slotsPerCPU = 4
	slotPoll    = 10 * time.Millisecond
)

// machineSlots is shared by all test processes of a user.
var machineSlots = &slots{
	dir:   filepath.Join(os.TempDir(), fmt.Sprint("chronosdb-test-slots-", os.Getuid())),
	count: slotsPerCPU * runtime.NumCPU(),
}

// Parallel replaces t.Parallel in a test of real servers. It also waits for one of the machine's
// slots, which limit such tests across all processes. Call it first, so that no deadline runs
// meanwhile. The slot covers all servers of the test and of its serial subtests.
//
// A measured test stays serial, so that it can share the body of an ordinary one.
func Parallel(t *testing.T) {
	t.Helper()
	if !testenv.IsMeasured(t) {
		machineSlots.runParallel(t)
	}
}

// slots limits the tests that run at once. A slot is the lock on a file, which the kernel also
// releases if the process dies.
type slots struct {
	dir   string
	count int
	held  sync.Map // an *os.File by the name of its test; at most count
}

func (s *slots) runParallel(t *testing.T) {
	t.Helper()
	// A parent ends only after its parallel subtests. If it kept its slot while they wait for theirs,
	// parents could hold all slots forever.
	for name := t.Name(); strings.Contains(name, "/"); {
		name = name[:strings.LastIndex(name, "/")]
		s.release(name)
	}
	t.Parallel()
	slot, err := s.take()
	if err != nil {
		t.Fatalf("take a slot in %s: %v", s.dir, err)
	}
	s.held.Store(t.Name(), slot)
	t.Cleanup(func() { s.release(t.Name()) })
}

func (s *slots) release(test string) {
	if slot, ok := s.held.LoadAndDelete(test); ok {
		_ = slot.(*os.File).Close() // Nothing was written.
	}
}

// take waits for a free slot. It has no bound of its own, because each holder has one.
func (s *slots) take() (*os.File, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	// Only the first in line polls. Otherwise a process would hand each slot to its own next test,
	// and the others would starve.
	line, err := s.lock("line", syscall.LOCK_EX)
	if err != nil {
		return nil, err
	}
	defer func() { _ = line.Close() }() // Nothing was written.
	for ; ; time.Sleep(slotPoll) {
		for i := range s.count {
			slot, err := s.lock(strconv.Itoa(i), syscall.LOCK_EX|syscall.LOCK_NB)
			if !errors.Is(err, syscall.EWOULDBLOCK) {
				return slot, err
			}
		}
	}
}

func (s *slots) lock(name string, how int) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), how); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
