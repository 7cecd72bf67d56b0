package crash

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// diskFault is an error that one kind of file operation returns one or more times.
type diskFault struct {
	op    vfs.Op
	err   error
	times int
	fatal bool // whether a log that gets the error must reject further writes
}

// diskFaults are injected at every matching file operation of a history, one at a time.
var diskFaults = []diskFault{
	{vfs.OpWrite, vfs.ErrIO, 1, true},
	{vfs.OpWrite, vfs.ErrNoSpace, 1, false},
	{vfs.OpWrite, vfs.ErrNoSpace, 3, false},
	{vfs.OpSync, vfs.ErrIO, 1, true},
	{vfs.OpSync, vfs.ErrNoSpace, 1, true},
	{vfs.OpSyncDir, vfs.ErrIO, 1, true},
	{vfs.OpTruncate, vfs.ErrIO, 1, true},
	{vfs.OpRename, vfs.ErrIO, 1, true},
	{vfs.OpRemove, vfs.ErrIO, 1, false},
	{vfs.OpCreate, vfs.ErrNoSpace, 1, false},
	{vfs.OpOpen, vfs.ErrNoSpace, 1, false},
	{vfs.OpAllocate, vfs.ErrNoSpace, 1, false},
	{vfs.OpAllocate, vfs.ErrIO, 1, true},
}

func (b diskFault) String() string { return fmt.Sprintf("%v of %v, %d times", b.err, b.op, b.times) }

const (
	// faultHistories is the number of histories that TestEveryFault runs.
	faultHistories = 8
	// faultsMin is the minimum average number of injected faults per history.
	faultsMin = 200
)

// TestEveryFault replays each history many times, and fails a different file operation each time.
func TestEveryFault(t *testing.T) {
	seeds := manySeeds(faultHistories)
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	sum := 0
	for _, seed := range seeds {
		broken := 0
		for _, b := range diskFaults {
			for nth := 1; ; nth++ {
				w := newWorld(seed)
				w.mayShare()
				w.test = t.Name()
				hit := false
				err := w.run(func() (err error) {
					hit, err = w.runWithFault(b, nth)
					return err
				})
				if err != nil {
					t.Fatalf("%v, from number %d on: %v", b, nth, err)
				}
				if !hit {
					break
				}
				broken++
			}
		}
		t.Logf("seed %d: %d faults injected", seed, broken)
		sum += broken
	}
	if *seedFlag == 0 && sum < faultHistories*faultsMin {
		t.Errorf("%d faults injected in %d histories, want at least %d per history", sum, faultHistories, faultsMin)
	}
}

// runWithFault runs a history in which the nth matching file operation fails. It continues after a
// transient error and ends with a power cut. hit reports whether the fault was injected.
func (w *world) runWithFault(b diskFault, nth int) (hit bool, err error) {
	if err := w.open(); err != nil {
		return false, err
	}
	w.disk.Add(vfs.Fault{Op: b.op, Nth: nth, Times: b.times, Err: b.err, Written: w.rng.IntN(headerBytes)})
	for range historyOps {
		c := w.random()
		if c.name == killClass {
			continue // A kill injects its own faults.
		}
		w.done = append(w.done, c.name)
		err := c.do(w)
		hit = w.disk.Stats().Injected > 0
		switch {
		case err == nil:
		case !hit:
			return false, fmt.Errorf("%s, before the disk failed: %w", c.name, err)
		case errors.Is(err, log.ErrNoSpace) && !errors.Is(err, log.ErrFailed) && c.name != restartClass:
			if err := w.checkLiveWithFaults(); err != nil {
				return true, fmt.Errorf("after %s met a full disk: %w", c.name, err)
			}
		default:
			return true, w.exitAfterFault(b, err)
		}
	}
	err = w.checkLiveWithFaults()
	hit = w.disk.Stats().Injected > 0
	return hit, firstOf(err, w.cutPower())
}

// checkLiveWithFaults is like checkLive, but retries if the check itself triggered the fault, which
// happens when a lookup rebuilds an index.
func (w *world) checkLiveWithFaults() error {
	for {
		before := w.disk.Stats().Injected
		if err := w.checkLive(); err == nil || w.disk.Stats().Injected == before {
			return err
		}
	}
}

// exitAfterFault simulates a process that exits on a disk error. A failed log must report no
// further flush, and all data reported as flushed must survive a power cut.
func (w *world) exitAfterFault(b diskFault, cause error) error {
	if b.fatal && errors.Is(cause, log.ErrFailed) {
		if err := w.checkFailed(); err != nil {
			return err
		}
	}
	w.node.abandon()
	return w.cutPower()
}

// checkFailed checks that at least one log rejects writes, and that such a log's flushed offset
// does not advance.
func (w *world) checkFailed() error {
	failed := 0
	for i, l := range w.node.logs {
		if l == nil {
			failed++
			continue
		}
		flushed, before := l.FlushedEnd(), w.models[i].snapshot()
		if err := w.append(i, 1, 10); err == nil {
			continue
		}
		w.models[i].update(func(p *promise) { p.batches = before.batches })
		failed++
		if _, err := l.Flush(); err == nil || l.FlushedEnd() != flushed {
			return fmt.Errorf("log %d has failed and was flushed from %d to %d: %w", i, flushed, l.FlushedEnd(), err)
		}
	}
	if failed == 0 && !w.hasSharingFailed() {
		return errors.New("the disk failed, but every log still accepts writes")
	}
	return nil
}

// cutPower simulates a power cut with each of keepFractions and checks the recovery.
func (w *world) cutPower() error {
	w.hook.Lock()
	defer w.hook.Unlock()
	promises := w.promises()
	for _, keep := range keepFractions {
		if err := w.checkRecovery(w.fs.CrashClone(keep, w.hook.rng), promises, false); err != nil {
			return fmt.Errorf("power cut at the end that keeps %v: %w", keep, err)
		}
	}
	return nil
}
