package simulation

import (
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/shared"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Counters of histories with shared files.
const (
	sharedWrites     counter = "shared files written"
	sharedTails      counter = "shared tails truncated"
	unsharings       counter = "batches of files unshared"
	unsharingCrashes counter = "crashes while unsharing"
	damagedShared    counter = "shared files damaged"
)

// firstSharingSeed keeps shared files out of the fixed histories on which mutants rely.
const firstSharingSeed = 1000

// failedWithoutSharing has the seeds of TestSeedsThatHaveFailed whose histories sharing would change. A seed that
// fails with shared files does not belong here.
var failedWithoutSharing = []uint64{29164, 30503, 100029, 2005218, 3342178424487782758, 5265048956006549513}

func usesSharedFiles(seed uint64) bool {
	return seed >= firstSharingSeed && seed%5 >= 3 && !slices.Contains(failedWithoutSharing, seed)
}

// TestFewSharedHistories runs the same few histories of each kind with shared files.
func TestFewSharedHistories(t *testing.T) {
	for _, c := range []struct {
		exploration
		seeds int
		needs []counter
	}{
		{histories, 2, []counter{unsharingCrashes}},
		{historiesOnABadDisk, 2, []counter{unsharingCrashes}},
		{scheduleHistories, 6, nil},
		{clusters, 8, []counter{unsharingCrashes, sharedTails}},
		{fleets, 4, []counter{unsharingCrashes, damagedShared}},
		{smallDisks, 1, nil},
	} {
		t.Run(c.test, func(t *testing.T) {
			var chosen []uint64
			for seed := uint64(firstSharingSeed); len(chosen) < c.seeds; seed++ {
				if usesSharedFiles(seed) {
					chosen = append(chosen, seed)
				}
			}
			c.meanSeeds, c.minima = 0, nil
			for _, of := range append(c.needs, sharedWrites, unsharings) {
				c.minima = append(c.minima, minimum{of, 1.01 / float64(c.seeds), 0}) // at least once
			}
			c.explore(t, chosen, c.fullOps)
		})
	}
}

// sharer decides when the nodes of a history share and unshare.
type sharer struct {
	rng            *rand.Rand
	fileBytes      int64
	isCalm, isIdle bool
}

// newSharer returns nil for a history without shared files.
func newSharer(seed uint64) *sharer {
	if !usesSharedFiles(seed) {
		return nil
	}
	rng := rand.New(rand.NewPCG(seed, 11))
	return &sharer{rng: rng, fileBytes: oneOf[int64](rng, 4<<10, 16<<10, 64<<10)}
}

func (s *sharer) oneIn(n int) bool { return s.rng.IntN(n) == 0 }

// tuning accepts a nil sharer.
func (s *sharer) tuning() log.SharingTuning {
	if s == nil {
		return log.SharingTuning{}
	}
	return log.SharingTuning{
		IsBusy: func() bool { return !s.isCalm }, IsIdle: func() bool { return s.isIdle },
		PartBytesMin: 1, FileBytes: s.fileBytes,
	}
}

// changeLoad decides anew whether the disks are busy, and whether everything is due to be unshared.
func (s *sharer) changeLoad() { s.isCalm, s.isIdle = s.oneIn(5), s.oneIn(3) }

// fillDisk leaves no space for one of the next shared writes. Its appends must not notice.
func (s *sharer) fillDisk(n *node) {
	n.disk.Add(vfs.Fault{
		Op: oneOf(s.rng, vfs.OpAllocate, vfs.OpWrite), Glob: "*.shared", Nth: 1 + s.rng.IntN(3), Times: 2,
		Err: vfs.ErrNoSpace,
	})
}

// collect runs the collector once. If mayCrash is set, the power may fail or the process die in it.
func (s *sharer) collect(n *node, mayCrash bool, counts totals) error {
	if mayCrash && s.isIdle && !n.killing && s.oneIn(3) {
		if s.oneIn(2) {
			n.armKill(1 + s.rng.IntN(100))
			defer n.clearDiskFaults()
		} else {
			n.armCut(1+s.rng.IntN(10), otherPath, oneOf(s.rng, 0, 0.5, 1), rand.New(rand.NewPCG(s.rng.Uint64(), 3)))
			defer n.disarmCut()
		}
	}
	copied, err := n.m.CollectShared()
	if copied > 0 && n.isDown() {
		counts[unsharingCrashes]++
	} else if copied > 0 {
		counts[unsharings]++
	}
	if n.diskFailed() && !errors.Is(err, log.ErrFailed) {
		return nil // A server tries again later.
	}
	return err
}

// mayShare lets a world that has not run yet use shared files, if its seed says so.
func (w *world) mayShare(seed uint64) {
	w.sharer = newSharer(seed)
	w.options.Sharing = w.sharer.tuning()
}

func (w *world) stepSharing() {
	s := w.sharer
	s.changeLoad()
	if !w.quiet && s.oneIn(10) {
		s.fillDisk(w.node)
	}
	w.logf("collect shared files; calm: %t, idle: %t", s.isCalm, s.isIdle)
	if c := w.cluster; c != nil {
		for _, m := range c.others() {
			if !m.isPaused && s.oneIn(2) {
				c.on(m, func() error { return s.collect(m.node, !w.quiet && s.oneIn(3), w.totals) })
			}
		}
	}
	w.do(func() error { return s.collect(w.node, !w.quiet, w.totals) })
}

func (m *machine) collect() { m.check(m.f.sharer.collect(m.node, false, m.f.totals)) }

func (o *scenario) stepSharing() {
	s := o.sharer
	if s == nil || !s.oneIn(2) {
		return
	}
	s.changeLoad()
	switch m := oneOf(s.rng, o.machines...); {
	case !m.isUp() || !m.isResponsive():
	case s.oneIn(10):
		s.fillDisk(m.node)
	case s.oneIn(15):
		o.damageSharedFile(m)
	default:
		o.logf("broker %d collects shared files; calm: %t, idle: %t", m.id, s.isCalm, s.isIdle)
		o.spawn(m, func() { m.check(s.collect(m.node, true, o.totals)) })
	}
}

// shareFirst writes shared files, and ends the sharing before the disks shrink. A later hole in a segment would cost
// nothing in its process, but would count as used after a restart.
func (d *diskScenario) shareFirst() {
	d.produce(60)
	d.sharer.isCalm = true
	d.converge()
	for _, m := range d.machines {
		m.check(d.do(m, m.m.CheckpointAll))
	}
}

// damageSharedFile removes, truncates or corrupts a shared file while the other replicas are complete. The broker
// must find the damage and repair it.
func (o *scenario) damageSharedFile(m *machine) {
	const dir = dataDir + "/" + shared.DirName
	o.converge()
	o.stop(m)
	if names, _ := m.fs.List(dir); len(names) > 0 { // The directory may be missing.
		name := path.Join(dir, oneOf(o.sharer.rng, names...))
		how := oneOf(o.sharer.rng, "removed", "truncated", "overwritten")
		o.logf("%s of broker %d is %s", name, m.id, how)
		o.totals[damagedShared]++
		if err := damage(m.fs, name, how); err != nil {
			o.fail("damage %s: %w", name, err)
		}
	}
	m.options.ScrubInterval = 5 * time.Second
	o.start(m)
	m.options.ScrubInterval = o.scrubEvery
	o.until("the shared file is repaired", func() bool { return isIntact(m.fs) })
	o.converge()
}

func damage(disk vfs.FS, name, how string) error {
	if how == "removed" {
		return errors.Join(disk.Remove(name), disk.SyncDir(path.Dir(name)))
	}
	f, err := disk.OpenLog(name)
	if err != nil {
		return err
	}
	if how == "truncated" {
		err = f.Truncate(30)
	} else {
		_, err = f.WriteAt([]byte("damaged"), 30)
	}
	return errors.Join(err, f.SyncData(), f.Close())
}

// isIntact reports whether the files of all partitions on a disk pass a scrub.
func isIntact(disk vfs.FS) bool {
	names, err := disk.List(dataDir + "/topics")
	return err == nil && !slices.ContainsFunc(names, func(name string) bool {
		stored := log.StoredIn(disk, dataDir+"/topics/"+name)
		var done log.Scrubbed
		var err error
		for err == nil {
			done, err = stored.Scrub(done.Next, math.MaxInt64)
		}
		return !errors.Is(err, io.EOF)
	})
}

// sharedFiles counts for all nodes, because a process runs one history at a time.
var sharedFiles struct{ opened, cutTails atomic.Int64 }

func countIfShared(name string) {
	if _, ok := shared.ParseName(path.Base(name)); ok {
		sharedFiles.opened.Add(1)
	}
}

// countIfSharedTail counts the truncation of a segment whose map has extents beyond the new size.
func (l *processFS) countIfSharedTail(name string, size int64) {
	if stem, ok := strings.CutSuffix(name, ".log"); ok && l.raw != nil {
		if beyond, _ := shared.OpenMap(l.raw, stem+shared.MapSuffix, nil).Find(size, math.MaxInt64); len(beyond) > 0 {
			sharedFiles.cutTails.Add(1)
		}
	}
}
