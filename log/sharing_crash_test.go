package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestSharingAtEveryPoint stops each operation before each of its changes to the disk, and after the last. The power
// then fails at once, or after the next process has collected the shared files.
func TestSharingAtEveryPoint(t *testing.T) {
	step := 1
	if testenv.Short() {
		step = 5
	}
	flush := func(n *sharedNode) error { _, err := n.logs[0].Flush(); return err }
	flushed := func(n *sharedNode) { n.write(2, 300, 0, 1); n.must(flush(n)); n.write(2, 300, 0, 1) }
	for name, c := range map[string]struct {
		prepare func(n *sharedNode)
		do      func(n *sharedNode) error
	}{
		"first write": {func(*sharedNode) {}, func(n *sharedNode) error { return n.tryWrite(300, 0, 1) }},
		"next write":  {flushed, func(n *sharedNode) error { return n.tryWrite(5000, 0, 1) }},
		"first flush": {func(n *sharedNode) {
			n.setCalm(true)
			flushed(n)
			n.must(flush(n))
			n.setCalm(false)
			n.write(2, 3000, 0)
		}, flush},
		"next flush": {func(n *sharedNode) { flushed(n); n.write(1, 5000, 0) }, flush},
		"unshare":    {flushed, func(n *sharedNode) error { return n.tryCollect(true) }},
		"truncate":   {flushed, func(n *sharedNode) error { return n.truncate(0, 1) }},
		"compact": {func(n *sharedNode) {
			for range 2 {
				n.write(2, 300, 0)
				n.must(n.logs[0].Roll())
			}
			n.must(n.logs[0].Checkpoint())
		}, func(n *sharedNode) error {
			done, err := n.logs[0].Rewrite(RewriteRequest{
				Choose: func(SealedSegment) bool { return true },
				Filter: func(dst []byte, b batch.Batch, _ compaction.MinKeep) ([]byte, error) { return append(dst, b...), nil },
			})
			if err == nil && n.logs[0].Segments() != 2 {
				n.t.Fatalf("the segments were not merged: %+v", done)
			}
			return errors.Join(err, n.tryCollect(false))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for point, isHit := 1, true; isHit; point += step {
				n := newSharedNode(t)
				c.prepare(n)
				n.killAtChange(point)
				err := c.do(n)
				if isHit = n.fs.Stats().Injected > 0; !isHit && (err != nil || point < 3) {
					t.Fatalf("after %d changes: %v", point-1, err)
				}
				t.Logf("killed at change %d", point)
				n.afterPowerCut(0).checkCarriesOn()
				n.afterPowerCut(0.5).checkCarriesOn()
				n.leftClosed = point % 2 // Its maps count too.
				n.open()
				n.collect(false)
				n.leftClosed = -1
				n.afterPowerCut(0).checkCarriesOn()
			}
		})
	}
}

// killAtChange fails all file operations from the nth one that changes the disk.
func (n *sharedNode) killAtChange(nth int) {
	for _, op := range []vfs.Op{
		vfs.OpCreate, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename, vfs.OpRemove, vfs.OpMkdir,
	} {
		n.fs.Add(vfs.Fault{Op: op, Err: errKilled, If: func(string) bool { nth--; return nth <= 0 }})
	}
	n.fs.Add(vfs.Fault{Err: errKilled, If: func(string) bool { return nth <= 0 }})
}

// checkCarriesOn checks a recovered node. A stale extent would hide its next ordinary appends.
func (n *sharedNode) checkCarriesOn() {
	n.t.Helper()
	n.setCalm(true)
	n.write(1, 1000, 0, 1)
	n.restart()
	n.checkUnshares()
}

// The removal of a shared file may reach the disk at any time, so the map without it must be there first.
func TestAMapIsDurableBeforeItsFilesAreRemoved(t *testing.T) {
	for _, isKilled := range []bool{false, true} {
		n := newSharedNode(t)
		n.write(3, 300, 0)
		n.restart()
		if isKilled {
			n.fs.Add(vfs.Fault{Op: vfs.OpSyncDir, Glob: sharedLogDir(0), Err: errKilled})
			all := unshareRequest{
				files: shared.AllFiles(), wants: func(shared.Extent) bool { return true },
				onStep: func(int) bool { return true },
			}
			if err := n.logs[0].unshare(all); !errors.Is(err, errKilled) {
				t.Fatalf("unshare: %v", err)
			}
			n.leftClosed = 0
			n.open()
			n.leftClosed = -1
		}
		if _, err := n.disk.CrashClone(0, nil).Stat(firstMapOf(0)); err != nil {
			t.Fatalf("killed %t: the old map is gone too early: %v", isKilled, err)
		}
		n.checkUnshares()
		n.must(n.disk.SyncDir(sharedDir))
		n.afterPowerCut(0).check()
	}
}

