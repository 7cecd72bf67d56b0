package recur

import (
	"strings"
	"testing"
)

// Version 0.9.1 of the parser does not check that a range starts below the maximum, or ends above
// the minimum. Stored rules may have such ranges, so this test fails with a version that rejects
// them or reads them differently. See go.mod.
func TestRangesBeyondAFieldKeepTheirMeaning(t *testing.T) {
	const from = "2026-01-01T00:00:00Z" // A Thursday.
	for _, c := range []struct{ text, want string }{
		{"0 24-1 * * *", "2026-01-01T01:00:00Z 2026-01-02T00:00:00Z 2026-01-02T01:00:00Z"},
		{"60/20 * * * *", "2026-01-01T00:20:00Z 2026-01-01T00:40:00Z 2026-01-01T01:00:00Z"},
		{"60-1 0 0 * * *", "2026-01-01T00:00:01Z 2026-01-02T00:00:00Z"},
		{"0 0 30-0 * *", "2026-01-30T00:00:00Z 2026-01-31T00:00:00Z 2026-03-30T00:00:00Z"},
		{"0 0 1 13-2 *", "2026-02-01T00:00:00Z 2027-01-01T00:00:00Z"},
		{"0 0 * * 8-1", "2026-01-04T00:00:00Z 2026-01-05T00:00:00Z 2026-01-11T00:00:00Z"},
		// These ranges select no month.
		{"0 0 * 20-2 MON", "none"},
		{"0 * * 14-0 FRI#3", "none"},
	} {
		want := strings.Fields(c.want)
		got := occurrences(t, parse(t, c.text, ""), ms(t, from), len(want))
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q: %v, want %v", c.text, got, want)
		}
	}
}
