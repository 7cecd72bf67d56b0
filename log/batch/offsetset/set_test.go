package offsetset

import (
	"fmt"
	"testing"
)

func TestCoarsenClosesTheSmallestGaps(t *testing.T) {
	set := Union(Range(0, 1), Range(3, 4), Range(20, 21), Range(22, 25), Range(30, 31))
	for ranges, want := range []string{
		"[{0 31}]", "[{0 31}]", "[{0 4} {20 31}]", "[{0 4} {20 25} {30 31}]", "[{0 1} {3 4} {20 25} {30 31}]",
		fmt.Sprint(set.spans), fmt.Sprint(set.spans),
	} {
		if got := set.Coarsen(ranges); fmt.Sprint(got.spans) != want || !got.Covers(set) {
			t.Errorf("%d ranges are %v, want %s", ranges, got.spans, want)
		}
	}
}
