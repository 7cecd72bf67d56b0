package memory

import (
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// TestReserve checks which reservations succeed at each usage level, with a limit of 1000.
func TestReserve(t *testing.T) {
	retained, live := Usage{Retained: 10}, Usage{Live: 10}
	for _, tt := range []struct {
		used                  Usage
		isNew, isKept, isLive bool
	}{
		{Usage{Retained: 890}, true, true, true},
		{Usage{Retained: 891}, false, true, true},
		{Usage{Retained: 90, Live: 900}, false, true, true},
		{Usage{Retained: 91, Live: 900}, false, false, false},
		{Usage{Retained: 5000, Live: 90}, false, false, true},
		{Usage{Retained: 5000, Live: 91}, false, false, false},
	} {
		a := NewAccount(1000, nil)
		a.Charge(tt.used)
		for _, claim := range []struct {
			what  string
			claim func(Usage) bool
			more  Usage
			want  bool
		}{
			{"a new group", a.ReserveNew, retained, tt.isNew},
			{"an offset", a.Reserve, retained, tt.isKept},
			{"a member", a.Reserve, live, tt.isLive},
		} {
			got := claim.claim(claim.more)
			if got != claim.want {
				t.Errorf("with %+v used %s gets memory: %v", tt.used, claim.what, got)
			}
			if got {
				a.Charge(Usage{}.Minus(claim.more))
			}
			if used := a.Metrics().Used; used != tt.used {
				t.Errorf("after %s %+v is used, before it was %+v", claim.what, used, tt.used)
			}
		}
	}
}

// Warnings are rate-limited, and each counts the rejections since the previous one.
func TestWarningsAreRateLimited(t *testing.T) {
	core, lines := observer.New(zap.WarnLevel)
	a := NewAccount(1000, zap.New(core))
	now := time.Unix(1, 0)
	for range 90 {
		a.RecordRejection(now, "g")
		now = now.Add(time.Second)
	}
	reported := int64(0)
	for _, line := range lines.All() {
		reported += line.ContextMap()["refused"].(int64)
	}
	if lines.Len() != 2 || reported != 61 {
		t.Errorf("%d warnings reported %d rejections in 90 seconds", lines.Len(), reported)
	}
	a.Loaded()
	a.Charge(Usage{Retained: 1001})
	a.Loaded()
	if lines.Len() != 3 {
		t.Errorf("%d warnings after loading more than the limit", lines.Len())
	}
}

// TestMap: a map grows by tables.
func TestMap(t *testing.T) {
	for entries, slots := range map[int]int64{0: 0, 1: 8, 8: 8, 9: 16, 14: 16, 15: 32, 896: 1024, 1000: 1750} {
		if got := Map(entries, 9); got != 10*slots {
			t.Errorf("a map of %d entries has %d slots, want %d", entries, got/10, slots)
		}
	}
}
