package server

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

func TestRacksReading(t *testing.T) {
	const day, now = 24 * 3600 * 1000, clock.UnixMs(100 * 24 * 3600 * 1000)
	a := []string{"a"}
	twoRacks := []topology.Exposure{{Racks: a}, {Group: 1, Partitions: 5, Racks: a}}
	for name, c := range map[string]struct {
		report topology.Report
		want   string
	}{
		"spread":         {},
		"two racks":      {report: topology.Report{Exposures: twoRacks}},
		"an old removal": {report: topology.Report{Exposures: twoRacks, RackRemoval: &topology.RackRemoval{EndedAt: now - 4*day}}},
		"a recent removal": {
			topology.Report{Exposures: twoRacks, RackRemoval: &topology.RackRemoval{EndedAt: now - day}},
			`without rack "a", the metadata and 1 replica group with 5 partitions would have no quorum; add a broker in a third`,
		},
		"unbalanced": {
			topology.Report{Exposures: []topology.Exposure{{Group: 1, Racks: a, IsAvoidable: true}}}, "run chronos cluster balance",
		},
		"assigned": {
			topology.Report{Exposures: []topology.Exposure{{Group: 1, Racks: a, IsAvoidable: true, IsAssigned: true}}},
			"chronos topic move",
		},
	} {
		r := racksReading(&c.report, now)
		if (r.Level == condition.Near) != (c.want != "") || !strings.Contains(r.Summary+"; "+r.Remedy, c.want) {
			t.Errorf("%s: %+v, want %q", name, r, c.want)
		}
	}
}
