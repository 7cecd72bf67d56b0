package backup

import (
	"context"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/producers"
)

func TestABackupReadsOnlyWhatIsNew(t *testing.T) {
	w := newWorld(t)
	l := w.orders(0)
	l.fill(20)
	first := w.create()
	size := l.describe().Bytes
	equal(t, "first", [4]int64{first.ReadBytes, first.StoredBytes, first.Bytes, first.NewBytes},
		[4]int64{size, size, size, size})

	w.onCall = func(op string) error {
		if op == "read" {
			t.Error("an unchanged log was read")
		}
		return nil
	}
	equal(t, "bytes of an unchanged backup", w.create().Bytes, size)
	w.heal()

	l.fill(3)
	added := l.describe().Bytes - size
	l.deleteBelow(9)
	third := w.create()
	equal(t, "third", [3]int64{third.ReadBytes, third.StoredBytes, third.NewBytes}, [3]int64{added, added, added})
	equal(t, "first offset kept", w.load("").Partitions[0].Logs[0].Chunks[0].First, 8)
	equal(t, "recorded backup", w.recorded[2].ID, third.ID)
}

func TestCompactionBeyondTheEarlierBackup(t *testing.T) {
	w := newWorld(t)
	l := w.orders(0)
	l.append(1, 1, 10)
	l.fill(9)
	w.create()
	l.append(1, 1, 0)
	l.fill(1)
	l.compact(len(l.live))
	equal(t, "bytes read", w.create().ReadBytes, l.describe().Bytes)
}

func TestACompactedLogResumesUntilItIsCompactedAgain(t *testing.T) {
	for _, isCompactedAgain := range []bool{false, true} {
		w := newWorld(t)
		l := w.orders(0)
		l.append(1, 1, 180)
		l.fill(39)
		l.compact(len(l.live))
		ctx, cancel := context.WithCancel(t.Context())
		w.onRead(func(n int) error {
			if n == 7 {
				cancel()
			}
			return nil
		})
		_, err := Create(ctx, w, w.store, w.options())
		cancel()
		wantError(t, err, context.Canceled)
		w.heal()
		l.append(1, 1, 0)
		if isCompactedAgain {
			l.fill(1)
			l.compact(len(l.live))
		}
		r := w.create()
		equal(t, "is read whole", r.ReadBytes == r.Bytes, isCompactedAgain)
		w.checkAll()
	}
}

func TestAForgottenAbortEndsTheEarlierCopy(t *testing.T) {
	snapshot := func(abortedEnd batch.Offset) []byte {
		at := producers.NewReplay()
		at.Snapshot.Ends, at.Snapshot.AbortedEnd = [2]batch.Offset{100, 0}, abortedEnd
		return producers.EncodeSnapshot(at.State, at.Snapshot)
	}
	old := Partition{Producers: snapshot(22), Logs: [2]Log{{End: 100}}}
	for now, want := range map[batch.Offset]batch.Offset{0: 0, 22: 100, 50: 100} {
		equal(t, "end of the copy", earlierLog(old, &cut.Partition{Producers: snapshot(now)}, 0).End, want)
	}
}

func TestAnotherHistoryIsReadWhole(t *testing.T) {
	for name, extra := range map[string]int{"shorter": -1, "same": 0, "longer": 1} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			l := w.orders(0)
			l.fill(10)
			w.create()
			l.failOver(8)
			l.fill(2 + extra)
			o := w.options()
			o.AcceptRollback = true
			r := w.createWith(o)
			equal(t, "bytes read", r.ReadBytes, l.describe().Bytes)
			equal(t, "bytes stored", r.StoredBytes, int64((2+extra)*len(l.live[0].Batch)))
		})
	}
}

func TestALeaderThatHasCompactedLess(t *testing.T) {
	w := newWorld(t)
	l := w.orders(0)
	l.fill(3)
	l.append(1, 1, 10)
	l.append(1, 1, 10)
	l.fill(1)
	l.compact(len(l.live))
	l.deleteBelow(1)
	w.create()
	l.failOver(len(l.history))
	l.fill(1)
	equal(t, "bytes read", w.create().ReadBytes, int64(len(l.live[0].Batch)))
	got := w.load("").Partitions[0].Logs[0]
	equal(t, "start and gap limit", [2]batch.Offset{got.Start, got.GapsBelow}, [2]batch.Offset{1, 6})
}

func TestLostChunksAreStoredAgain(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(20)
	w.create()
	chunks := w.load("").Partitions[0].Logs[0].Chunks
	delete(w.store.objects, chunks[1].Key())
	w.store.set(chunks[3].Key(), []byte("short"))
	equal(t, "bytes stored", w.create().StoredBytes, chunks[1].Bytes+chunks[3].Bytes)
	w.checkAll()

	w.store.objects[chunks[2].Key()].data[100]++
	o := w.options()
	o.Full = true
	equal(t, "bytes stored by a full backup", w.createWith(o).StoredBytes, sizeOf(chunks))
	w.checkAll()
}

func TestFrequentBackupsStaySmall(t *testing.T) {
	testenv.Slow(t)
	w := newWorld(t)
	plain, compacted := w.orders(0), w.orders(1)
	o := w.options()
	o.ChunkBytes = 64 << 10
	var read int64
	for range 120 {
		plain.append(1, 1, 1)
		if len(compacted.live) > 0 {
			compacted.compact(len(compacted.live)) // This never passes the previous backup's end.
		}
		compacted.append(1, 1, 1100)
		r, err := w.try(o)
		w.must(err)
		read += r.ReadBytes
		m := w.load(r.ID)
		if n := len(m.Partitions[0].Logs[0].Chunks); n > tinyRunMax+5 {
			t.Fatalf("the plain log has %d chunks", n)
		}
		if size := sizeOf(m.Partitions[1].Logs[0].Chunks); size > 5*compacted.describe().Bytes {
			t.Fatalf("the compacted log has %d bytes", size)
		}
	}
	if written := int64(120 * 1250); read > 3*written/2 {
		t.Errorf("%d bytes were read for %d that were written", read, written)
	}
	w.checkBackup(w.load("").ID)
}

func TestChunksExceedTheLimitOnlyForOneBatch(t *testing.T) {
	w := newWorld(t)
	for _, size := range []int{100, 900, 100, 3000, 3000, 100, 700, 700} {
		w.orders(0).append(size, 1, size)
	}
	w.create()
	for _, c := range chunksOf(w.load("").Partitions) {
		if c.Bytes > testChunkBytes && c.End-c.First > 1 {
			t.Errorf("chunk %+v is too large", c)
		}
	}
}
