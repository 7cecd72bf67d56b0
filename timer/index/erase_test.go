package index

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// filesWith returns the files of the index that have a text, once Pebble has removed its obsolete ones.
func filesWith(t *testing.T, ix *Pebble, text string) (found []string) {
	t.Helper()
	synctest.Wait()
	names, err := ix.fs.List(ix.dir)
	for _, name := range names {
		f, openErr := ix.fs.Open(ix.fs.PathJoin(ix.dir, name))
		if openErr != nil {
			t.Fatal(openErr)
		}
		content, readErr := io.ReadAll(f)
		if err = errors.Join(err, readErr, f.Close()); bytes.Contains(content, []byte(text)) {
			found = append(found, name)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestEraseWaitsForASnapshotThatKeepsAPurgedID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "Zoe@example.org"
		ix, used := openTestIndex(t, vfs.NewCrash(1)), []PartitionNumber{2, 3}
		err := errors.Join(ix.Aux(1).Apply(&AuxChange{Set: []AuxPair{{Key: []byte(id)}}}), ix.Flush())
		open, snapshotErr := ix.Snapshot(2)
		if err := errors.Join(err, snapshotErr, ix.Purge(1)); err != nil {
			t.Fatal(err)
		}
		if err := ix.Erase(t.Context(), used, false); !errors.Is(err, ErrInUse) {
			t.Errorf("beside a snapshot, Erase returns %v", err)
		}
		err = errors.Join(open.Close(), ix.Erase(t.Context(), used, false))
		if left := filesWith(t, ix, id); errors.Join(err, ix.Close()) != nil || len(left) > 0 {
			t.Errorf("the ID is still in %v; %v", left, err)
		}
	})
}

func TestALargeLevelIsErasedInSlices(t *testing.T) {
	files := make([]pebble.SSTableInfo, 2*sliceFiles+1)
	for i := range files {
		files[i].Smallest.UserKey = []byte{byte(i)}
	}
	for count, want := range map[int]string{0: "[[99]]", sliceFiles: "[[99]]", len(files): "[[8] [16] [99]]"} {
		if got := fmt.Sprint(sliceEnds(files[:count], []byte{99})); got != want {
			t.Errorf("%d files end at %s, want %s", count, got, want)
		}
	}
}

func TestEraseLeavesNoID(t *testing.T) {
	const id = "Zoe@example.org" // It is the first key of its file, so the manifest has it too.
	set := func(ix *Pebble) error { return ix.Aux(1).Apply(&AuxChange{Set: []AuxPair{{Key: []byte(id)}}}) }
	remove := func(ix *Pebble) error { return ix.Aux(1).Apply(&AuxChange{Remove: [][]byte{[]byte(id)}}) }
	purge := func(ix *Pebble) error { return ix.Purge(1) }
	for name, c := range map[string]struct {
		steps    []func(*Pebble) error
		used     []PartitionNumber
		restarts bool
	}{
		"a deleted topic":        {[]func(*Pebble) error{set, (*Pebble).Flush, purge}, []PartitionNumber{2, 3}, false},
		"one before a restart":   {[]func(*Pebble) error{set, (*Pebble).Flush, purge}, []PartitionNumber{2, 3}, true},
		"a finished record":      {[]func(*Pebble) error{set, (*Pebble).Flush, remove}, []PartitionNumber{1, 2, 3}, false},
		"a tombstone on its own": {[]func(*Pebble) error{set, remove}, []PartitionNumber{1, 2, 3}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				fs := vfs.NewCrash(1)
				ix := openTestIndex(t, fs)
				defer func() { must(ix.Close()) }()
				var others AuxChange // With few of them, Pebble would drop the tombstone by itself.
				for i := range 100 {
					others.Set = append(others.Set, AuxPair{Key: fmt.Append(nil, "other-", i)})
				}
				must(ix.Aux(2).Apply(&others))
				for _, step := range c.steps {
					must(step(ix))
				}
				must(ix.Flush())
				if c.restarts {
					must(ix.Close())
					ix = openTestIndex(t, fs)
				}
				if len(filesWith(t, ix, id)) == 0 {
					t.Fatal("there is nothing to erase")
				}
				must(ix.Erase(t.Context(), c.used, c.used[0] == 1))
				if left := filesWith(t, ix, id); len(left) > 0 {
					t.Errorf("the ID is still in %v", left)
				}

				manifest, flushes := ix.database.manifest.Load(), dbOf(ix).Metrics().Flush.Count
				must(ix.Erase(t.Context(), c.used, false))
				if ix.database.manifest.Load() != manifest || dbOf(ix).Metrics().Flush.Count != flushes {
					t.Error("a run without a deletion has written files")
				}

				must(ix.Close())
				ix = openTestIndex(t, fs)
				count := 0
				must(ix.Aux(2).Scan(nil, func(_, _ []byte) bool { count++; return true }))
				if count != len(others.Set) {
					t.Errorf("%d of %d other keys are left", count, len(others.Set))
				}
			})
		})
	}
}
