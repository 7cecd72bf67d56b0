package index

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// TestNamesAreFoundWhateverTheFilterSays gives and takes ids at random, with filters that are
// missing, being made and worn out, and looks each id up after each change.
func TestNamesAreFoundWhateverTheFilterSays(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	fs := vfs.NewCrash(1)
	open := func() *Pebble {
		ix, err := Open(fs, "/index", nil)
		if err != nil {
			t.Fatal(err)
		}
		ix.names.readsMin = 10
		return ix
	}
	ix, has, made := open(), map[string]entry.Key{}, 0
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	const ids = 200
	for i := range 400 {
		var c Change
		for range rng.IntN(20) {
			name := Name{ID: fmt.Sprint(rng.IntN(ids)), Gone: rng.IntN(2) == 0}
			if delete(has, name.ID); !name.Gone {
				name.Key.Due = UnixMs(i)
				has[name.ID] = name.Key
			}
			c.Names = append(c.Names, name)
		}
		must(ix.Apply(1, &c))
		switch rng.IntN(20) {
		case 0:
			must(ix.Close())
			ix = open()
		case 1:
			must(ix.Drop(1))
			clear(has)
		case 2, 3, 4, 5: // as after many changes
			if n := ix.names.of(1, false); n != nil {
				n.gone, made = max(n.gone, n.added, nameGoneMin)+1, made+1
			}
		case 6, 7, 8, 9:
			if n := ix.names.of(1, false); n != nil && n.wantsNext() {
				must(n.grow(ix, 1, 1+rng.IntN(ids/2)))
			}
		}
		for id := range ids {
			id := fmt.Sprint(id)
			k, ok, err := ix.Named(1, id)
			must(err)
			if want, there := has[id]; ok != there || k != want {
				t.Fatalf("change %d: id %s is found: %v %v, want %v %v", i, id, ok, k, there, want)
			}
		}
	}
	if made == 0 {
		t.Fatal("no filter was ever worn out")
	}
	must(ix.Close())
}

// TestUsedNamesTakeNoRoom replaces the records of a few ids again and again.
func TestUsedNamesTakeNoRoom(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	names := make([]Name, 1000)
	for i := range names {
		names[i].ID = fmt.Sprint("job-", i)
	}
	for range 100 {
		if err := ix.Apply(1, &Change{Names: names}); err != nil {
			t.Fatal(err)
		}
	}
	if n := ix.names.of(1, false); n.ready.Bytes() > 64<<10 || n.added > int64(len(names)) {
		t.Fatalf("the filter of %d ids has %d, in %d bytes", len(names), n.added, n.ready.Bytes())
	}
	if err := ix.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestNewNamesAreNotLookedUp wants the filter to speak for ids that nobody has, once all have been
// read.
func TestNewNamesAreNotLookedUp(t *testing.T) {
	ix, err := Open(vfs.NewCrash(1), "/index", nil)
	if err != nil {
		t.Fatal(err)
	}
	const ids = 10_000
	for i := range ids {
		if err := ix.Apply(1, &Change{Names: []Name{{ID: fmt.Sprint(i)}}}); err != nil {
			t.Fatal(err)
		}
	}
	n, wrong := ix.names.of(1, false), 0
	for i := range ids {
		if !n.mayHave(fmt.Sprint(i)) {
			t.Fatalf("id %d is denied", i)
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
