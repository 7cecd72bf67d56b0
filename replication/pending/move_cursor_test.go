package pending

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func recordAt(partition int32, offset int, every time.Duration) Record {
	return Record{Partition: partition, Position: entry.Position{Offset: timer.Offset(offset)}, Every: every}
}

func TestMoveCursorRemembersRecurringRecords(t *testing.T) {
	random, seen := rand.New(rand.NewPCG(1, 2)), map[[2]int]bool{}
	c := MoveCursor{List: "list"}
	for range 200 {
		at, every := [2]int{2 * random.IntN(3), random.IntN(60)}, time.Duration(random.IntN(2))
		seen[at] = seen[at] || every > 0
		var err error
		c, err = ParseMoveCursor(c.With([]Record{recordAt(int32(at[0]), at[1], every)}).String())
		if err != nil || c.List != "list" {
			t.Fatalf("%+v, %v", c, err)
		}
		for i := range 6 * 61 {
			if r := recordAt(int32(i/61), i%61, 1); c.HasSeen(&r) != seen[[2]int{i / 61, i % 61}] {
				t.Fatalf("%+v is wrong about offset %d of partition %d", c, i%61, i/61)
			}
		}
	}
	for _, text := range []string{"a~!", "a~AA", "a~gA", "a~_____w8AAQ"} {
		if _, err := ParseMoveCursor(text); !errors.Is(err, ErrBadCursor) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestMoveCursorIsBounded(t *testing.T) {
	var adjacent, scattered []Record
	for i := range 20_000 {
		adjacent, scattered = append(adjacent, recordAt(0, i, 1)), append(scattered, recordAt(0, 2*i, 1))
	}
	if c, err := (MoveCursor{}).After(adjacent, "next"); err != nil || len(c.String()) > 20 {
		t.Errorf("adjacent records: %v, %v", c, err)
	}
	if _, err := (MoveCursor{}).After(scattered, "next"); !errors.Is(err, ErrBadFilter) {
		t.Errorf("scattered records: %v", err)
	}
	if c, err := (MoveCursor{}).After(append(scattered, recordAt(1, 0, 0)), "next"); err != nil || c.String() != "next" {
		t.Errorf("a finished partition: %.40v, %v", c, err)
	}
}