// A crash can extend a map over a block of the version that a truncation has replaced.
func TestAStaleBlockDoesNotRestoreATruncatedTail(t *testing.T) {
	n := newSharedNode(t)
	n.write(6, 300, 0)
	mustFlush(t, n.logs[0])
	old := n.readFile(firstMapOf(0))
	n.must(n.truncate(0, 2))
	n.setCalm(true)
	n.write(4, 300, 0) // The old batches would fit their offsets and positions.
	n.close()
	n.editFile(firstMapOf(0), func(p []byte) []byte { return append(p, old[len(p):]...) })
	n.isCalm = false
	n.open()
	n.check()
	n.write(2, 300, 0)
	n.restart()
	n.checkUnshares()
}

// A second crash must not mix the entries from before and after a truncation.
func TestATruncatedSharedTailStaysAwayAfterCrashes(t *testing.T) {
	n := newSharedNode(t)
	for round := range 4 {
		n.setCalm(false)
		n.write(3, 300, 0)
		n.must(n.truncate(0, n.logs[0].End()-2))
		n.setCalm(round%2 == 0)
		n.write(1, 300, 0)
		n = n.afterPowerCut(0)
		n.check()
	}
	n.checkUnshares()
}

// The journal still has the entries of the removed files, and must not restore their extents.
func TestUnsharingSurvivesACorruptRecoverySlot(t *testing.T) {
	n := newSharedNode(t)
	n.write(3, 300, 0)
	n.must(n.truncate(0, 2))
	n.write(3, 300, 0)
	mustFlush(t, n.logs[0])
	seq := n.logs[0].flushing.file.state.seq
	covering := func() (count int) {
		slots, err := InspectRecoveryPoint(n.disk, sharedLogDir(0)+"/"+recoveryPointName)
		n.must(err)
		for _, slot := range slots {
			if slot.Kind == "checkpoint" && slot.Sequence > seq && slot.FlushedEnd == n.logs[0].End() {
				count++
			}
		}
		return count
	}
	n.checkUnshares()
	if covering() != checkpointSlots {
		t.Errorf("unsharing has covered the extents in %d checkpoint slots", covering())
	}
	for at := 0; at < recoveryFileBytes; at += slotBytes {
		after := *n
		after.disk = n.disk.CrashClone(0, nil)
		after.editFile(sharedLogDir(0)+"/"+recoveryPointName, func(p []byte) []byte {
			p = append(p, make([]byte, recoveryFileBytes-len(p))...)
			p[at+9] ^= 1
			return p
		})
		after.open()
		after.check()
	}
}

// damagedNode returns a node whose first shared file has the first batches of logs 0 and 1.
func damagedNode(t *testing.T) (n *sharedNode, file string) {
	n = newSharedNode(t)
	n.write(3, 3000, 0, 1)
	n.c.o.Sharing.store.Seal()
	n.write(3, 3000, 0, 1, 2)
	n.restart()
	n.collect(false)
	return n, n.files()[0]
}

// scrubAll returns the first error of a scrub, or nil.
func scrubAll(s Stored) (done Scrubbed, err error) {
	for err == nil {
		done, err = s.Scrub(done.Next, math.MaxInt64)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return done, err
}

func TestDamagedSharedFilesAreReportedAndRepaired(t *testing.T) {
	flip := func(at int) func([]byte) []byte { return func(p []byte) []byte { p[at] ^= 1; return p } }
	for name, c := range map[string]struct {
		damage func(n *sharedNode, file string)
		logs   int // how many of the first logs it affects
	}{
		"missing":   {func(n *sharedNode, file string) { n.must(n.disk.Remove(file)) }, 2},
		"truncated": {func(n *sharedNode, file string) { n.editFile(file, func(p []byte) []byte { return p[:9000] }) }, 2},
		"corrupt":   {func(n *sharedNode, file string) { n.editFile(file, flip(100)) }, 1},
		"map entry": {func(n *sharedNode, _ string) { n.editFile(firstMapOf(0), flip(32+18)) }, 1},
	} {
		for _, mode := range []string{"open", "closed", "collected"} {
			t.Run(name+", "+mode, func(t *testing.T) {
				n, file := damagedNode(t)
				c.damage(n, file)
				if mode == "collected" {
					n.collect(true)
					n.collect(true)
				}
				if name == "map entry" || name == "corrupt" && mode == "collected" {
					file = segmentPath(n.fs, sharedLogDir(0), 0)
				}
				for i := sharedLogs - 1; i >= 0; i-- {
					got, err := n.logs[i].Read(nil, ReadRequest{From: 0, Bound: n.logs[i].End(), MaxBytes: 1 << 20})
					stored := n.logs[i].Stored()
					if i >= c.logs {
						_, scrubErr := scrubAll(stored)
						n.must(errors.Join(err, scrubErr))
						continue
					}
					if want := slices.Concat(n.want[i]...); len(got) == len(want) || !bytes.HasPrefix(want, got) {
						t.Fatalf("log %d serves %d of %d bytes, or wrong ones: %v", i, len(got), len(want), err)
					}
					if mode == "closed" {
						n.closeLog(i)
						stored = StoredIn(n.fs, sharedLogDir(i))
					}
					done, err := scrubAll(stored)
					if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), file) {
						t.Fatalf("log %d: %v; want corruption in %s", i, err, file)
					}
					_, err = stored.Patch(done.Next, func(from Offset) []byte { return slices.Concat(n.want[i][from:]...) })
					n.must(err)
				}
				n = n.afterPowerCut(0)
				n.checkUnshares()
			})
		}
	}
}

