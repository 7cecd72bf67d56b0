package pending

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// overTheWire encodes and decodes a value as an RPC would.
func overTheWire[T any](t *testing.T, sent T) (got T) {
	t.Helper()
	text, err := json.Marshal(sent)
	if err == nil {
		err = json.Unmarshal(text, &got)
	}
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// modelRecords returns records in list order, and assigns each to one of three leaders. With byID,
// that order differs from the order of the due times.
func modelRecords(r *rand.Rand, byID bool) (all []Record, leaders []int) {
	for _, topic := range []string{"a", "a.b", "b"} {
		for index := range int32(4) {
			leader := r.IntN(3)
			for i := range r.IntN(7) {
				one := Record{
					Topic: topic, Partition: index, Due: timer.UnixMs(i / 2), ID: fmt.Sprintf("\xff%d", 9-i),
					Position: entry.Position{Epoch: 1, Offset: batch.Offset(i)},
				}
				if byID {
					one.Due, one.ID = timer.UnixMs(9-i), fmt.Sprintf("\xff%d", i)
				}
				all, leaders = append(all, one), append(leaders, leader)
			}
		}
	}
	return all, leaders
}

// modelPage returns one leader's page. Only records with even offsets match, and the read budget is
// random.
func modelPage(t *testing.T, r *rand.Rand, f *Filter, own []Record) wirePage {
	after, err := f.check()
	if err != nil {
		t.Fatal(err)
	}
	var page []Record
	reads := 1 + r.IntN(12)
	for _, one := range own {
		place := f.cursorAt(&one)
		if compareCursors(place, after) < 0 {
			continue
		}
		if len(page) == f.Limit || reads == 0 {
			return pageToWire(page, place.text())
		}
		reads--
		if one.Position.Offset%2 == 0 {
			page = append(page, one)
		}
	}
	return pageToWire(page, "")
}

// TestMergedPagesAreTheList checks that following the cursors yields every record once and in
// order, even if leaders return short pages or change between pages.
func TestMergedPagesAreTheList(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		f := Filter{Limit: 1 + r.IntN(8), IDPrefix: []string{"", "\xff"}[seed%2]}
		all, leaders := modelRecords(r, f.IDPrefix != "")
		var got []Record
		for n := 0; n == 0 || f.Cursor != ""; n++ {
			shares, brokers := make([][]Record, 3), 1+r.IntN(3)
			for i, one := range all {
				shares[leaders[i]%brokers] = append(shares[leaders[i]%brokers], one)
			}
			var pages []wirePage
			for _, own := range shares {
				pages = append(pages, overTheWire(t, modelPage(t, r, &f, own)))
			}
			page, next, err := mergePages(&f, pages)
			if err != nil || len(page) > f.Limit || n > len(all) {
				t.Fatalf("seed %d: page %d has %d records at a limit of %d: %v", seed, n, len(page), f.Limit, err)
			}
			got, f.Cursor = append(got, page...), next
		}
		want := slices.DeleteFunc(all, func(one Record) bool { return one.Position.Offset%2 != 0 })
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: listed\n%v, want\n%v", seed, got, want)
		}
	}
}

// TestMergedPageBoundsItsKeys checks the limit on key bytes when each leader's page has already
// reached it.
func TestMergedPageBoundsItsKeys(t *testing.T) {
	key, pages := make([]byte, pageKeyBytesMax), []wirePage(nil)
	for index := range int32(3) {
		pages = append(pages, pageToWire([]Record{{Topic: "t", Partition: index, Key: key}}, ""))
	}
	if page, next, err := mergePages(&Filter{Limit: 10}, pages); len(page) != 1 || next == "" || err != nil {
		t.Errorf("%d records, cursor %q, %v; want one and a cursor", len(page), next, err)
	}
}

// TestWireFormsPreserveArbitraryBytes also checks that empty and null keys and values stay
// distinct.
func TestWireFormsPreserveArbitraryBytes(t *testing.T) {
	for _, bytes := range [][]byte{nil, {}, {0xff, 0, 0xc3}} {
		text := string(bytes)
		f := Filter{Key: bytes, ID: text, IDPrefix: text, Limit: 3}
		if got := overTheWire(t, filterToWire(f)); !reflect.DeepEqual(got.filter(), f) {
			t.Errorf("%#v arrives as %#v", f, got.filter())
		}
		r := Record{ID: text, Key: bytes, Value: bytes, Tz: text, Headers: []batch.Header{{Key: text, Value: bytes}}}
		if got := overTheWire(t, recordToWire(r)); !reflect.DeepEqual(got.record(), r) {
			t.Errorf("%#v arrives as %#v", r, got.record())
		}
	}
}
