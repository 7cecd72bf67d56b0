package load

import (
	"slices"
	"testing"

	"github.com/klauspost/compress/snappy"
)

func TestScatter(t *testing.T) {
	const records, soon, rate, first = 2000, 240, 100, 1_800_000_000_000
	s := NewScatter(records, soon, rate, ScatterBytes)
	s.First = first
	var after []int64
	var values []byte
	for i := range records {
		if s.IsSoon(i) {
			after, values = append(after, s.Due(i)-first), append(values, s.Value(i)...)
		} else if s.Due(i) < first+laterMin.Milliseconds() {
			t.Fatalf("record %d is due after %d ms, want a day or more", i, s.Due(i)-first)
		}
	}
	low, high := slices.Min(after), slices.Max(after)
	if len(after) != soon || slices.IsSorted(after) || low < 0 || high >= 2400 || high-low < 2200 {
		t.Errorf("got the due times %v, want %d that cover 2400 ms in random order", after, soon)
	}
	if n := len(snappy.Encode(nil, values)); n < len(values)*98/100 {
		t.Errorf("%d bytes of values compress to %d", len(values), n)
	}
}
