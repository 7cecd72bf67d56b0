package server

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/replication"
)

func TestOfflineReading(t *testing.T) {
	for _, c := range []struct {
		partitions replication.OfflinePartitions
		level      condition.Level
		text       string
	}{
		{replication.OfflinePartitions{}, condition.Fine, ""},
		{
			replication.OfflinePartitions{Count: 1, Names: []string{"a-0"}},
			condition.Failing,
			"a partition is offline: a-0; the topic of an offline partition takes no schedule IDs or message IDs",
		},
		{
			replication.OfflinePartitions{Count: 7, Names: []string{"a-0", "b-1"}, Shortage: 6},
			condition.Failing,
			"7 partitions are offline: a-0, b-1 and 5 more" +
				"; the topic of an offline partition takes no schedule IDs or message IDs",
		},
		// The level is not Stuck: the shortage survives a restart, so a liveness probe would restart the
		// server forever.
		{replication.OfflinePartitions{Count: 1, Names: []string{"a-0"}, Shortage: 1}, condition.Failing, "a-0"},
	} {
		if r := offlineReading(c.partitions); r.Level != c.level || !strings.Contains(r.Summary, c.text) {
			t.Errorf("%+v: %+v", c.partitions, r)
		}
	}
}

func TestClockReading(t *testing.T) {
	for _, c := range []struct {
		state replication.ClockState
		level condition.Level
		text  string
	}{
		{replication.ClockState{Offset: time.Second}, condition.Fine, ""},
		{replication.ClockState{Jump: 2 * time.Hour}, condition.Failing, "jumped ahead, by 2h"},
		{replication.ClockState{Jump: -time.Hour, AtStart: true}, condition.Failing, "recorded time, by 1h"},
	} {
		if r := clockReading(c.state); r.Level != c.level || !strings.HasSuffix(r.Summary, c.text) {
			t.Errorf("%+v: %+v", c.state, r)
		}
	}
}

// TestRecentRejectionsAreReported covers the only sign of an exhausted disk quota, which the free
// space does not show.
func TestRecentRejectionsAreReported(t *testing.T) {
	var r growthTracker
	for _, step := range []struct {
		at        time.Duration
		count     int64
		explained bool
		want      bool
	}{
		{1 * time.Second, 0, false, false},
		{6 * time.Second, 2, false, true},
		{15 * time.Second, 2, false, true},
		{16 * time.Second, 2, false, false},
		{20 * time.Second, 9, true, false}, // the free space already shows that the disk is full
		{25 * time.Second, 9, false, false},
	} {
		if got := r.update(step.count, step.at, step.explained); got != step.want {
			t.Errorf("at %v with %d: %v", step.at, step.count, got)
		}
	}
}

func TestHealthReportsRecoveryProgress(t *testing.T) {
	s := &Server{health: health.NewProbes()}
	s.recovering(replication.OpenProgress{
		Stage: replication.OpenPartitions, Done: 11, All: 200,
		BytesRead: 1 << 30, BytesTotal: 4 << 30, Left: 3 * time.Second,
	})
	w := httptest.NewRecorder()
	s.health.ServeHTTP(w, httptest.NewRequest("GET", "/health", nil))
	const want = "recovering: partition 12 of 200, 1024 of 4096 MiB read, about 3s left\n"
	if w.Code != 503 || w.Body.String() != want {
		t.Errorf("%d %q, want 503 %q", w.Code, w.Body, want)
	}
}
