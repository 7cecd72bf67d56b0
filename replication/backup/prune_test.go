package backup

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// history creates backups a day apart, which share no chunks.
func (w *world) history(count int) []string {
	for range count {
		w.clock.Advance(24 * time.Hour)
		w.orders(0).deleteBelow(w.orders(0).end())
		w.orders(0).fill(8)
		w.create()
	}
	return w.ids()
}

func TestWhatPruneKeeps(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		keep    int
		keepFor time.Duration
		want    int
	}{{2, 0, 2}, {9, 0, 4}, {0, 3 * day, 3}, {0, time.Hour, 1}, {3, day, 3}, {1, 2 * day, 2}} {
		w := newWorld(t)
		ids := w.history(4)
		w.clock.Advance(day)
		o := PruneOptions{Clock: w.clock, Keep: c.keep, KeepFor: c.keepFor, DryRun: true}
		w.forbidChanges()
		planned, err := Prune(t.Context(), w.store, o)
		w.must(err)
		w.heal()
		o.DryRun = false
		done, err := Prune(t.Context(), w.store, o)
		w.must(err)
		equal(t, "dry run", fmt.Sprint(planned), fmt.Sprint(done))
		equal(t, fmt.Sprint(c), fmt.Sprint(w.ids()), fmt.Sprint(ids[4-c.want:]))
		equal(t, "chunks", [2]int{done.Chunks, len(w.store.keys(chunkPrefix))}, [2]int{8 - 2*c.want, 2 * c.want})
		w.checkAll()
	}
}

func TestPruneRefusals(t *testing.T) {
	w := newWorld(t)
	w.forbidChanges()
	_, err := w.prune(1)
	wantError(t, err, ErrNoBackup)
	_, err = w.prune(0)
	wantError(t, err, nil, "positive")
}

func TestPruneRemovesOnlyItsOwnLeftovers(t *testing.T) {
	w := newWorld(t)
	w.history(1)
	want := append(w.store.keys(""), "chunks/notes.tmp", "locks/create-B.json.X.tmp", "readme")
	orphan := chunkKey(checksum(nil))
	for _, key := range []string{orphan, orphan + ".X.tmp", "locks/create-A.json.X.tmp", "locks/prune-A.alive"} {
		w.store.set(key, nil)
	}
	w.orders(0).fill(20)
	w.onRead(func(n int) error { return map[int]error{3: errInjected}[n] })
	_, err := w.try(w.options())
	wantError(t, err, errInjected)
	w.clock.Advance(progressKeptFor + time.Hour)
	for _, key := range want[len(want)-3:] {
		w.store.set(key, nil)
	}
	_, err = w.prune(1)
	w.must(err)
	slices.Sort(want)
	equal(t, "objects", fmt.Sprint(w.store.keys("")), fmt.Sprint(want))
}

func TestPruneWithADamagedManifest(t *testing.T) {
	w := newWorld(t)
	ids := w.history(3)
	key := manifestKey(ids[2])
	intact := w.store.objects[key].data
	w.store.set(key, intact[:len(intact)-1])
	r, err := w.prune(1)
	w.must(err)
	equal(t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(ids[1:]))
	wantError(t, r.Warnings[0], ErrDamaged, ids[2])
	w.store.set(key, intact)
	w.checkAll()

	w.store.set(key, nil)
	w.history(1)
	_, err = w.prune(1)
	w.must(err)
	equal(t, "backups and chunks", [2]int{len(w.ids()), len(w.store.keys(chunkPrefix))}, [2]int{1, 2})
}

func TestPruneKeepsWhatADamagedManifestShares(t *testing.T) {
	w := newWorld(t)
	w.history(1)
	w.clock.Advance(48 * time.Hour)
	id := w.create().ID
	w.history(1)
	intact := w.store.objects[manifestKey(id)].data
	w.store.set(pinKey(id), nil)
	w.store.set(manifestKey(id), intact[:len(intact)-1])
	_, err := w.prune(1)
	w.must(err)
	w.store.set(manifestKey(id), intact)
	w.checkBackup(id)
}

func TestPruneKeepsTheChunksOfAMissingManifest(t *testing.T) {
	for _, hidden := range [][]int{{0}, {1}, {2}, {3}, {1, 2, 3}} {
		w := newWorld(t)
		ids := w.history(4)
		w.store.set(pinKey(ids[0]), nil)
		before := maps.Clone(w.store.objects)
		for _, i := range hidden {
			delete(w.store.objects, manifestKey(ids[i]))
		}
		_, err := w.prune(3)
		w.must(err)
		for _, i := range hidden {
			w.store.objects[manifestKey(ids[i])] = before[manifestKey(ids[i])]
			w.checkBackup(ids[i])
		}
	}
}

