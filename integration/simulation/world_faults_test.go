package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// crashesPerStart bounds the power cuts and kills during one start, so that it comes to an end.
	crashesPerStart = 3
	// startsMax bounds the attempts of one start, including those that fail on a bad disk or a corrupt
	// index.
	startsMax = 12
)

// hazards are the faults that the world injects around a restart, in addition to the workload's
// own. A value n means a probability of 1/n, and 0 means never.
type hazards struct {
	lostIndex, flippedByte     int // before a start
	powerCut, kill, brokenDisk int // during a start, or some time after it
	outage                     int // time passes after a crash
	cutAfterKill               bool
	// diskErrorsKill allows a process to exit with any error once its disk has failed. Otherwise it
	// must keep running.
	diskErrorsKill bool
}

// start retries opening the node until it survives the workload's checks.
func (w *world) start() {
	if w.cluster != nil {
		w.takeOver()
		return
	}
	for try := 0; !w.survives(func() { w.tryStart(try) }); try++ {
		if try > startsMax {
			w.fail(fmt.Errorf("it does not start in %d tries", try))
		}
		w.totals[startCrashes]++
		w.reap()
	}
	if !w.quiet && w.oneIn(2) { // Otherwise the armed faults trigger later.
		w.disarmCut()
		if w.killing {
			w.clearDiskFaults()
		}
	}
}

func (w *world) tryStart(try int) {
	w.beginProcess()
	if !w.quiet {
		w.injectStartFaults(try < crashesPerStart)
	}
	w.mustLive(w.open())
	w.step = w.load.nextStep()
	w.load.started()
}

// injectStartFaults draws the hazards for one start.
func (w *world) injectStartFaults(mayCrash bool) {
	w.disarmCut()
	switch {
	case w.oneIn(w.hazards.lostIndex):
		w.deleteIndex()
	case w.oneIn(w.hazards.flippedByte):
		w.flipIndexByte()
	}
	if mayCrash && w.oneIn(w.hazards.powerCut) {
		w.cutAt(1+w.rng.IntN(40), oneOf(w.rng, anyPath, otherPath, indexPath), w.randomKeep())
	}
	if mayCrash && w.oneIn(w.hazards.kill) {
		w.killWithin(200)
	}
	if w.oneIn(w.hazards.brokenDisk) {
		w.breakDisk(30)
	}
}

// stop shuts the node down cleanly. An injected fault may turn that into a crash, for example if
// the final index flush hits a flipped byte.
func (w *world) stop() {
	w.step = w.load.nextStep()
	w.logf("stop")
	w.endTasks()
	err := w.m.Close()
	if w.node.isDown() || w.isIndexFailure(err) || err != nil && w.diskFailed() {
		w.logf("the node is gone: %v", err)
		w.crash()
		return
	}
	w.noError(err)
	w.totals[restarts]++
	w.load.ending(false)
	w.exit()
}

func (w *world) restart() {
	w.stop()
	w.start()
}

// crash ends the process abruptly.
func (w *world) crash() {
	w.load.ending(true)
	if w.isDeposed() && !w.mayBeBroken() && !w.oneIn(4) {
		w.totals[stepDowns]++
		return // The broker continues as a follower.
	}
	w.reap()
	if w.oneIn(w.hazards.outage) {
		outage := time.Duration(w.rng.IntN(oneOf(w.rng, 300, 30_000))) * time.Millisecond
		w.logf("it is down for %v", outage)
		w.clock.Advance(outage)
	}
}

// crashAndRestart ends the process abruptly, and starts the node again.
func (w *world) crashAndRestart() {
	w.crash()
	w.start()
}

// reap ends a crashed process, and leaves the disk as the next process will find it.
func (w *world) reap() {
	w.endTasks()
	cut := w.endProcess()
	if cut == nil {
		w.totals[kills]++
		if w.diskFailed() {
			w.totals[diskErrors]++
		}
		if !w.hazards.cutAfterKill || w.oneIn(3) {
			return
		}
		keep := oneOf(w.rng, 0, 0.5)
		w.logf("the power goes as well, keeps %v", keep)
		w.cutPower(keep, w.rng)
		cut = w.endProcess()
	}
	w.totals[powerCuts]++
	w.totals[droppedBytes] += cut.left.Stats().DroppedBytes
	if cut.atSync {
		w.totals[cutsAtSyncs]++
	}
}

// killNow ends the process between two operations, and starts the node again.
func (w *world) killNow() {
	w.logf("kill")
	w.crashAndRestart()
}

// killWithin ends the process at one of its next file operations.
func (w *world) killWithin(operations int) {
	if w.quiet || w.killing {
		return
	}
	nth := 1 + w.rng.IntN(operations)
	w.logf("a kill at file operation %d from now", nth)
	w.armKill(nth)
}

