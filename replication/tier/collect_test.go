package tier

import (
	"slices"
	"testing"
	"time"
)

func TestOneExtraCollectionFollowsALeaderChange(t *testing.T) {
	p := &Partition{s: &Service{o: Options{Config: Config{DeleteDelay: DeleteDelayDefault}}}}
	roots := map[int]Stamp{0: {1, 1}, 20: {1, 2}, 40: {2, 3}, 43: {2, 4}} // by minute
	var got []int
	for minute := range 120 {
		if s, ok := roots[minute]; ok {
			p.outline.Store(&outline{state: State{Root: s.name(kindManifest, nil)}})
		}
		if now, c := time.Duration(minute)*time.Minute, &p.collector; p.isCollectionDue(now) {
			c.hasRun, c.lastAt, c.cleanRoot = true, now, p.outline.Load().state.Root
			got = append(got, minute)
		}
	}
	if want := []int{0, 5, 45}; !slices.Equal(got, want) {
		t.Fatalf("the collections ran at the minutes %v, want %v", got, want)
	}
}

func TestARootClaimsItsRunsAndWhatPrecededThem(t *testing.T) {
	const lastOld = 10 // the serial of the last root of version 0.4.0
	e := &Edit{Stamp: Stamp{1, lastOld}}
	want := func(run, serial int64, isClaimed bool) {
		t.Helper()
		if e.next.claims(e.Stamp, Stamp{1, serial}.name(kindData, nil), &footer{Run: run}) != isClaimed {
			t.Fatalf("root %v claims serial %d of run %d: %v", e.Stamp, serial, run, !isClaimed)
		}
	}
	want(0, lastOld, true)
	for run := int64(1); run < 2*writersMax; run++ {
		root := e.Stamp
		e.Stamp.Serial += 2 // It skips a foreign stamp.
		(&Partition{s: &Service{began: run}}).claim(e, root)
		want(0, lastOld, true)
		want(1, lastOld+2, true)
		want(run, e.Stamp.Serial, true)
		want(0, root.Serial+1, false)
		want(run-1, e.Stamp.Serial, false)
	}
	if n := len(e.next.Writers); n != writersMax {
		t.Fatalf("the root has %d writers", n)
	}
}
