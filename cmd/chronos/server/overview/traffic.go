package overview

import (
	"math"
	"time"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	stepLength = 2 * time.Second
	// stepsShown makes ten minutes.
	stepsShown = 300
	// skewMax is how far the clocks of other brokers may be behind before the newest point misses
	// their traffic. A step is shown only this long after its end.
	skewMax = 250 * time.Millisecond
)

// step numbers an interval of stepLength since 1970, so that all brokers use the same intervals.
type step int64

func stepAt(t time.Time) step { return step(t.UnixMilli() / stepLength.Milliseconds()) }

func (s step) end() time.Time { return time.UnixMilli(int64(s+1) * stepLength.Milliseconds()) }

// sample is the activity of one broker in one step.
type sample struct {
	Step step `json:"Step"`
	partition.Activity
}

// ring holds a broker's recent samples. It is not safe for concurrent use.
type ring struct {
	open    step               // the step that has not ended yet
	totals  partition.Activity // the counters at the start of that step
	samples [stepsShown + 1]sample
}

// advance ends the open step if now is outside it, and gives it all activity since its start.
func (r *ring) advance(now step, totals partition.Activity) {
	if now == r.open {
		return
	}
	ended := sample{r.open, totals}
	add(&ended.Activity, &r.totals, -1)
	r.samples[uint64(r.open)%uint64(len(r.samples))] = ended
	r.open, r.totals = now, totals
}

// recent returns the samples that have any activity, in no order.
func (r *ring) recent() (all []sample) {
	for _, s := range &r.samples {
		age := r.open - s.Step // It is negative if the clock was set back.
		if age > 0 && age <= step(len(r.samples)) && s.Activity != (partition.Activity{}) {
			all = append(all, s)
		}
	}
	return all
}

// add adds a multiple of a to sum.
func add(sum, a *partition.Activity, factor int64) {
	sum.Produced += factor * a.Produced
	sum.Scheduled += factor * a.Scheduled
	sum.Delivered += factor * a.Delivered
	sum.Consumed += factor * a.Consumed
	for i, n := range a.Lateness {
		sum.Lateness[i] += factor * n
	}
}

// Traffic is the recent activity of all brokers.
type Traffic struct {
	StepMs int64   `json:"step_ms"`
	Points []Point `json:"points"` // oldest first
}

// Point is the activity in the step that ends at AtMs, in records per second.
type Point struct {
	AtMs      int64   `json:"at_ms"`
	Produced  float64 `json:"produced"`
	Scheduled float64 `json:"scheduled"`
	Delivered float64 `json:"delivered"`
	Consumed  float64 `json:"consumed"`
	// The lateness is nil in a step without deliveries.
	LatenessP50Ms *float64 `json:"lateness_p50_ms,omitempty"`
	LatenessP99Ms *float64 `json:"lateness_p99_ms,omitempty"`
}

// traffic sums the samples of all reports.
func (g *Gathered) traffic() *Traffic {
	first := stepAt(g.SystemTime.Add(-skewMax)) - stepsShown
	sums := make([]partition.Activity, stepsShown)
	for _, r := range g.Reports {
		for i := range r.Samples {
			if at := r.Samples[i].Step - first; at >= 0 && at < stepsShown {
				add(&sums[at], &r.Samples[i].Activity, 1)
			}
		}
	}
	// The clock of a test server can be ahead of the system's. The points move with it.
	ahead := g.Now.Time().Sub(g.SystemTime).Round(time.Second)
	t := &Traffic{StepMs: stepLength.Milliseconds(), Points: make([]Point, stepsShown)}
	rate := func(n int64) float64 { return float64(n) / stepLength.Seconds() }
	for i := range sums {
		a := &sums[i]
		t.Points[i] = Point{
			AtMs:     (first + step(i)).end().Add(ahead).UnixMilli(),
			Produced: rate(a.Produced), Scheduled: rate(a.Scheduled),
			Delivered: rate(a.Delivered), Consumed: rate(a.Consumed),
			LatenessP50Ms: quantile(&a.Lateness, 0.5), LatenessP99Ms: quantile(&a.Lateness, 0.99),
		}
	}
	return t
}

// quantile interpolates within a bucket as Prometheus does, so that the console agrees with a
// dashboard. It returns the highest bound for the overflow bucket, and nil for an empty histogram.
func quantile(h *timer.Lateness, q float64) *float64 {
	var count int64
	for _, n := range h {
		count += n
	}
	if count <= 0 {
		return nil
	}
	rank, lower := q*float64(count), 0.0
	for i, upper := range timer.LatenessBucketsMs {
		n := float64(h[i])
		if rank <= n {
			return new(math.Round((lower+(upper-lower)*rank/n)*100) / 100)
		}
		rank, lower = rank-n, upper
	}
	return new(lower)
}
