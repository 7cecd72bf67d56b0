package index

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// auxText returns the pairs of an auxiliary keyspace, starting at from.
func auxText(t *testing.T, a Aux, from string) (all []string) {
	t.Helper()
	err := a.Scan([]byte(from), func(k, v []byte) bool {
		all = append(all, fmt.Sprintf("%s=%s", k, v))
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestAuxKeepsPartitionsApart(t *testing.T) {
	ix := openTestIndex(t, vfs.NewCrash(1))
	first, last := ix.Aux(6), ix.Aux(math.MaxUint64)
	for _, a := range []Aux{first, ix.Aux(7), last} {
		err := a.Apply(&AuxChange{
			Set: []AuxPair{
				{[]byte("b"), []byte("2")}, {[]byte("a"), []byte("1")}, {[]byte("c"), nil},
			},
			Remove: [][]byte{[]byte("c")},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := ix.Apply(7, &Change{Add: []entry.Entry{entryAt(1, 1, 1)}}); err != nil {
		t.Fatal(err)
	}
	if err := ix.Aux(7).Drop(); err != nil {
		t.Fatal(err)
	}
	if got := auxText(t, ix.Aux(7), ""); len(got) != 0 {
		t.Errorf("a dropped auxiliary keyspace has %q", got)
	}
	if got := scanAll(t, ix, 7, entry.MinKey, 9); len(got) != 1 {
		t.Errorf("the partition has %d entries after its auxiliary keyspace was dropped, want 1", len(got))
	}
	if err := ix.Drop(6); err != nil {
		t.Fatal(err)
	}
	for _, a := range []Aux{first, last} {
		if got, want := auxText(t, a, ""), []string{"a=1", "b=2"}; !slices.Equal(got, want) {
			t.Errorf("partition %d has %q, not %q", a.p, got, want)
		}
		if got, want := auxText(t, a, "aa"), []string{"b=2"}; !slices.Equal(got, want) {
			t.Errorf("partition %d has %q from aa on, not %q", a.p, got, want)
		}
		value := ""
		ok, err := a.Get([]byte("b"), func(v []byte) error { value = string(v); return nil })
		if err != nil || !ok || value != "2" {
			t.Errorf("b is %q, %v, %v", value, ok, err)
		}
		if ok, err := a.Get([]byte("c"), func([]byte) error { return nil }); ok || err != nil {
			t.Errorf("c is there, or failed: %v", err)
		}
	}
}