func TestPruneKeepsWhatAMissingManifestShares(t *testing.T) {
	for _, isFromOldVersion := range []bool{false, true} {
		w := newWorld(t)
		w.history(1)
		w.clock.Advance(48 * time.Hour)
		id := w.create().ID
		w.history(1)
		if isFromOldVersion {
			delete(w.store.objects, receiptKey(id))
			_, err := w.prune(3)
			w.must(err)
		}
		intact := w.store.objects[manifestKey(id)]
		delete(w.store.objects, manifestKey(id))
		for range 2 {
			r, err := Prune(t.Context(), w.store, PruneOptions{Clock: w.clock, KeepFor: 36 * time.Hour})
			w.must(err)
			equal(t, "backups and deleted chunks", [2]int{len(r.Kept), r.Chunks}, [2]int{1, 0})
			wantError(t, r.Warnings[0], nil, manifestKey(id), receiptKey(id))
		}
		w.store.objects[manifestKey(id)] = intact
		w.checkBackup(id)

		delete(w.store.objects, manifestKey(id))
		r, err := w.prune(1)
		w.must(err)
		equal(t, "deleted chunks and objects left", [2]int{r.Chunks, len(w.store.keys(manifestPrefix))}, [2]int{2, 2})
	}
}

func TestPruneDoesNotCountAnIncompleteBackup(t *testing.T) {
	w := newWorld(t)
	ids := w.history(2)
	delete(w.store.objects, w.load("").Partitions[0].Logs[0].Chunks[0].Key())
	r, err := w.prune(1)
	w.must(err)
	wantError(t, r.Warnings[0], ErrMissing, ids[1], "orders-0")
	w.checkBackup(ids[0])
}

func TestARunningCreateExcludesPrune(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(40)
	o := w.options()
	o.Rate = 10 // The backup takes longer than an unrefreshed lock lasts.
	w.onRead(func(int) error {
		_, err := w.prune(1)
		wantError(t, err, ErrLocked, "backup create", `process 1 on host "here"`)
		return nil
	})
	w.createWith(o)
	equal(t, "locks", len(w.store.keys(lockPrefix)), 0)
}

func TestCreateWaitsForAKilledPrune(t *testing.T) {
	w := newWorld(t)
	w.history(1)
	w.must(newLock(w.store, pruneLock).acquire(t.Context(), LockOptions{Owner: Owner{"there", 2}}))
	o := w.options()
	o.Lock.IsDead = func(o Owner) bool { return o.Host == "here" }
	var waitedFor error
	o.OnLocked = func(err error) { waitedFor = err }
	_, err := w.try(o)
	wantError(t, err, ErrLocked, "backup prune", "expires in 3m0s")
	wantError(t, waitedFor, ErrLocked, `process 2 on host "there"`)
	o.Timeout = lockStaleAfter
	equal(t, "cuts", w.createWith(o).Cuts, 1)
	equal(t, "locks", len(w.store.keys(lockPrefix)), 0)
}

func TestAFrozenCreateLeavesNoBrokenBackup(t *testing.T) {
	for _, at := range [][2]string{{"get", lockPrefix}, {"put", manifestPrefix}} {
		w := newWorld(t)
		ids := w.history(1)
		w.orders(0).fill(8)
		w.once(at[0], at[1], func() {
			w.clock.Advance(lockStaleAfter + time.Second)
			_, err := w.prune(1)
			w.must(err)
		})
		_, err := w.try(w.options())
		wantError(t, err, ErrLockLost)
		equal(t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(ids))
		w.create()
		w.checkAll()
	}
}

func TestCreateChecksItsChunksAtTheEnd(t *testing.T) {
	w := newWorld(t)
	ids := w.history(1)
	w.orders(0).fill(1)
	w.once("put", chunkPrefix, func() { delete(w.store.objects, w.store.keys(chunkPrefix)[0]) })
	_, err := w.try(w.options())
	wantError(t, err, ErrMissing, "orders-0")
	equal(t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(ids))
	w.create()
}

func TestAFrozenPruneStops(t *testing.T) {
	w := newWorld(t)
	w.history(1)
	w.orders(0).fill(8)
	w.create()
	delete(w.store.objects, manifestKey(w.load("").ID)) // The next backup finds its chunks stored.
	w.once("get", progressKey, func() {
		o := w.options()
		o.Lock = everyoneIsDead
		equal(t, "bytes stored", w.createWith(o).StoredBytes, 0)
	})
	_, err := Prune(t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: 1, Lock: everyoneIsDead})
	w.checkAll()
	wantError(t, err, ErrLockLost)
}
