package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func (w *world) putManifest(id string, m *Manifest) {
	data, err := encodeManifest(m)
	w.must(err)
	w.store.set(manifestKey(id), data)
}

func TestVerifyNamesEveryBadChunk(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(12)
	first := w.create().ID
	w.orders(1).fill(4)
	second := w.create().ID
	m := w.load("")
	old, added := m.Partitions[0].Logs[0].Chunks, m.Partitions[1].Logs[0].Chunks[0]
	delete(w.store.objects, old[0].Key())
	w.store.set(old[1].Key(), w.store.objects[old[1].Key()].data[:99])
	w.store.objects[added.Key()].data[5]++

	gets := 0
	w.forbidChanges()
	w.store.after = func(_, key string) error {
		if key == old[2].Key() {
			gets++
		}
		return nil
	}
	var last Progress
	r, err := Verify(t.Context(), w.store, VerifyOptions{All: true, OnProgress: func(p Progress) { last = p }})
	w.must(err)
	equal(t, "bad chunks, chunks, reads of one", [3]int{len(r.BadChunks), r.Chunks, gets}, [3]int{3, 4, 1})
	equal(t, "progress", last, Progress{m.Bytes, m.Bytes})
	both := "orders-0, in backup " + first + ", " + second
	wantError(t, r.BadChunks[0], ErrMissing, old[0].Key(), both)
	wantError(t, r.BadChunks[1], ErrDamaged, old[1].Key(), both, "truncated to 99")
	wantError(t, r.BadChunks[2], ErrDamaged, added.Key(), "orders-1, in backup "+second+")", "checksum")

	r, err = Verify(t.Context(), w.store, VerifyOptions{BackupID: first})
	w.must(err)
	equal(t, "bad chunks of the first backup", len(r.BadChunks), 2)
	err = CheckChunks(t.Context(), w.store, m.Partitions)
	wantError(t, err, ErrMissing, old[0].Key(), old[1].Key(), "orders-0", "truncated to 99")
	w.must(CheckChunks(t.Context(), w.store, m.Partitions[1:]))
}

func TestVerifyChecksTheBatches(t *testing.T) {
	// The positions are in a record, in the second batch's offset, and in the last batch's epoch.
	for _, position := range []func(batchBytes int) int{
		func(int) int { return 100 }, func(n int) int { return n + 7 }, func(n int) int { return 3*n + 15 },
	} {
		w := newWorld(t)
		w.orders(0).fill(4)
		m := w.load(w.create().ID)
		c := &m.Partitions[0].Logs[0].Chunks[0]
		data := w.store.objects[c.Key()].data
		data[position(len(data)/4)]++
		c.SHA256 = checksum(data)
		w.store.set(c.Key(), data)
		w.putManifest(m.ID, m)
		r, err := Verify(t.Context(), w.store, VerifyOptions{})
		w.must(err)
		wantError(t, r.Err(), ErrDamaged, c.Key(), "orders-0")
	}
}

func TestVerifyBesideAPrune(t *testing.T) {
	w := newWorld(t)
	w.history(2)
	w.once("get", chunkPrefix, func() {
		_, err := w.prune(1)
		w.must(err)
	})
	r, err := Verify(t.Context(), w.store, VerifyOptions{All: true, Workers: 1})
	w.must(err)
	w.must(r.Err())
	equal(t, "backups", len(r.Backups), 1)
}