// An operator may bring back a file that has vanished. Meanwhile it must not hold up the other files.
func TestUnsharingLeavesLostBytes(t *testing.T) {
	for _, kept := range []int{0, 9000} {
		n, file := damagedNode(t)
		content := n.readFile(file)
		n.must(n.disk.Remove(file))
		if kept > 0 {
			n.editFile(file, func([]byte) []byte { return content[:kept] })
		}
		n.collect(true)
		n.collect(true)
		if left := slices.DeleteFunc(n.files(), func(name string) bool { return name == file }); len(left) > 0 {
			t.Errorf("%d bytes are left of %s, which holds up %v", kept, file, left)
		}
		n.close()
		n.editFile(file, func([]byte) []byte { return content })
		n.open()
		n.checkUnshares()
	}
}

// The extents of a lost file must not lead into a new one.
func TestTheNameOfALostSharedFileIsNotUsedAgain(t *testing.T) {
	for _, hasInventory := range []bool{true, false} {
		n := newSharedNode(t)
		n.write(1, 300, 0)
		n.close()
		lost := n.files()[0]
		n.must(n.disk.Remove(lost))
		if !hasInventory {
			n.must(n.disk.Remove("/data/inventory"))
		}
		n.leftClosed = 0
		n.open()
		n.write(1, 300, 1)
		if len(n.files()) != 1 || n.files()[0] == lost {
			t.Errorf("%v follows the lost %s", n.files(), lost)
		}
	}
}

// TestSharingUnderLoad runs real goroutines. The clock stands still, so the test is the only collector.
func TestSharingUnderLoad(t *testing.T) {
	n := newSharedNode(t, func(n *sharedNode) { n.isThreaded, n.isIdle, n.segmentBytes = true, true, 40<<10 })
	var isDone atomic.Bool
	var writers, others sync.WaitGroup
	for i, l := range n.logs {
		wake := make(chan struct{}, 1)
		n.participants[i] = n.c.Join(l, func(Offset) { task.Signal(wake).Notify() })
		reads := make(chan struct{}, 1)
		writers.Go(func() {
			defer close(reads)
			if err := n.load(i, wake, reads); err != nil {
				t.Errorf("writer %d: %v", i, err)
			}
		})
		others.Go(func() {
			for range reads {
				p, err := l.Read(nil, ReadRequest{From: l.Start(), Bound: l.End(), MaxBytes: 1 << 20})
				for b := batch.Batch(nil); len(p) > 0 && err == nil; {
					if b, p, err = batch.Next(p); err == nil {
						err = batch.CheckStored(b)
					}
				}
				if err != nil && !errors.Is(err, ErrOffsetOutOfRange) {
					t.Errorf("reader %d: %v", i, err)
				}
			}
		})
	}
	others.Go(func() {
		for !isDone.Load() {
			if _, err := n.c.CollectOnce(); err != nil {
				t.Errorf("collector: %v", err)
				return
			}
		}
	})
	writers.Wait()
	isDone.Store(true)
	others.Wait()
	n.check()
	if n.c.Stats().SharedBytes == 0 {
		t.Error("nothing was shared")
	}
	n.close()
	n.isThreaded = false
	n.open()
	n.checkUnshares()
}

// load appends to one log, and truncates and shortens it now and then.
func (n *sharedNode) load(i int, acks <-chan struct{}, reads chan struct{}) (err error) {
	l := n.logs[i]
	for k := 1; k <= 150 && err == nil; k++ {
		b := buildBatch(n.t, uint64(k*sharedLogs+i), 1, 1000+k*397%8000, 1000)
		if _, _, err := l.Append(b, 1); err != nil {
			return fmt.Errorf("append: %w", err)
		}
		n.want[i] = append(n.want[i], b)
		n.participants[i].Dirty()
		for task.Signal(reads).Notify(); k%3 == 0 && l.FlushedEnd() < l.End(); {
			<-acks
		}
		if k%17 == 0 {
			err = n.truncate(i, l.End()-3)
		} else if k%40 == 0 {
			err = l.AdvanceStart(l.End() - 10)
		}
	}
	return err
}
