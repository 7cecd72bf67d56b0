package index

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func openTestIndex(t testing.TB, fs vfs.FS) *Pebble {
	t.Helper()
	ix, err := Open(fs, "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	return ix
}

func entryAt(due UnixMs, epoch batch.LeaderEpoch, offset Offset) entry.Entry {
	return entry.Entry{
		Due: due, Epoch: epoch, Offset: offset, Occurrence: 0,
		Delta: int32(offset % 7), At: int32(offset % 1000), Length: 50, Flags: entry.Flags(offset % 2),
	}
}

func scanAll(t testing.TB, ix Index, p PartitionNumber, from entry.Key, limit int) (out []entry.Entry) {
	t.Helper()
	err := ix.Scan(p, from, limit, func(e entry.Entry) bool { out = append(out, e); return true })
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestKeysSortAsTheyCompare(t *testing.T) {
	keys := []entry.Key{
		entry.MinKey,
		{Due: -5, Epoch: 0, Offset: 7, Occurrence: 0},
		{Due: 0, Epoch: 0, Offset: 0, Occurrence: 0},
		{Due: 0, Epoch: 0, Offset: 0, Occurrence: 1},
		{Due: 0, Epoch: 0, Offset: 1, Occurrence: 0},
		{Due: 0, Epoch: 1, Offset: 0, Occurrence: 0},
		{Due: 1_900_000_000_000, Epoch: 1, Offset: 255, Occurrence: 0},
		{Due: 1_900_000_000_000, Epoch: 1, Offset: 256, Occurrence: 0},
		{Due: 1_900_000_000_000 + 1, Epoch: 0, Offset: 0, Occurrence: 0},
		entry.MaxKey,
	}
	encode := func(k entry.Key) []byte { return appendEntryKey(nil, 3, k) }
	for i, k := range keys {
		if got, ok := keyOf(encode(k)[spaceKeyBytes:]); !ok || got != k {
			t.Errorf("%v was read as %v, %v", k, got, ok)
		}
		for j, o := range keys {
			got := bytes.Compare(encode(k), encode(o))
			if got != k.Compare(o) || got != cmpInt(i, j) {
				t.Errorf("%v against %v: bytes say %d, Compare %d", k, o, got, k.Compare(o))
			}
		}
	}
}

func cmpInt(a, b int) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func TestIndexKeepsPartitionsApart(t *testing.T) {
	low := entry.Key{Due: 4, Epoch: 5, Offset: 6, Occurrence: 7}
	ix := openTestIndex(t, vfs.NewCrash(1))
	defer ix.Close()
	partitions := []PartitionNumber{0, 1, 2, 255, 256, math.MaxUint64}
	for i, p := range partitions {
		a := Applied{
			Staging: Offset(i), PartitionLog: 2, SettledTo: 3, Low: low,
			Pending: 8, DueNowFrom: 9, PendingBytes: 10, Relocation: Relocation{11, 12},
		}
		change := &Change{Add: []entry.Entry{entryAt(20, 1, Offset(i)), entryAt(10, 2, 100)}, Applied: &a}
		if err := ix.Apply(p, change); err != nil {
			t.Fatal(err)
		}
	}
	if err := ix.Drop(1); err != nil {
		t.Fatal(err)
	}
	for i, p := range partitions {
		got := scanAll(t, ix, p, entry.MinKey, 100)
		a, ok, err := ix.Load(p)
		if p == 1 {
			if len(got) != 0 || ok || err != nil {
				t.Fatalf("dropped partition has %v, %v, %v", got, ok, err)
			}
			continue
		}
		want := []entry.Entry{entryAt(10, 2, 100), entryAt(20, 1, Offset(i))}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("partition %d has %v, want %v", p, got, want)
		}
		if !ok || err != nil || a.Staging != Offset(i) || a.Low != low ||
			a.PartitionLog != 2 || a.SettledTo != 3 || a.Pending != 8 || a.DueNowFrom != 9 {
			t.Fatalf("partition %d: applied %+v, %v, %v", p, a, ok, err)
		}
		if got := scanAll(t, ix, p, want[1].Key, 100); len(got) != 1 || got[0] != want[1] {
			t.Fatalf("from the second entry: %v", got)
		}
		if got := scanAll(t, ix, p, entry.MinKey, 1); len(got) != 1 {
			t.Fatalf("limit 1: %v", got)
		}
		_, has, err := ix.Get(p, want[0].Key)
		_, hasNot, err2 := ix.Get(p, entry.Key{Due: 10, Epoch: 2, Offset: 101, Occurrence: 0})
		if !has || hasNot || err != nil || err2 != nil {
			t.Fatalf("has %v %v, %v %v", has, hasNot, err, err2)
		}
	}
}

func TestIndexRemoves(t *testing.T) {
	ix := openTestIndex(t, vfs.NewCrash(1))
	defer ix.Close()
	var all []entry.Entry
	for i := range 100 {
		all = append(all, entryAt(UnixMs(i), 1, Offset(i)))
	}
	for _, c := range []*Change{
		{Add: all},
		{Remove: []entry.Key{all[50].Key, all[70].Key}},
		{
			RemoveFrom: all[10].Key, RemoveTo: all[40].Key,
			Remove: []entry.Key{all[99].Key}, Add: all[20:21],
		},
	} {
		if err := ix.Apply(1, c); err != nil {
			t.Fatal(err)
		}
	}
	want := slices.Concat(all[:10], all[20:21], all[40:50], all[51:70], all[71:99])
	if got := scanAll(t, ix, 1, entry.MinKey, 1000); !slices.Equal(got, want) {
		t.Fatalf("%d entries, want %d", len(got), len(want))
	}
}

// After a power cut the index holds a prefix of the changes, and Applied matches that prefix.
func TestIndexSurvivesAsAPrefix(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		crash := vfs.NewCrash(seed)
		ix := openTestIndex(t, crash)
		flushed := -1
		for i := range 200 {
			a := Applied{Staging: Offset(i)}
			c := &Change{Add: []entry.Entry{entryAt(UnixMs(rng.IntN(50)), 1, Offset(i))}, Applied: &a}
			if err := ix.Apply(1, c); err != nil {
				t.Fatal(err)
			}
			if rng.IntN(60) == 0 {
				if err := ix.Flush(); err != nil {
					t.Fatal(err)
				}
				flushed = i
			}
		}
		ix = openTestIndex(t, crash.Crash(rng.Float64(), rng))
		got := scanAll(t, ix, 1, entry.MinKey, 1000)
		a, ok, err := ix.Load(1)
		if err != nil || (!ok && len(got) > 0) || (ok && len(got) != int(a.Staging)+1) {
			t.Fatalf("seed %d: %d entries, applied %+v %v %v", seed, len(got), a, ok, err)
		}
		if flushed >= 0 && (!ok || int(a.Staging) < flushed) {
			t.Fatalf("seed %d: applied %+v %v after a flush of %d", seed, a, ok, flushed)
		}
		if err := ix.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCorruptIndexIsWiped(t *testing.T) {
	corruptions := map[string]func(f *vfs.Crash, names []string) error{
		"every file cut": func(f *vfs.Crash, names []string) error {
			for _, name := range names {
				if name == "LOCK" {
					continue
				}
				if err := f.WriteFileAtomic("/index/"+name, []byte("not what it was")); err != nil {
					return err
				}
			}
			return nil
		},
		"note": func(f *vfs.Crash, _ []string) error {
			return f.WriteFileAtomic("/index/"+rebuildFile, nil)
		},
	}
	for name, corrupt := range corruptions {
		t.Run(name, func(t *testing.T) {
			crash := vfs.NewCrash(1)
			ix := openTestIndex(t, crash)
			c := &Change{Add: []entry.Entry{entryAt(1, 1, 1)}, Applied: &Applied{}}
			if err := errors.Join(ix.Apply(1, c), ix.Close()); err != nil {
				t.Fatal(err)
			}
			names, err := crash.List("/index")
			if err != nil {
				t.Fatal(err)
			}
			if err := corrupt(crash, names); err != nil {
				t.Fatal(err)
			}
			ix = openTestIndex(t, crash)
			if _, ok, err := ix.Load(1); ok || err != nil {
				t.Fatalf("Load = %v, %v", ok, err)
			}
			if _, err := crash.Stat("/index/" + rebuildFile); !errors.Is(err, fs.ErrNotExist) {
				t.Fatalf("the REBUILD file still exists: %v", err)
			}
			if err := errors.Join(ix.Apply(1, c), ix.Close()); err != nil {
				t.Fatal(err)
			}
			ix = openTestIndex(t, crash)
			defer ix.Close()
			if _, ok, err := ix.Load(1); !ok || err != nil {
				t.Fatalf("the new index did not last: %v, %v", ok, err)
			}
		})
	}
}

func TestSyncErrorFailsTheIndex(t *testing.T) {
	crash := vfs.NewCrash(1)
	faulty := vfs.NewFaulty(crash)
	ix := openTestIndex(t, faulty)
	faulty.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*.sst", Err: errBroken})
	one := &Change{Add: []entry.Entry{entryAt(1, 1, 1)}, Applied: &Applied{}}
	if err := ix.Apply(1, one); err != nil {
		t.Fatal(err)
	}
	if err := ix.Flush(); !errors.Is(err, ErrFailed) || !errors.Is(err, errBroken) {
		t.Fatalf("Flush: %v", err)
	}
	<-ix.Failed()
	if err := ix.Apply(1, &Change{}); !errors.Is(err, errBroken) {
		t.Fatalf("Apply afterwards: %v", err)
	}
	if err := ix.Close(); !errors.Is(err, errBroken) {
		t.Fatalf("Close: %v", err)
	}
	faulty.Clear()
	ix = openTestIndex(t, crash.Crash(0, nil))
	if _, ok, err := ix.Load(1); ok || err != nil {
		t.Fatalf("an unflushed change survived: %v, %v", ok, err)
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// The index blocks on a full disk and continues when space is available.
func TestTheIndexWaitsForSpace(t *testing.T) {
	faulty := vfs.NewFaulty(vfs.NewCrash(1))
	ix := openTestIndex(t, faulty)
	var add []entry.Entry
	for i := range 1000 {
		add = append(add, entryAt(UnixMs(i), 1, Offset(i)))
	}
	if err := ix.Apply(1, &Change{Add: add, Applied: &Applied{}}); err != nil {
		t.Fatal(err)
	}
	blocked := make(chan struct{})
	faulty.SetFree(100)
	faulty.Add(vfs.Fault{Op: vfs.OpWrite, Nth: 3, Times: 1, Before: func(string) { close(blocked) }})
	flushed := make(chan error, 1)
	// The goroutine exits when Flush returns, and the test waits for it below.
	go func() { flushed <- ix.Flush() }()
	<-blocked
	select {
	case err := <-flushed:
		t.Fatalf("Flush on a full disk: %v", err)
	default:
	}
	faulty.SetFree(-1)
	if err := <-flushed; err != nil {
		t.Fatal(err)
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// File descriptors run out just when the index opens its files. A reader waits and then gets the
// correct result.
func TestIndexWaitsForFileDescriptors(t *testing.T) {
	for _, err := range []error{unix.EMFILE, unix.ENFILE, unix.ENOMEM} {
		faulty := vfs.NewFaulty(vfs.NewCrash(1))
		ix := openTestIndex(t, faulty)
		// Install the fault before the file exists. Pebble opens each new file in the background for
		// statistics, and keeps it open.
		faulty.Add(vfs.Fault{Op: vfs.OpOpen, Glob: "*.sst", Times: 2, Err: err})
		e := entryAt(1, 1, 1)
		if err := ix.Apply(1, &Change{Add: []entry.Entry{e}, Applied: &Applied{}}); err != nil {
			t.Fatal(err)
		}
		if err := ix.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, ok, err := ix.Get(1, e.Key); !ok || err != nil || got.Key != e.Key {
			t.Errorf("got %v, %v, %v", got, ok, err)
		}
		if n := faulty.Stats().Injected; n != 2 {
			t.Errorf("%d openings failed", n)
		}
		if err := ix.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAFullDiskDoesNotHoldUpClose(t *testing.T) {
	faulty := vfs.NewFaulty(vfs.NewCrash(1))
	ix := openTestIndex(t, faulty)
	one := &Change{Add: []entry.Entry{entryAt(1, 1, 1)}, Applied: &Applied{}}
	if err := ix.Apply(1, one); err != nil {
		t.Fatal(err)
	}
	faulty.SetFree(0)
	if err := ix.Close(); !vfs.IsNoSpace(err) {
		t.Fatalf("Close on a full disk: %v", err)
	}
}

func TestIndexFullDiskAtOpenIsAnError(t *testing.T) {
	faulty := vfs.NewFaulty(vfs.NewCrash(1))
	faulty.SetFree(0)
	if _, err := Open(faulty, "/index", nil); !vfs.IsNoSpace(err) {
		t.Fatalf("err = %v", err)
	}
}

// TestCompactionsKeepUp flushes after every change. If a compaction request were lost, L0 would
// reach Pebble's limit and the next flush would block forever.
func TestCompactionsKeepUp(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := range sublevelsMax + 100 {
		addSublevel(t, ix, UnixMs(i))
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// addSublevel flushes a file that overlaps all others.
func addSublevel(t *testing.T, ix *Pebble, due UnixMs) {
	t.Helper()
	c := Change{Add: []entry.Entry{{Due: due}, {Due: entry.MaxKey.Due - due}}}
	if err := ix.Apply(1, &c); err != nil {
		t.Fatal(err)
	}
	if err := ix.Flush(); err != nil {
		t.Fatal(err)
	}
}

var errBroken = errors.New("broken")
