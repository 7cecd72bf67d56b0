package server

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/input"
)

func TestAWaitForARelayNamesItsCauseAndItsEnd(t *testing.T) {
	const command = "chronos topic alter t --default chronos.schedule.input.routes"
	for _, c := range []struct {
		status  input.Status
		reading int
		level   condition.Level
		texts   []string
	}{
		{input.Status{Wait: 10 * time.Second}, 0, condition.Fine, nil},
		{input.Status{Route: "r", Wait: 20 * time.Second}, 0, condition.Near, []string{"route r has not copied", command}},
		{input.Status{Route: "r", Wait: time.Hour, IsSilent: true}, 0, condition.Failing, []string{"r sends no reports", command}},
		{input.Status{Skew: -3 * time.Second}, 1, condition.Near, []string{"3s behind"}},
	} {
		r := inputReadings(map[string]input.Status{"t": c.status, "quiet": {}})[c.reading]
		for _, text := range c.texts {
			if !strings.Contains(r.Summary+r.Remedy, text) {
				t.Errorf("%+v lacks %q", r, text)
			}
		}
		if r.Level != c.level {
			t.Errorf("%+v has the level %v", c.status, r.Level)
		}
	}
}