// randomKeep returns a random fraction of the unsynced data for a power cut to keep.
func (w *world) randomKeep() float64 { return oneOf(w.rng, 0, 0, 0.5, 0.5, 1) }

// cutNow cuts the power between two operations, and starts the node again.
func (w *world) cutNow(keep float64) {
	w.logf("power cut, keeps %v", keep)
	w.cutPower(keep, w.rng)
	w.crashAndRestart()
}

// cutAt schedules a power cut before the nth next sync whose path matches.
func (w *world) cutAt(nth int, match func(path string) bool, keep float64) {
	w.logf("the power will go in %d syncs, keeps %v", nth, keep)
	w.armCut(nth, match, keep, rand.New(rand.NewPCG(w.rng.Uint64(), 3)))
}

// breakDisk fails one of the next syncs or writes. A failed sync loses its data even though the
// next sync succeeds. A failed write is partial.
func (w *world) breakDisk(within int) {
	fault := vfs.Fault{Op: vfs.OpSync, Nth: 1 + w.rng.IntN(within), Times: 1, Err: vfs.ErrIO}
	switch w.rng.IntN(4) {
	case 0:
		fault.Op = vfs.OpSyncDir
	case 1:
		fault.Op, fault.Written = vfs.OpWrite, w.rng.IntN(100)
	}
	w.logf("%s number %d will fail", fault.Op, fault.Nth)
	w.disk.Add(fault)
}

// fillDisk fails some of the next segment allocations with ENOSPC. An append retries with a smaller
// allocation, so it fails only after two consecutive errors.
func (w *world) fillDisk() {
	w.disk.Add(vfs.Fault{
		Op: vfs.OpAllocate, Glob: "*.log", Nth: 1 + w.rng.IntN(3), Times: 1 + w.rng.IntN(6),
		Err: vfs.ErrNoSpace,
	})
	w.logf("some segments will find no space")
}

// deleteIndex deletes the schedule index, durably or not. The server must not be open.
func (w *world) deleteIndex() {
	w.logf("the index is deleted")
	w.totals[lostIndexes]++
	w.noError(w.fs.RemoveAll(indexDir))
	if w.oneIn(2) {
		w.noError(w.fs.SyncDir(dataDir))
	}
}

// flipIndexByte corrupts one of the index's files. The server must not be open.
func (w *world) flipIndexByte() {
	names, err := w.fs.List(indexDir)
	if err != nil || len(names) == 0 {
		return
	}
	slices.Sort(names)
	name := w.fs.PathJoin(indexDir, oneOf(w.rng, names...))
	info, err := w.fs.Stat(name)
	// Pebble treats corruption at the end of a MANIFEST as a torn tail, and continues with the earlier
	// state.
	if err != nil || info.Size() == 0 || strings.HasSuffix(name, "LOCK") || strings.Contains(name, "MANIFEST") {
		return
	}
	w.logf("a byte of %s is flipped", name)
	w.totals[flippedBytes]++
	w.indexFlipped = true
	f, err := w.fs.OpenReadWrite(name, "")
	w.noError(err)
	at, one := w.rng.Int64N(info.Size()), []byte{0}
	_, err = f.ReadAt(one, at)
	w.noError(err)
	one[0] ^= 1 << w.rng.IntN(8)
	_, err = f.WriteAt(one, at)
	w.noError(errors.Join(err, f.Sync(), f.Close()))
}

// stopFaults ends all faults, and restarts the process if an earlier fault could still make it
// fail.
func (w *world) stopFaults() {
	w.logf("the history ends")
	w.quiet = true
	w.disarmCut()
	w.clearDiskFaults()
	if w.cluster != nil {
		w.cluster.stopFaults()
	}
	if w.isDown() || w.mayFail() {
		w.crashAndRestart()
	}
}

// checkIdleRestarts checks that no kind of restart makes a node without pending records deliver
// anything.
func (w *world) checkIdleRestarts(crash func()) {
	w.checkIdleRestart("a restart", w.restart)
	w.checkIdleRestart("a crash", crash)
	w.checkIdleRestart("the loss of the index", func() {
		w.stop()
		w.deleteIndex()
		w.start()
	})
}

func (w *world) checkIdleRestart(what string, again func()) {
	w.logf("%s at rest", what)
	before := w.logEnds()
	again()
	w.clock.Advance(time.Hour)
	w.load.idle()
	if after := w.logEnds(); after != before {
		w.fail(fmt.Errorf("after %s the logs went from %v to %v by themselves", what, before, after))
	}
	if n := w.m.Metrics().Pending; n != 0 {
		w.fail(fmt.Errorf("after %s, %d records are pending, want 0", what, n))
	}
}
