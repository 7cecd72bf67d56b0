package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func TestAFullDirectoryCanBePruned(t *testing.T) {
	w, disk := newWorld(t), vfs.NewFaulty(vfs.NewCrash(1))
	ids, s := w.history(2), objectstore.NewDir(disk, "/b")
	for key, o := range w.store.objects {
		w.must(s.Put(t.Context(), key, o.data))
	}
	disk.SetFree(0)
	_, err := Create(t.Context(), w, s, w.options())
	wantError(t, err, objectstore.ErrFull)
	equal(t, "paths in "+err.Error(), strings.Count(err.Error(), "/b/"), 1)

	other := newLock(s, pruneLock)
	w.must(other.acquire(t.Context(), LockOptions{Owner: Owner{"there", 2}}))
	w.must(other.refresh(t.Context()))
	o := PruneOptions{Clock: w.clock, Keep: 1, Lock: everyoneIsDead}
	_, err = Prune(t.Context(), s, o)
	wantError(t, err, ErrLocked, "an unknown process")
	w.must(other.release(t.Context()))
	r, err := Prune(t.Context(), s, o)
	w.must(err)
	equal(t, "pruned", fmt.Sprint(r.Removed[0].ID, r.Chunks, r.Warnings), fmt.Sprint(ids[0], 2, []error{}))
}

func TestCreateRefusesADirectoryThatIsTooSmall(t *testing.T) {
	w, disk := newWorld(t), vfs.NewFaulty(vfs.NewCrash(1))
	s := objectstore.NewDir(disk, "/a/b")
	create := func(free int64) error {
		disk.SetFree(free)
		_, err := Create(t.Context(), w, s, w.options())
		return err
	}
	w.orders(0).fill(200)
	wantError(t, create(20_000), objectstore.ErrFull, "needs at least 1 MiB in /a/b")
	names, err := disk.List("/")
	w.must(err)
	equal(t, "files", len(names), 0)
	w.must(create(1 << 20))
	w.orders(0).fill(4)
	w.must(create(20_000)) // Most of its chunks exist.
	w.orders(0).fill(200)
	wantError(t, create(20_000), objectstore.ErrFull, "needs at least")
}

func TestOnlyCertainBytesCount(t *testing.T) {
	whole, trimmed := cut.Log{End: 9, Bytes: 100}, cut.Log{Start: 8, End: 9, Bytes: 5000}
	taken := &cut.Cut{Partitions: []cut.Partition{{Logs: [2]cut.Log{whole, trimmed}}, {Index: 1, Logs: [2]cut.Log{whole}}}}
	old := Log{Chunks: []Chunk{{SHA256: "deleted", End: 8}, {SHA256: "kept", End: 9}}}
	previous := &Manifest{Partitions: []Partition{{Logs: [2]Log{1: old}}}}
	stored := inventory{"deleted": 9000, "kept": 4000, "orphan": 30}
	equal(t, "bytes", leastNewBytes(taken, previous, stored), 1070)
	previous.Partitions[0].Logs[1].GapsBelow = 9 // An earlier leader has compacted more.
	equal(t, "bytes without the compacted log", leastNewBytes(taken, previous, stored), 70)
}
