package server

import (
	"maps"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

func TestOverviewOfASecureServer(t *testing.T) {
	s := secureServer(t, "")
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	report := s.overview.Gather(t.Context(), overview.Parts{}).Reports[0]
	if c := report.Certificates; len(c) != 1 || c[0].Subject == "" || c[0].ExpiresMs <= report.StartedMs {
		t.Errorf("the certificates are %+v", c)
	}
	stats, _ := s.watcher.Latest()
	for _, l := range stats.Limits {
		if l.Title == "" {
			t.Errorf("the limit %s has no title", l.Name)
		}
	}
	// A renamed condition would appear once for each broker.
	known := maps.Clone(s.watcher.Now().Levels)
	for _, r := range append(clusterReadings(&topology.Report{}, 0), addressesReading(nil, nil),
		securitySettingsReading(nil), racksReading(&topology.Report{}, 0)) {
		known[r.Name] = r.Level
	}
	if unknown := slices.DeleteFunc(slices.Clone(clusterConditions), func(name string) bool {
		_, ok := known[name]
		return ok
	}); len(unknown) > 0 {
		t.Errorf("these conditions do not exist: %v", unknown)
	}
}
