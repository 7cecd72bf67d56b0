package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication"
)

func TestRemoteReadings(t *testing.T) {
	type reports = map[string]*replication.RemoteReport
	for want, all := range map[string]reports{
		"": {"t-0": {UploadProblem: "down", OverdueMs: 9000}, "t-1": {OverdueMs: 20_000}},
		"remote_uploads near: partition t-0 cannot upload (down)": {"t-0": {UploadProblem: "down", OverdueMs: 10_000}},
		"remote_uploads failing: partition t-1 cannot upload (full); other affected partitions: 1": {
			"t-0": {UploadProblem: "down", OverdueMs: 10_000}, "t-1": {UploadProblem: "full", OverdueMs: 3_600_000},
		},
		"remote_damage failing: partition t-0 is damaged (gone)":                {"t-0": {Damage: "gone"}},
		"remote_cleanup near: partition t-0 cannot delete old objects (denied)": {"t-0": {CleanupProblem: "denied"}},
	} {
		var got strings.Builder
		for _, r := range remoteReadings(all, false) {
			if r.Level != condition.Fine {
				fmt.Fprintf(&got, "%s %s: %s", r.Name, r.Level, r.Summary)
			}
		}
		if got.String() != want {
			t.Errorf("got %q, want %q", &got, want)
		}
	}
}
