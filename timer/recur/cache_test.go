package recur

import (
	"fmt"
	"hash/maphash"
	"testing"
)

func TestCacheTellsExpressionsAndZonesApart(t *testing.T) {
	const text, zone = "0 9 * * *", "Asia/Tokyo"
	slot := &recent[maphash.Comparable(recentSeed, [2]string{text, zone})%uint64(len(recent))]
	for _, other := range [][2]string{{"0 8 * * *", zone}, {text, "UTC"}} {
		c, err := parseUncached(other[0], other[1])
		if err != nil {
			t.Fatal(err)
		}
		slot.Store(&parsedCron{other[0], other[1], c}) // The two hashes collide.
		c, err = Parse(text, zone)
		if next, _ := c.Next(1); err != nil || next != 86_400_000 {
			t.Errorf("after %q, the next run is at %d: %v", other, next, err)
		}
	}
	if n := testing.AllocsPerRun(10, func() { _, _ = Parse(text, zone) }); n > 0 {
		t.Errorf("a known expression takes %v allocations", n)
	}
	_, first := Parse("61 9 * * *", zone)
	if _, again := Parse("61 9 * * *", zone); first == nil || fmt.Sprint(again) != first.Error() {
		t.Errorf("an invalid expression gives %v, and then %v", first, again)
	}
}
