package shared

import (
	"slices"
	"testing"
	"time"
)

func TestPlan(t *testing.T) {
	const room = 1000
	busy, idle, low := Situation{Room: room}, Situation{IsIdle: true, Room: room}, Situation{IsLow: true, Room: room}
	spent := Situation{IsLow: true, IsSpent: true, Now: time.Minute, Room: room}
	for name, c := range map[string]struct {
		files []Usage // Each has 100 bytes, and the IDs count from 1.
		s     Situation
		want  []FileID
	}{
		"no dead bytes":        {[]Usage{{Live: 100}}, busy, nil},
		"little waste in all":  {[]Usage{{Live: 60}, {Live: 100}, {Live: 100}}, busy, nil},
		"much waste":           {[]Usage{{Live: 40}, {Live: 90}, {Live: 80}}, busy, []FileID{1, 3}},
		"low disk":             {[]Usage{{Live: 100}, {Live: 99}}, low, []FileID{2}},
		"full disk":            {[]Usage{{Live: 70}, {Live: 10}, {Live: 40}}, Situation{IsLow: true}, []FileID{2}},
		"room for two":         {[]Usage{{Live: 70}, {Live: 40}, {Live: 10}}, Situation{IsLow: true, Room: 50}, []FileID{2, 3}},
		"dead for a day":       {[]Usage{{Live: 99}, {Live: 99, DeadSince: 1}}, Situation{Now: 24 * time.Hour}, []FileID{1}},
		"idle":                 {[]Usage{{Live: 100}, {Live: 100}}, idle, []FileID{1, 2}},
		"idle and low":         {[]Usage{{Live: 100}}, Situation{IsIdle: true, IsLow: true}, nil},
		"after a failure":      {[]Usage{{Live: 10, RetryAt: 1}, {Live: 50}}, low, []FileID{2}},
		"held":                 {[]Usage{{Live: 10, IsHeld: true}, {Live: 50}}, idle, []FileID{2}},
		"spent":                {[]Usage{{Live: 10}, {Live: 50}}, spent, []FileID{1, 2}},
		"spent after failures": {[]Usage{{Live: 10}, {Live: 50, RetryAt: 1}}, spent, []FileID{2}},
	} {
		for i := range c.files {
			c.files[i].ID, c.files[i].Size = FileID(i+1), 100
		}
		var got []FileID
		for _, u := range Plan(c.files, c.s) {
			got = append(got, u.ID)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
