package log

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// modelDisk returns the end time of a commit, given its start time.
type modelDisk func(began time.Duration) time.Duration

const (
	modelCommit = 200 * time.Microsecond
	modelSlice  = 100 * time.Millisecond
)

// throttledDisk allows perSecond commits per second, enforced per time slice.
func throttledDisk(perSecond func(now time.Duration) int) modelDisk {
	slice, used := time.Duration(0), 0
	return func(now time.Duration) time.Duration {
		if now/modelSlice == slice && used >= perSecond(now)/int(time.Second/modelSlice) {
			now = (slice + 1) * modelSlice
		}
		if now/modelSlice != slice {
			slice, used = now/modelSlice, 0
		}
		used++
		return now + modelCommit
	}
}

// noisyDisk stalls for 20 ms regardless of load. after returns the time of the next stall.
func noisyDisk(after func(stalled time.Duration) time.Duration) modelDisk {
	var next time.Duration
	return func(now time.Duration) time.Duration {
		for ; next <= now; next = after(next) {
			now = max(now, next+20*time.Millisecond)
		}
		return now + modelCommit
	}
}

// inBursts schedules a stall every 60 ms during the first part of each period.
func inBursts(lasting, period time.Duration) func(time.Duration) time.Duration {
	return func(at time.Duration) time.Duration {
		at += 60 * time.Millisecond
		if at%period >= lasting {
			at += period - at%period
		}
		return at
	}
}

// paced simulates a committer whose timers fire up to 1 ms late.
type paced struct {
	pacer
	rng   *rand.Rand
	now   time.Duration
	large bool
	idle  time.Duration // pause after each commit
}

func newPaced(t *testing.T) *paced {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	return &paced{rng: rng, now: time.Duration(rng.Int64N(int64(time.Second)))}
}

// run commits for duration d, and returns the commits per second and the fraction of time spent in
// stalls.
func (p *paced) run(disk modelDisk, d time.Duration) (rate, stalled float64) {
	for end := p.now + d; p.now < end; {
		if wait := p.admit(p.now); wait > 0 {
			p.now += wait + time.Duration(p.rng.Int64N(int64(time.Millisecond)))
		}
		ended := disk(p.now)
		p.observe(p.now, ended, !p.large)
		if took := ended - p.now; took >= stallMin {
			stalled += took.Seconds()
		}
		p.now = ended + p.idle
		rate++
	}
	return rate / d.Seconds(), stalled / d.Seconds()
}

func TestPacerFindsQuota(t *testing.T) {
	t.Parallel()
	p := newPaced(t)
	quota := 250 + 10*p.rng.IntN(300)
	disk := throttledDisk(func(time.Duration) int { return quota })
	p.run(disk, 5*time.Minute)
	rate, stalled := p.run(disk, 10*time.Minute)
	if rate < 0.85*float64(quota) || stalled > 0.005 {
		t.Errorf("quota %d: %.0f commits per second, %.4f of the time in stalls", quota, rate, stalled)
	}
}

// TestPacerTracksQuota checks that the pacer adapts to a lower quota within seconds, and to a
// higher quota when its limit next expires.
func TestPacerTracksQuota(t *testing.T) {
	t.Parallel()
	p, quota := newPaced(t), 0
	disk := throttledDisk(func(time.Duration) int { return quota })
	for _, step := range []struct {
		quota    int
		settling time.Duration
	}{
		{1500, 3 * time.Second},
		{1000, 3 * time.Second},
		{400, 3 * time.Second},
		{3000, paceHoldMax},
		{1_000_000, paceHoldMax},
	} {
		quota = step.quota
		p.run(disk, step.settling)
		want := min(float64(quota), float64(time.Second/modelCommit))
		if rate, stalled := p.run(disk, 2*time.Minute); rate < 0.8*want || stalled > 0.03 {
			t.Errorf("quota %d: %.0f commits per second, %.4f of the time in stalls", quota, rate, stalled)
		}
	}
	if p.bound != 0 {
		t.Errorf("limit %.0f on an unthrottled disk", p.bound)
	}
}

func TestPacerRecoversFromQuotaDip(t *testing.T) {
	t.Parallel()
	p, quota := newPaced(t), 1500
	disk := throttledDisk(func(time.Duration) int { return quota })
	p.run(disk, 100*time.Second)
	quota = 1000
	p.run(disk, 2*time.Second)
	quota = 1500
	if rate, stalled := p.run(disk, time.Minute); rate < 1250 || stalled > 0.03 {
		t.Errorf("%.0f commits a second, %.4f of the time in stalls", rate, stalled)
	}
}

// TestPacerIgnoresUnrelatedStalls checks that pacing costs little throughput when it cannot prevent
// the stalls, and that no limit remains after they end.
func TestPacerIgnoresUnrelatedStalls(t *testing.T) {
	t.Parallel()
	p := newPaced(t)
	for name, after := range map[string]func(time.Duration) time.Duration{
		"like slices":  func(at time.Duration) time.Duration { return at + modelSlice },
		"short bursts": inBursts(300*time.Millisecond, time.Second),
		"rare bursts":  inBursts(300*time.Millisecond, 1500*time.Millisecond),
		"long bursts":  inBursts(2*time.Second, 7*time.Second),
		"at random": func(at time.Duration) time.Duration {
			return at + time.Duration(p.rng.ExpFloat64()*float64(250*time.Millisecond))
		},
	} {
		p.pacer = pacer{}
		rate, stalled := p.run(noisyDisk(after), 5*time.Minute)
		if free := (1 - stalled) * float64(time.Second/modelCommit); rate < 0.8*free {
			t.Errorf("%s: %.0f commits per second, %.0f without pacing", name, rate, free)
		}
		p.run(quickDisk, 10*time.Second)
		if p.bound != 0 {
			t.Errorf("%s: a bound of %.0f after the stalls are over", name, p.bound)
		}
	}
}

func quickDisk(now time.Duration) time.Duration { return now + modelCommit }

func TestPacerSetsNoNeedlessLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk  modelDisk
		large bool
		idle  time.Duration
	}{
		"quick disk": {disk: quickDisk},
		"few commits": {
			disk: noisyDisk(func(at time.Duration) time.Duration { return at + modelSlice }),
			idle: 10 * time.Millisecond,
		},
		"slow disk":     {disk: func(now time.Duration) time.Duration { return now + 3*stallMin }},
		"large commits": {disk: throttledDisk(func(time.Duration) int { return 500 }), large: true},
	} {
		p := newPaced(t)
		p.large, p.idle = c.large, c.idle
		for range 100 {
			p.run(c.disk, paceWindow/2)
			if p.bound != 0 {
				t.Fatalf("%s: a bound of %.0f", name, p.bound)
			}
		}
	}
}
