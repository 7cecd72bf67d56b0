package clock

import (
	"testing"
	"time"
)

func TestAdvanceMovesOnlyWallTime(t *testing.T) {
	start := time.Date(2026, 11, 24, 17, 0, 0, 0, time.UTC)
	base := NewManual(start)
	a := NewAdvanceable(base)
	g, timer := NewGuard(a, GuardOptions{}), a.NewTimer(time.Minute)
	_, running := g.Read()
	elapsed := g.Elapsed()

	a.Advance(time.Hour)
	want := start.Add(time.Hour)
	if now, got := g.Read(); !now.Equal(want) || got != running || g.Elapsed() != elapsed || !timer.Stop() {
		t.Errorf("wall time %v, running time %v, elapsed time %v", now, got, g.Elapsed())
	}
	if g.NowFor(time.Minute) != ToMs(want) || a.NowFor(time.Minute) != ToMs(want) {
		t.Error("expiry does not follow the advance")
	}
	if plain := NewGuard(base, GuardOptions{}); Unadvanced(g) != Clock(base) || Unadvanced(plain) != Clock(plain) {
		t.Error("Unadvanced must remove the advances, and keep the guard of any other clock")
	}
}
