package server

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/timer"
)

func TestDeliveriesReading(t *testing.T) {
	var tracker backlogTracker
	for _, c := range []struct {
		at, overdue int // in seconds
		why         timer.Bottleneck
		retries     int64
		level       condition.Level
		text        string
	}{
		{at: 100, overdue: 7200}, // A pause has just ended.
		{at: 105, overdue: 3600},
		{at: 110},
		{at: 115, overdue: 4}, // Each of these samples meets a short burst.
		{at: 200, overdue: 4},
		{at: 205, overdue: 9},
		{215, 19, timer.BottleneckRate, 0, condition.Near, "behind, by 19s in t-0: more records are due"},
		{220, 90, timer.BottleneckIndex, 0, condition.Near, "faster than the index"},
		{265, 30, timer.BottleneckUnsorted, 0, condition.Near, "not sorted"},
		{270, 60, timer.BottleneckDiskSpace, 0, condition.Failing, "too full"},
		{275, 60, timer.BottleneckRate, 3, condition.Failing, "are retried"},
		{290, 60, timer.BottleneckCommits, 3, condition.Failing, "commits are slow"},
		{295, 60, timer.BottleneckRecovery, 3, condition.Failing, "catching up"},
		{at: 300},
	} {
		b := timer.Backlog{Overdue: time.Duration(c.overdue) * time.Second, Bottleneck: c.why, Retries: c.retries}
		r := tracker.reading("t-0", b, time.Duration(c.at)*time.Second)
		if r.Level != c.level || !strings.Contains(r.Summary, c.text) || r.Remedy == "" {
			t.Errorf("at second %d: %+v, want %v and %q", c.at, r, c.level, c.text)
		}
	}
}
