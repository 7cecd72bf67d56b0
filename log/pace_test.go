package log

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/seeds"
)

// modelDisk says when a commit ends that begins at a time.
type modelDisk func(began time.Duration) time.Duration

const (
	modelCommit = 200 * time.Microsecond
	modelSlice  = 100 * time.Millisecond
)

// rationedDisk takes so many commits a second, counted in slices.
func rationedDisk(perSecond func(now time.Duration) int) modelDisk {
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

// noisyDisk stalls for 20 ms, some ten times a second, however much it is asked.
func noisyDisk(rng *rand.Rand, until time.Duration) modelDisk {
	var next time.Duration
	return func(now time.Duration) time.Duration {
		if now >= next && now < until {
			now += 20 * time.Millisecond
			next = now + time.Duration(rng.Int64N(int64(160*time.Millisecond)))
		}
		return now + modelCommit
	}
}

// paced is a committer that always has something to commit, with timers that are up to 1 ms late.
type paced struct {
	pace
	rng   *rand.Rand
	now   time.Duration
	large bool
}

func newPaced(t *testing.T) *paced {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	return &paced{rng: rng, now: time.Duration(rng.Int64N(int64(time.Second)))}
}

// run commits for a while, and returns the commits a second and the share of the time in stalls.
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
		p.now = ended
		rate++
	}
	return rate / d.Seconds(), stalled / d.Seconds()
}

func TestPaceFindsTheRation(t *testing.T) {
	t.Parallel()
	p := newPaced(t)
	ration := 150 + 10*p.rng.IntN(300)
	disk := rationedDisk(func(time.Duration) int { return ration })
	p.run(disk, 5*time.Minute)
	rate, stalled := p.run(disk, 10*time.Minute)
	if rate < 0.85*float64(ration) || stalled > 0.005 {
		t.Errorf("a ration of %d: %.0f commits a second, %.4f of the time in stalls", ration, rate, stalled)
	}
}

func TestPaceFollowsTheRation(t *testing.T) {
	t.Parallel()
	p, ration := newPaced(t), 0
	disk := rationedDisk(func(time.Duration) int { return ration })
	for _, ration = range []int{1500, 1200, 400, 3000, 1_000_000} {
		p.run(disk, paceHoldMax+5*time.Second)
		want := min(float64(ration), float64(time.Second/modelCommit))
		if rate, stalled := p.run(disk, 5*time.Minute); rate < 0.8*want || stalled > 0.02 {
			t.Errorf("a ration of %d: %.0f commits a second, %.4f of the time in stalls", ration, rate, stalled)
		}
	}
	if p.bound != 0 {
		t.Errorf("a bound of %.0f on a disk without any", p.bound)
	}
}

// Stalls that no bound ends cost little beside themselves, and nothing once they are over.
func TestPaceLetsOtherStallsBe(t *testing.T) {
	t.Parallel()
	p := newPaced(t)
	const lasting = 10 * time.Minute
	rate, stalled := p.run(noisyDisk(p.rng, lasting), lasting)
	if free := (1 - stalled) * float64(time.Second/modelCommit); rate < 0.8*free {
		t.Errorf("%.0f commits a second, without a pace %.0f", rate, free)
	}
	p = newPaced(t)
	disk := noisyDisk(p.rng, p.now+time.Second)
	p.run(disk, 4*time.Second)
	if p.bound != 0 {
		t.Errorf("a bound of %.0f, three seconds after a second of stalls", p.bound)
	}
}

func TestPaceHoldsNothingBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk  modelDisk
		large bool
	}{
		"quick disk":    {disk: func(now time.Duration) time.Duration { return now + modelCommit }},
		"slow disk":     {disk: func(now time.Duration) time.Duration { return now + 3*stallMin }},
		"large commits": {disk: rationedDisk(func(time.Duration) int { return 500 }), large: true},
	} {
		p := newPaced(t)
		p.large = c.large
		for range 100 {
			if p.run(c.disk, paceWindow/2); p.bound != 0 {
				t.Fatalf("%s: a bound of %.0f", name, p.bound)
			}
		}
	}
}
