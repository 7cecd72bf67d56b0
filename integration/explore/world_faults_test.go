package explore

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
	// startsMax bounds the tries of one start, of which others meet a bad disk or a damaged index.
	startsMax = 12
)

// hazards is what the world does to a node between two of its lives, beside what a workload's
// operations do. A number says one time in how many; 0 is never.
type hazards struct {
	lostIndex, flippedByte     int // before a start
	powerCut, kill, brokenDisk int // during a start, or some time after it
	outage                     int // time passes after a crash
	cutAfterKill               bool
	// diskErrorsKill says that a process may end on any error once its disk has failed. Otherwise it
	// has to go on.
	diskErrorsKill bool
}

// start opens the node until it stays open, and the workload has seen it.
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
		w.bury()
	}
	if !w.quiet && w.oneIn(2) { // else they come some time later
		w.disarmCut()
		if w.killing {
			w.mendDisk()
		}
	}
}

func (w *world) tryStart(try int) {
	w.beginProcess()
	if !w.quiet {
		w.endangerStart(try < crashesPerStart)
	}
	w.mustLive(w.open())
	w.step = w.load.nextStep()
	w.load.started()
}

// endangerStart draws the hazards of a start.
func (w *world) endangerStart(mayCrash bool) {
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

// stop stops the node as an operator does. What was done to it may make a crash of that: a flipped
// byte of the index may be met only now, when it is written out.
func (w *world) stop() {
	w.step = w.load.nextStep()
	w.note("stop")
	w.endTasks()
	err := w.m.Close()
	if w.node.isDown() || w.isSpoiled(err) || err != nil && w.diskFailed() {
		w.note("the node is gone: %v", err)
		w.crash()
		return
	}
	w.judge(err)
	w.totals[restarts]++
	w.load.ending(false)
	w.exit()
}

func (w *world) restart() {
	w.stop()
	w.start()
}

// crash ends the process where it stands.
func (w *world) crash() {
	w.load.ending(true)
	if w.isDeposed() && !w.mayBeBroken() && !w.oneIn(4) {
		w.totals[stepDowns]++
		return // It goes on as a follower.
	}
	w.bury()
	if w.oneIn(w.hazards.outage) {
		outage := time.Duration(w.rng.IntN(oneOf(w.rng, 300, 30_000))) * time.Millisecond
		w.note("it is down for %v", outage)
		w.clock.Advance(outage)
	}
}

// die ends the process where it stands, and starts the node again.
func (w *world) die() {
	w.crash()
	w.start()
}

// bury leaves the disk as the next process finds it after a crash.
func (w *world) bury() {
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
		w.note("the power goes as well, keeps %v", keep)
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
	w.note("kill")
	w.die()
}

// killWithin ends the process at one of its next file operations.
func (w *world) killWithin(operations int) {
	if w.quiet || w.killing {
		return
	}
	nth := 1 + w.rng.IntN(operations)
	w.note("a kill at file operation %d from now", nth)
	w.armKill(nth)
}

// randomKeep is how much of what was not synced a power cut keeps.
func (w *world) randomKeep() float64 { return oneOf(w.rng, 0, 0, 0.5, 0.5, 1) }

// cutNow lets the power go between two operations, and starts the node again.
func (w *world) cutNow(keep float64) {
	w.note("power cut, keeps %v", keep)
	w.cutPower(keep, w.rng)
	w.die()
}

// cutAt lets the power go before the nth sync from now on whose path matches.
func (w *world) cutAt(nth int, match func(path string) bool, keep float64) {
	w.note("the power will go in %d syncs, keeps %v", nth, keep)
	w.armCut(nth, match, keep, rand.New(rand.NewPCG(w.rng.Uint64(), 3)))
}

// breakDisk lets one of the next operations of a kind fail: a sync, whose bytes then never get to
// the disk although the next sync says so, or a write of which half was done.
func (w *world) breakDisk(within int) {
	fault := vfs.Fault{Op: vfs.OpSync, Nth: 1 + w.rng.IntN(within), Times: 1, Err: vfs.ErrIO}
	switch w.rng.IntN(4) {
	case 0:
		fault.Op = vfs.OpSyncDir
	case 1:
		fault.Op, fault.Written = vfs.OpWrite, w.rng.IntN(100)
	}
	w.note("%s number %d will fail", fault.Op, fault.Nth)
	w.disk.Add(fault)
}

// fillDisk lets some of the next segments find the disk full. An append asks for less when it is
// refused, so that two in a row are what it takes.
func (w *world) fillDisk() {
	w.disk.Add(vfs.Fault{
		Op: vfs.OpAllocate, Glob: "*.log", Nth: 1 + w.rng.IntN(3), Times: 1 + w.rng.IntN(6),
		Err: vfs.ErrNoSpace,
	})
	w.note("some segments will find no space")
}

// deleteIndex deletes the schedule index, durably or not. The server must not be open.
func (w *world) deleteIndex() {
	w.note("the index is deleted")
	w.totals[lostIndexes]++
	w.judge(w.fs.RemoveAll(indexDir))
	if w.oneIn(2) {
		w.judge(w.fs.SyncDir(dataDir))
	}
}

// flipIndexByte damages one of the index's files. The server must not be open.
func (w *world) flipIndexByte() {
	names, err := w.fs.List(indexDir)
	if err != nil || len(names) == 0 {
		return
	}
	slices.Sort(names)
	name := w.fs.PathJoin(indexDir, oneOf(w.rng, names...))
	info, err := w.fs.Stat(name)
	// Damage at the end of a MANIFEST looks like a torn tail to Pebble, which goes on with what came
	// before it.
	if err != nil || info.Size() == 0 || strings.HasSuffix(name, "LOCK") || strings.Contains(name, "MANIFEST") {
		return
	}
	w.note("a byte of %s is flipped", name)
	w.totals[flippedBytes]++
	w.spoiled = true
	f, err := w.fs.OpenReadWrite(name, "")
	w.judge(err)
	at, one := w.rng.Int64N(info.Size()), []byte{0}
	_, err = f.ReadAt(one, at)
	w.judge(err)
	one[0] ^= 1 << w.rng.IntN(8)
	_, err = f.WriteAt(one, at)
	w.judge(errors.Join(err, f.Sync(), f.Close()))
}

// calm ends all faults, and leaves a process that none of them will catch up with.
func (w *world) calm() {
	w.note("the history ends")
	w.quiet = true
	w.disarmCut()
	w.mendDisk()
	if w.cluster != nil {
		w.cluster.calm()
	}
	if w.isDown() || w.isDoomed() {
		w.die()
	}
}

// checkStartsAtRest demands of a node with nothing left to deliver that no kind of start changes that.
func (w *world) checkStartsAtRest(crash func()) {
	w.checkStartAtRest("a restart", w.restart)
	w.checkStartAtRest("a crash", crash)
	w.checkStartAtRest("the loss of the index", func() {
		w.stop()
		w.deleteIndex()
		w.start()
	})
}

func (w *world) checkStartAtRest(what string, again func()) {
	w.note("%s at rest", what)
	before := w.logEnds()
	again()
	w.clock.Advance(time.Hour)
	w.load.idle()
	if after := w.logEnds(); after != before {
		w.fail(fmt.Errorf("after %s the logs went from %v to %v by themselves", what, before, after))
	}
	if n := w.m.Metrics().Pending; n != 0 {
		w.fail(fmt.Errorf("after %s %d records are pending, nothing was", what, n))
	}
}
