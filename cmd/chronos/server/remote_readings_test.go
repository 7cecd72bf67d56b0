package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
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
		for _, r := range remoteReadings(all, storeProblems{}) {
			if r.Level != condition.Fine {
				fmt.Fprintf(&got, "%s %s: %s", r.Name, r.Level, r.Summary)
			}
		}
		if got.String() != want {
			t.Errorf("got %q, want %q", &got, want)
		}
	}
}

func TestRemoteReadingsOfTheStore(t *testing.T) {
	if r := remoteReadings(nil, storeProblems{purge: "denied"})[2]; r.Level != condition.Near ||
		!strings.HasSuffix(r.Summary, "(denied)") {
		t.Errorf("a failed purge gives %+v", r)
	}
	for text, want := range map[string]bool{
		"records/live": true, "records": true, "./records": false, "/mnt/records": false, "s3://records": false, "": false,
	} {
		c := config.Remote{Location: text}
		if problem := c.LocationProblem(); problem != "" {
			t.Errorf("without S3 settings: %s", problem)
		}
		c.S3.Region = "us-east-1"
		if r := remoteReadings(nil, storeProblems{location: c.LocationProblem()})[0]; (r.Level == condition.Near) != want {
			t.Errorf("%q gives %+v", text, r)
		}
	}
}
