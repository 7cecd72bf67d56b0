package crash

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// mutatingOps are the file operations that have a crash point before them.
var mutatingOps = []vfs.Op{
	vfs.OpOpen, vfs.OpCreate, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename,
	vfs.OpRemove, vfs.OpLink, vfs.OpMkdir, vfs.OpAllocate,
}

// keepFractions are the fractions of unsynced data that survive a simulated power cut.
var keepFractions = []float64{0, 0.5, 1}

// nestedFraction is the fraction of recoveries that get crash points of their own.
const nestedFraction = 0.02

// watch calls hook before every file operation that changes something.
func (w *world) watch(disk *vfs.Faulty, hook func(what string)) {
	for _, op := range mutatingOps {
		disk.Add(vfs.Fault{Op: op, Before: func(path string) { hook(op.String() + " " + path) }})
	}
}

// point is a crash point. If it is sampled, it simulates a power cut on a clone of the file system
// and checks the recovery.
func (w *world) point(what string) {
	w.hook.Lock()
	defer w.hook.Unlock()
	if w.hook.fraction == 0 || w.hook.err != nil || w.hook.rng.Float64() >= w.hook.classFraction {
		return
	}
	// Snapshot the models first: every guarantee given before the clone is made must hold in the
	// clone.
	promises := w.promises()
	chosen := keepFractions
	if w.hook.fraction < 1 {
		chosen = keepFractions[w.hook.rng.IntN(len(keepFractions)):][:1]
	}
	for _, keep := range chosen {
		w.totals.points[w.hook.class]++
		clone := w.fs.CrashClone(keep, w.hook.rng)
		w.totals.dropped += clone.Stats().DroppedBytes
		nested := w.hook.rng.Float64() < nestedFraction
		if err := w.checkRecovery(clone, promises, nested); err != nil {
			w.recordViolation(fmt.Errorf("%s, power cut before %s that keeps %v: %w", w.hook.class, what, keep, err))
			return
		}
	}
}

func (w *world) promises() (all [logCount]promise) {
	for i, m := range w.models {
		all[i] = m.snapshot()
	}
	return all
}

// checkRecovery opens the logs on a crashed file system and checks them against promises. If nested
// is set, it also cuts the power before each change that the recovery makes, and again after the
// recovered data was read.
func (w *world) checkRecovery(left *vfs.Crash, promises [logCount]promise, nested bool) error {
	var broken error
	disk := vfs.NewFaulty(left)
	if nested {
		w.watch(disk, func(what string) {
			if broken != nil {
				return
			}
			w.totals.points[recoveryClass]++
			keep := keepFractions[w.hook.rng.IntN(len(keepFractions))]
			err := w.checkRecovery(left.CrashClone(keep, w.hook.rng), promises, false)
			if err != nil {
				broken = fmt.Errorf("and again before %s of the recovery, keeping %v: %w", what, keep, err)
			}
		})
	}
	n, err := openNode(disk, w.o, nil)
	if broken != nil || err != nil {
		return firstOf(broken, err)
	}
	for i, l := range n.logs {
		err := promises[i].checkOpened(l)
		if err == nil {
			err = promises[i].checkFiles(left, logDir(i), l)
		}
		if err != nil {
			return fmt.Errorf("log %d: %w", i, err)
		}
		promises[i] = promises[i].afterRead(l)
	}
	if err := w.checkCollection(n, promises); err != nil || !nested {
		return firstOf(broken, err)
	}
	return w.checkAfterRecovery(left, n, promises)
}

// checkAfterRecovery checks that the recovered data is durable and that the node accepts new
// writes.
func (w *world) checkAfterRecovery(left *vfs.Crash, n *node, promises [logCount]promise) error {
	w.totals.points[recoveryClass]++
	if err := w.checkRecovery(left.CrashClone(0, w.hook.rng), promises, false); err != nil {
		return fmt.Errorf("and after the recovery, keeping nothing: %w", err)
	}
	i := w.hook.rng.IntN(logCount)
	raw := newBatch(w.hook.rng.Uint64(), 2, 100, startMs)
	b := storedAt(raw, int64(n.logs[i].End()), int32(n.logs[i].LastEpoch())+1)
	if _, _, err := n.logs[i].Append(raw, log.LeaderEpoch(b.epoch())); err != nil {
		return fmt.Errorf("append after the recovery: %w", err)
	}
	if _, err := n.logs[i].Flush(); err != nil {
		return fmt.Errorf("flush after the recovery: %w", err)
	}
	promises[i].batches = append(promises[i].batches[:len(promises[i].batches):len(promises[i].batches)], b)
	promises[i].flushed, promises[i].epoch = b.end, b.epoch()
	if err := w.checkRecovery(left.CrashClone(0, w.hook.rng), promises, false); err != nil {
		return fmt.Errorf("and after a flush that followed the recovery, keeping nothing: %w", err)
	}
	return nil
}

// afterRead returns the promise that holds once a recovered log has been read: all its data must
// survive further crashes.
func (p promise) afterRead(l *log.Log) promise {
	p.flushed = int64(l.End())
	p.start, p.startTo = int64(l.Start()), int64(l.Start())
	for len(p.batches) > 0 && p.end() > p.flushed {
		p.batches = p.batches[: len(p.batches)-1 : len(p.batches)-1]
	}
	return p
}

func firstOf(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func manySeeds(n int) []uint64 { return slices.Collect(seeds.Many(n)) }
