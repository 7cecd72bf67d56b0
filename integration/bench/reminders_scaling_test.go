package main

import (
	"slices"
	"testing"
)

func TestScalingTableComparesTheGrowths(t *testing.T) {
	var rs report
	add := func(name string, plain, withID float64) {
		rs.add(row{name: suiteReminders + name}, chronosName, []metric{
			{paces[0].costMetric(withoutIDs), plain, unitMicros}, {paces[0].costMetric(withScheduleIDs), withID, unitMicros},
		})
	}
	add(scalingFew, 1e-6, 2e-6)
	if got := rs.scalingTable().rows[1:]; len(got) != 0 {
		t.Errorf("one cluster gives %q, want no line", got)
	}
	add(scalingMany, 2e-6, 6e-6)
	want := []string{paces[0].name, chronosName, "1.00 us", "2.00 us", "x2.00", "2.00 us", "6.00 us", "x3.00", "1.50"}
	if got := rs.scalingTable().rows[1:]; len(got) != 1 || !slices.Equal(got[0], want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
