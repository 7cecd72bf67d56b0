package backup

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func (w *world) corrupt(c Chunk) {
	data := bytes.Clone(w.store.objects[c.Key()].data)
	data[len(data)/2]++
	w.store.set(c.Key(), data)
}

func (w *world) verifyAndRecord() *Report {
	w.t.Helper()
	r, err := Verify(w.t.Context(), w.keyed(), VerifyOptions{RecordDamage: true, Workers: 1})
	w.must(err)
	return r
}

// lastToCheck returns the chunk of the first partition that the rotation reaches last.
func (w *world) lastToCheck() Chunk {
	m := w.load("")
	all := nextToCheck(m.Partitions[0].Logs[0].Chunks, m.checkedThrough, 1, 1)
	return all[len(all)-1]
}

func TestAKnownBadChunkIsCopiedAgain(t *testing.T) {
	for _, compress := range []bool{false, true} {
		w := newWorld(t)
		o := w.options()
		o.Compress = compress
		w.orders(0).fill(80)
		w.createWith(o)
		bad := w.lastToCheck()
		w.corrupt(bad)
		r := w.verifyAndRecord()
		wantError(t, r.Err(), ErrDamaged)
		w.must(r.Unrecorded)
		equal(t, "bytes stored", w.createWith(o).StoredBytes, bad.objectBytes())
		w.checkAll() // The same object repairs the first backup too.
		equal(t, "records of damage", len(w.store.keys(damageKey(bad.SHA256))), 0)
	}
}

func TestBackupsCheckEveryReusedChunkInTurn(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(280)
	size := w.create().Bytes
	bad := w.lastToCheck()
	w.corrupt(bad)
	var warnings []error
	for range 7 {
		w.clock.Advance(DefaultCheckWithin / 7)
		r, err := w.try(w.options())
		w.must(err)
		if warnings = append(warnings, r.Warnings...); r.CheckedBytes > size/7+2*testChunkBytes {
			t.Errorf("a daily backup has checked %d of %d bytes", r.CheckedBytes, size)
		}
	}
	equal(t, "warnings", len(warnings), 1)
	wantError(t, warnings[0], ErrDamaged, bad.Key())
	w.checkAll()
}

func TestDamageOutlastsTheBackupThatFoundIt(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(80)
	w.create()
	w.corrupt(w.lastToCheck())
	o := w.options()
	o.CheckWithin = time.Second
	w.clock.Advance(time.Second)
	w.onRead(func(int) error { return errInjected })
	_, err := w.try(o)
	wantError(t, err, errInjected)
	w.heal()
	w.create()
}

func TestAnUnreadableChunkIsCopiedAgain(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(4)
	first := w.create()
	key := w.store.keys(chunkPrefix)[0]
	w.store.before = func(op, k string) error { return map[string]error{"get" + key: errInjected}[op+k] }
	r := w.create()
	wantError(t, r.Warnings[0], errInjected, key)
	equal(t, "bytes stored", r.StoredBytes, first.Bytes)
}

func TestDamageThatIsFoundDuringABackupFailsIt(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(80)
	w.create()
	w.orders(0).fill(1)
	w.once("put", chunkPrefix, func() {
		w.corrupt(w.lastToCheck())
		w.verifyAndRecord()
	})
	_, err := w.try(w.options())
	wantError(t, err, ErrDamaged, "an earlier check")
	w.create()
}

func TestPruneKeepsTheLastBackupWithoutKnownDamage(t *testing.T) {
	w := newWorld(t)
	ids := w.history(2)
	bad := w.lastToCheck()
	intact := w.store.objects[bad.Key()]
	w.corrupt(bad)
	w.verifyAndRecord()
	_, err := w.prune(1)
	w.must(err)
	equal(t, "backups", fmt.Sprint(w.ids()), fmt.Sprint(ids))

	w.store.objects[bad.Key()] = intact // The operator has another copy.
	w.must(CheckChunks(t.Context(), w.store, w.load("").Partitions))
	w.must(w.verifyAndRecord().Err())
	equal(t, "objects after a repair", len(w.store.keys(chunkPrefix)), 4)

	w.corrupt(bad)
	w.store.before = func(op, _ string) error { return map[string]error{"put": objectstore.ErrDenied}[op] }
	wantError(t, w.verifyAndRecord().Unrecorded, objectstore.ErrDenied)
	w.heal()
	w.verifyAndRecord()
	w.history(1)
	_, err = w.prune(1)
	w.must(err)
	equal(t, "objects after a prune", len(w.store.keys(chunkPrefix)), 2)
}
