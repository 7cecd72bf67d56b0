package overview

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

var epoch = time.Date(2026, 11, 24, 17, 0, 0, 0, time.UTC)

// TestTrafficMatchesModel feeds two rings for half an hour, with pauses that are longer than a ring.
func TestTrafficMatchesModel(t *testing.T) {
	rng, now := rand.New(rand.NewPCG(1, 2)), epoch
	rings := []*ring{{open: stepAt(now)}, {open: stepAt(now)}}
	totals, produced := make([]partition.Activity, len(rings)), map[int64]float64{} // by the end of the step
	for range 2000 {
		for i := range rings {
			n := rng.Int64N(3)
			totals[i].Produced += n
			produced[stepAt(now).end().UnixMilli()] += float64(n)
		}
		if now = now.Add(time.Duration(rng.IntN(1800)) * time.Millisecond); rng.IntN(800) == 0 {
			now = now.Add(11 * time.Minute)
		}
		g := Gathered{Now: clock.ToMs(now), SystemTime: now}
		for i, r := range rings {
			r.advance(stepAt(now), totals[i])
			g.Reports = append(g.Reports, Report{Samples: r.recent()})
		}
		points := g.traffic().Points
		if age := now.UnixMilli() - points[len(points)-1].AtMs; len(points) != 300 || age < 0 || age > 2250 {
			t.Fatalf("there are %d points, and the newest is %d ms old", len(points), age)
		}
		for _, p := range points {
			if 2*p.Produced != produced[p.AtMs] || p.LatenessP50Ms != nil {
				t.Fatalf("at %v, the point %+v should have %v records", now, p, produced[p.AtMs])
			}
		}
	}
}

func TestTrafficSurvivesClockChanges(t *testing.T) {
	r := ring{open: stepAt(epoch)}
	r.advance(stepAt(epoch)+1, partition.Activity{Produced: 4})
	now := epoch.Add(3 * time.Second)
	g := Gathered{Now: clock.ToMs(now.Add(time.Hour)), SystemTime: now, Reports: []Report{{Samples: r.recent()}}}
	want := Point{AtMs: epoch.Add(time.Hour + 2*time.Second).UnixMilli(), Produced: 2}
	if got := g.traffic().Points[stepsShown-1]; got != want {
		t.Errorf("with a test server's clock, the newest point is %+v; want %+v", got, want)
	}
	r.advance(stepAt(epoch)-100, partition.Activity{Produced: 9})
	if len(r.recent()) != 0 {
		t.Errorf("after the clock was set back, the ring has samples of the future: %v", r.recent())
	}
}

func TestQuantile(t *testing.T) {
	for _, test := range []struct {
		h        timer.Lateness
		p50, p99 float64
	}{
		{timer.Lateness{0: 1}, 0.25, 0.5},
		{timer.Lateness{4: 100}, 7.5, 9.95},
		{timer.Lateness{1: 98, 10: 2}, 0.76, 750},
		{timer.Lateness{16: 3}, 60_000, 60_000},
	} {
		if p50, p99 := *quantile(&test.h, 0.5), *quantile(&test.h, 0.99); p50 != test.p50 || p99 != test.p99 {
			t.Errorf("%v has the quantiles %v and %v; want %v and %v", test.h, p50, p99, test.p50, test.p99)
		}
	}
}