func TestLoadValidates(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(12)
	id := w.create().ID
	intact := w.store.objects[manifestKey(id)].data
	for text, change := range map[string]func(m *Manifest, l *Log){
		"not a SHA-256":         func(_ *Manifest, l *Log) { l.Chunks[0].SHA256 = "../" + l.Chunks[0].SHA256[3:] },
		"other than ASCII":      func(m *Manifest, _ *Log) { m.Partitions[0].Topic = "../orders" },
		"contains backup":       func(m *Manifest, _ *Log) { m.ID = "../x" },
		"cluster ID":            func(m *Manifest, _ *Log) { m.ClusterID = "two" },
		"metadata:":             func(m *Manifest, _ *Log) { m.Metadata[9]++ },
		"partition 1 of":        func(m *Manifest, _ *Log) { m.Partitions[1].Index = 0 },
		"partition 0 of":        func(m *Manifest, _ *Log) { m.Partitions[0].TopicID[3]++ },
		"lines instead":         func(m *Manifest, _ *Log) { m.Partitions = m.Partitions[:1] },
		"impossible size":       func(_ *Manifest, l *Log) { l.Chunks[0].Bytes = 1 << 40 },
		"its chunks have":       func(_ *Manifest, l *Log) { l.Chunks[0].Bytes++ },
		"is out of order":       func(_ *Manifest, l *Log) { l.Chunks[1].First-- },
		"no chunk has offsets":  func(_ *Manifest, l *Log) { l.Chunks = slices.Delete(l.Chunks, 1, 2) },
		"chunks end at offset":  func(_ *Manifest, l *Log) { l.End++ },
		"start -1, end 12":      func(_ *Manifest, l *Log) { l.Start = -1 },
		"0 to 3 is out of":      func(_ *Manifest, l *Log) { l.Start = 4 },
		"topics instead of 100": func(m *Manifest, _ *Log) { m.Topics = 100 },
		"not in the metadata": func(m *Manifest, _ *Log) {
			m.Partitions, m.PartitionCount = append(m.Partitions, m.Partitions[1]), 3
		},
	} {
		w.store.set(manifestKey(id), intact)
		m := w.load(id)
		change(m, &m.Partitions[0].Logs[0])
		w.putManifest(id, m)
		_, err := Load(t.Context(), w.store, "")
		wantError(t, err, ErrDamaged, id, text)
	}
	_, err := Load(t.Context(), w.store, "../../secret")
	wantError(t, err, ErrNoBackup, id)
}

func TestEveryDamageOfAManifestIsDetected(t *testing.T) {
	w := newWorld(t)
	id := w.history(1)[0]
	want, intact := fmt.Sprint(w.load(id)), w.store.objects[manifestKey(id)].data
	for i := range intact {
		w.store.set(manifestKey(id), intact[:i])
		all, err := List(t.Context(), w.store)
		w.must(err)
		wantError(t, all[0].Damage, ErrDamaged, id)

		flipped := bytes.Clone(intact)
		flipped[i] ^= 1 << (i % 8)
		w.store.set(manifestKey(id), flipped)
		if m, err := Load(t.Context(), w.store, id); !errors.Is(err, ErrDamaged) && fmt.Sprint(m) != want {
			t.Fatalf("a flipped bit in byte %d gives %v, %v", i, m, err)
		}
	}
}

func TestADamagedManifestStopsNoOtherBackup(t *testing.T) {
	w := newWorld(t)
	w.orders(0).fill(4)
	w.create()
	id := w.create().ID
	w.store.set(manifestKey(id), []byte("junk"))
	w.store.set(progressKey, []byte("junk"))
	r := w.create()
	equal(t, "bytes read", r.ReadBytes, 0)
	wantError(t, r.Warnings[0], ErrDamaged, id)
	equal(t, "backups", len(w.ids()), 3)
	report, err := Verify(t.Context(), w.store, VerifyOptions{All: true})
	w.must(err)
	wantError(t, report.Err(), ErrDamaged, id)
}

// brokenReads is a store whose connection fails inside one object.
type brokenReads struct {
	objectstore.Store
	key string
}

func (s brokenReads) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	r, err := s.Store.Get(ctx, key)
	if key == s.key {
		r = io.NopCloser(io.MultiReader(io.LimitReader(r, 50), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return r, err
}

func TestAFailedReadIsNoDamage(t *testing.T) {
	w := newWorld(t)
	id := w.history(1)[0]
	c := w.load(id).Partitions[0].Logs[0].Chunks[0]
	_, loadErr := Load(t.Context(), brokenReads{w.store, manifestKey(id)}, id)
	_, chunkErr := ReadChunk(t.Context(), brokenReads{w.store, c.Key()}, c, nil)
	for _, err := range []error{loadErr, chunkErr} {
		wantError(t, err, io.ErrUnexpectedEOF)
		if errors.Is(err, ErrDamaged) {
			t.Errorf("%v counts as damage", err)
		}
	}
}
