package backup

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func (w *world) pruneTo(want ...string) *Pruned {
	w.t.Helper()
	r, err := w.prune(1)
	w.must(err)
	equal(w.t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(want))
	w.checkAll()
	return r
}

func TestAPinnedBackupStays(t *testing.T) {
	w := newWorld(t)
	ids := w.history(3)
	_, err := Pin(t.Context(), w.store, ids[0], OpenOptions{Clock: w.clock})
	w.must(err)
	w.pruneTo(ids[0], ids[2])
	all, err := List(t.Context(), w.store)
	w.must(err)
	equal(t, "pins", [2]bool{all[0].IsPinned, all[1].IsPinned}, [2]bool{true, false})
	_, err = Pin(t.Context(), w.store, ids[1], OpenOptions{Clock: w.clock})
	wantError(t, err, ErrNoBackup)
	_, err = Unpin(t.Context(), w.store, ids[0])
	w.must(err)
	w.pruneTo(ids[2])
}

func TestAPruneKeepsABackupThatIsBeingRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		ids := w.history(3)
		b, err := Open(t.Context(), w.store, ids[0], OpenOptions{Clock: w.clock})
		w.must(err)
		for range 2 * lockStaleAfter / lockRefreshEvery {
			w.clock.Advance(lockRefreshEvery)
			synctest.Wait()
		}
		planned, err := Prune(t.Context(), w.store, PruneOptions{Clock: w.clock, Keep: 1, DryRun: true})
		w.must(err)
		done := w.pruneTo(ids[0], ids[2])
		equal(t, "being read", fmt.Sprint(planned.BeingRead, done.BeingRead), fmt.Sprint(ids[:1], ids[:1]))
		newest := w.create().ID
		b.Close()
		w.pruneTo(newest)

		w.must(newReadLock(w.store, newest).acquire(t.Context(), LockOptions{})) // Its process is killed.
		w.pruneTo(w.history(1)[1])
		equal(t, "locks", len(w.store.keys(lockPrefix)), 0)
	})
}

func TestAReaderWaitsForAPruneThatHasNotSeenIt(t *testing.T) {
	w := newWorld(t)
	ids := w.history(2)
	prune := newLock(w.store, pruneLock)
	w.must(prune.acquire(t.Context(), LockOptions{}))
	o := OpenOptions{OnLocked: func(error) {
		delete(w.store.objects, manifestKey(ids[0]))
		w.must(prune.release(t.Context()))
	}}
	b, err := Open(t.Context(), w.store, "", o) // No prune deletes the newest backup.
	w.must(err)
	b.Close()
	equal(t, "backups", len(w.ids()), 2)
	_, err = Pin(t.Context(), w.store, ids[0], o)
	wantError(t, err, ErrNoBackup)
	equal(t, "locks and pins", len(w.store.keys(lockPrefix))+len(w.store.keys(pinKey(ids[0]))), 0)
}

func TestReadingNeedsNoWriteAccess(t *testing.T) {
	w := newWorld(t)
	w.history(1)
	w.store.before = func(op, _ string) error {
		return map[string]error{"put": objectstore.ErrDenied, "delete": objectstore.ErrDenied}[op]
	}
	b, err := Open(t.Context(), w.store, "", OpenOptions{Clock: w.clock})
	w.must(err)
	b.Close()
	equal(t, "has a note", strings.Contains(fmt.Sprint(b.Notes), "cannot be locked"), true)
}

// refuseUploads makes the store refuse even an empty object, as a bucket at its quota does.
func (w *world) refuseUploads() {
	w.store.before = func(op, _ string) error { return map[string]error{"put": objectstore.ErrFull}[op] }
}

func TestAFullBucketCanBePruned(t *testing.T) {
	w := newWorld(t)
	ids := w.history(2)
	w.must(newLock(w.store, createLock).acquire(t.Context(), LockOptions{}))
	w.refuseUploads()
	_, err := w.prune(1)
	wantError(t, err, ErrLocked, "backup create")
	w.clock.Advance(lockStaleAfter + time.Second)
	equal(t, "deleted chunks", w.pruneTo(ids[1]).Chunks, 2)
}

func TestAPruneWithoutALockStopsForANewBackup(t *testing.T) {
	w := newWorld(t)
	ids := w.history(2)
	w.orders(0).fill(8)
	delete(w.store.objects, manifestKey(w.create().ID)) // The next backup adopts its chunks.
	w.refuseUploads()
	w.store.after = func(op, key string) error {
		if op == "get" && key == manifestKey(ids[0]) {
			w.heal() // There is room again, and a whole backup runs after the prune has decided.
			equal(t, "bytes stored", w.create().StoredBytes, 0)
		}
		return nil
	}
	_, err := w.prune(1)
	wantError(t, err, ErrLocked, "during the prune")
	w.checkAll()
}
