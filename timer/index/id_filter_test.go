package index

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// The test adds and deletes IDs at random while the filter is missing, under construction or stale.
// It looks up every ID after each change.
func TestLookupIDInEveryFilterState(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	fs := vfs.NewCrash(1)
	open := func() *Pebble {
		ix, err := Open(fs, "/index", nil)
		if err != nil {
			t.Fatal(err)
		}
		ix.recent.bucketCount = 2 // It holds some of the IDs.
		return ix
	}
	ix, has, made := open(), map[string]entry.Key{}, 0
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	const ids = 200
	var from []byte // where the running build continues
	for i := range 400 {
		var c Change
		for range rng.IntN(20) {
			name := IDMapping{ID: fmt.Sprint(rng.IntN(ids)), Deleted: rng.IntN(2) == 0}
			delete(has, name.ID)
			if !name.Deleted {
				name.Due, name.Length = UnixMs(i), int32(rng.IntN(2))
				has[name.ID] = name.Key
			}
			c.IDs = append(c.IDs, name)
		}
		must(ix.Apply(1, &c))
		switch rng.IntN(20) {
		case 0:
			must(ix.Close())
			ix, from = open(), nil
		case 1:
			must(ix.Drop(1))
			clear(has)
			from = nil
		case 2, 3, 4, 5: // Simulate many changes.
			ix.filters.of(1).changes += idChangesMin + 1
			if ix.PlanIDFilter(1, ids) != nil {
				from, made = spaceKey(spaceIDs, 1), made+1
			}
		case 6, 7, 8, 9, 10, 11, 12, 13:
			if from != nil {
				var err error
				from, err = ix.filters.of(1).readIDs(ix, 1, from, 1+rng.IntN(ids/2))
				must(err)
			}
		}
		checkIDs(t, ix, ids, has, rng)
	}
	if made == 0 {
		t.Fatal("no filter rebuild was triggered")
	}
	must(ix.Close())
}

// checkIDs compares the IDs from 0 up to ids with the model.
func checkIDs(t *testing.T, ix *Pebble, ids int, has map[string]entry.Key, rng *rand.Rand) {
	t.Helper()
	for id := range ids {
		id := fmt.Sprint(id)
		k, ok, err := ix.LookupID(1, id)
		if err != nil {
			t.Fatal(err)
		}
		if want, there := has[id]; ok != there || k != want {
			t.Fatalf("id %s is found: %v %v, want %v %v", id, ok, k, there, want)
		}
		if rng.IntN(8) > 0 { // The other lookups would evict every recent ID.
			continue
		}
		if m, _, err := ix.FindID(1, id); err != nil || m.Deleted == ok || m.Key != k {
			t.Fatalf("id %s has %+v, want %v %v: %v", id, m, ok, k, err)
		}
	}
}

// Reusing the same IDs must not grow the filter.
func TestReusedIDsDoNotGrowTheFilter(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	ix.PlanIDFilter(1, 0)(nil)
	names := make([]IDMapping, 1000)
	for i := range names {
		names[i].ID = fmt.Sprint("job-", i)
	}
	for range 100 {
		if err := ix.Apply(1, &Change{IDs: names}); err != nil {
			t.Fatal(err)
		}
	}
	if n := ix.filters.of(1); n.Ready.Bytes() > 64<<10 || n.Added() > int64(len(names)) {
		t.Fatalf("the filter of %d ids has %d, in %d bytes", len(names), n.Added(), n.Ready.Bytes())
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// A complete filter rules out almost all absent IDs.
func TestFilterRulesOutNewIDs(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	const ids = 10_000
	for i := range ids {
		if err := ix.Apply(1, &Change{IDs: []IDMapping{{ID: fmt.Sprint(i)}}}); err != nil {
			t.Fatal(err)
		}
	}
	ix.PlanIDFilter(1, ids)(nil)
	if ix.PlanIDFilter(1, ids) != nil {
		t.Fatal("a complete filter is built again")
	}
	n, wrong := ix.filters.of(1), 0
	for i := range ids {
		if !n.mayHave(fmt.Sprint(i)) {
			t.Fatalf("false negative for ID %d", i)
		}
		if n.mayHave(fmt.Sprint(ids + i)) {
			wrong++
		}
	}
	if wrong > ids/50 {
		t.Fatalf("%d of %d new ids would be looked up", wrong, ids)
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// A batch asks every partition of its topic, so each false positive counts many times.
func TestSteadyChangesLeaveFewFalsePositives(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ix.Close()
	const open, perChange, rounds, probes = 10_000, 1000, 100, 2000
	wrong := 0
	for round := range rounds {
		var c Change
		for i := round * perChange; i < (round+1)*perChange; i++ {
			c.IDs = append(c.IDs, IDMapping{ID: fmt.Sprint(i)}, IDMapping{ID: fmt.Sprint(i - open), Deleted: true})
		}
		if err := ix.Apply(1, &c); err != nil {
			t.Fatal(err)
		}
		if build := ix.PlanIDFilter(1, open); build != nil {
			build(nil)
		}
		for i := range probes {
			if ix.filters.of(1).mayHave(fmt.Sprint("absent ", round, " ", i)) {
				wrong++
			}
		}
	}
	// About 25 are expected, and 400 from a filter that grows by layers.
	if wrong > 120 {
		t.Errorf("%d of %d absent IDs would be read, want at most 120", wrong, rounds*probes)
	}
}

func TestReusedIDsKeepTheFilterSmall(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ix.Close()
	const ids = 500
	for round := range 200 {
		var c Change
		for i := range ids {
			c.IDs = append(c.IDs, IDMapping{ID: fmt.Sprint(i), Deleted: round%2 == 1})
		}
		if err := ix.Apply(1, &c); err != nil {
			t.Fatal(err)
		}
		if build := ix.PlanIDFilter(1, ids); build != nil {
			build(nil)
		}
	}
	if bytes := ix.filters.of(1).Ready.Bytes(); bytes > 8<<10 {
		t.Errorf("the filter of %d IDs has %d bytes", ids, bytes)
	}
}
