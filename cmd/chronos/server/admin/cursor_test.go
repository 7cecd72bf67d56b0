package admin

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
)

func TestCursorFitsAURLOrAsksForAPartition(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	for _, test := range []struct {
		partitions int
		spread     int64
		fits       bool
	}{{1, 1 << 60, true}, {1000, 1 << 30, true}, {5000, 50, true}, {20_000, 1, true}, {5000, 1 << 30, false}} {
		p := position{topic: rng.Uint32(), partition: -1, time: earliest, offsets: []batch.Offset{unresolved}}
		for range test.partitions {
			p.offsets = append(p.offsets, batch.Offset(1<<40+rng.Int64N(test.spread)))
		}
		cursor, err := p.cursor()
		if !test.fits {
			if !isKind(err, Invalid) || !strings.Contains(err.Error(), "choose a partition") {
				t.Errorf("%v: got %d bytes and %v", test, len(cursor), err)
			}
			continue
		}
		if parsed, parseErr := parsePosition(cursor); err != nil || parseErr != nil || !reflect.DeepEqual(parsed, p) {
			t.Errorf("%v: the cursor does not restore the position: %v, %v", test, err, parseErr)
		}
		for range 100 { // A damaged cursor may be valid, but never has an offset that a log would refuse.
			damaged := []byte(cursor[:1+rng.IntN(len(cursor))])
			damaged[rng.IntN(len(damaged))] = byte('A' + rng.IntN(26))
			if parsed, err := parsePosition(string(damaged)); err == nil && slices.Min(parsed.offsets) < unresolved {
				t.Fatalf("%s has the offsets %v", damaged, parsed.offsets)
			}
		}
	}
}

func TestPagesCoverAListWithLongKeys(t *testing.T) {
	all := []string{"", "a", "\xff"}
	for i := range 10 {
		all = append(all, strings.Repeat("a", 30_000)+fmt.Sprint(i), strings.Repeat("a", cursorKeyBytesMax-5+i))
	}
	l := listOf(all, func(key string) string { return key })
	for limit := 1; limit < 5; limit++ {
		var got []string
		for q := (Query{Limit: limit}); len(got) == 0 || q.Cursor != ""; {
			page, next, err := l.page(q)
			got, q.Cursor = append(got, page...), next
			if err != nil || len(next) > 500 || len(got) > len(all) {
				t.Fatalf("after %d items: a cursor of %d bytes, %v", len(got), len(next), err)
			}
		}
		if !slices.Equal(got, slices.Sorted(slices.Values(all))) {
			t.Errorf("pages of %d have %d of %d items, or another order", limit, len(got), len(all))
		}
	}
}

func TestDeletedItemsDoNotShiftAPage(t *testing.T) {
	same := func(key string) string { return key }
	_, next, _ := listOf([]string{"a", "b", "c", "d"}, same).page(Query{Limit: 2})
	if page, _, _ := listOf([]string{"b", "d"}, same).page(Query{Limit: 2, Cursor: next}); fmt.Sprint(page) != "[d]" {
		t.Errorf("got %v", page)
	}
}
