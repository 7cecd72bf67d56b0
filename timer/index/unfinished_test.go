package index

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// The power fails before each sync of an index that starts, flushes and starts again.
func TestAPowerCutLeavesOnlyUnfinishedFiles(t *testing.T) {
	disk, rng := vfs.NewCrash(1), rand.New(rand.NewPCG(1, 2))
	faulty := vfs.NewFaulty(disk)
	var cuts []*vfs.Crash
	var mu sync.Mutex
	faulty.Add(vfs.Fault{Op: vfs.OpSync, Before: func(string) {
		mu.Lock()
		defer mu.Unlock()
		for _, keep := range []float64{0, 0.3, 0.5, 0.8, 1} {
			cuts = append(cuts, disk.CrashClone(keep, rng))
		}
	}})
	for round := range byte(2) {
		ix, value := openTestIndex(t, faulty), make([]byte, 40_000)
		_, _ = rand.NewChaCha8([32]byte{round}).Read(value)
		err := ix.Aux(1).Apply(&AuxChange{Set: []AuxPair{{[]byte{round}, value}}})
		if err := errors.Join(err, dbOf(ix).Flush(), ix.Close()); err != nil {
			t.Fatal(err)
		}
	}
	unfinished := 0
	for _, cut := range cuts {
		_ = Inspect(cut, "/index", func(file string, err error) { // An early cut has no directory.
			unfinished++
			if !errors.Is(err, ErrUnfinished) {
				t.Errorf("%s: %v", file, err)
			}
		})
	}
	if unfinished == 0 {
		t.Errorf("none of %d power cuts has torn a file", len(cuts))
	}

	// The same damage is corruption in a file that was complete.
	names, _ := disk.List("/index")
	table := "/index/" + names[slices.IndexFunc(names, func(n string) bool { return strings.HasSuffix(n, ".sst") })]
	whole, _ := disk.ReadFile(table)
	for _, damaged := range [][]byte{whole[:len(whole)/2], make([]byte, len(whole))} {
		var found error
		err := errors.Join(disk.WriteFileAtomic(table, damaged),
			Inspect(disk, "/index", func(_ string, err error) { found = err }))
		if err != nil || found == nil || errors.Is(found, ErrUnfinished) {
			t.Errorf("a table in use with %d bad bytes: %v, %v", len(damaged), found, err)
		}
	}
}
