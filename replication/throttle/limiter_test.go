package throttle

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// transfer models a copy between two brokers.
type transfer struct {
	from, to       *Throttle
	sent, received Copy
	priority       Priority
	left, batch    int64
	isStalled      bool // it asks, but cannot store anything
}

// step moves what both brokers admit, in whole batches, and returns the bytes. A link carries 1 MiB in a tick.
func (c *transfer) step() (moved int64) {
	for c.left > 0 && moved < 1<<20 {
		allowance := c.to.Receive.Ask(&c.received, c.priority, 0)
		if allowance > 0 {
			allowance = min(allowance, c.from.Send.Ask(&c.sent, c.priority, 0))
		}
		if allowance == 0 || c.isStalled {
			break
		}
		n := min(c.left, max(1, min(allowance, 1<<20)/c.batch)*c.batch)
		c.from.Send.Moved(&c.sent, n)
		c.to.Receive.Moved(&c.received, n)
		c.left, moved = c.left-n, moved+n
		if c.left == 0 {
			c.from.Send.End(&c.sent)
			c.to.Receive.End(&c.received)
		}
	}
	return moved
}

// TestRandomCopiesEndWithinTheRate lets brokers copy to each other in all directions, while some copies never make
// progress. All others must end, and no broker may exceed its rate.
func TestRandomCopiesEndWithinTheRate(t *testing.T) {
	const rate, batchMax = 100_000, 30_000
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		brokers, total := make([]Throttle, 2+rng.IntN(4)), int64(0)
		var copies []*transfer
		for range 20 {
			pair := rng.Perm(len(brokers))
			c := &transfer{
				from: &brokers[pair[0]], to: &brokers[pair[1]], priority: Priority(rng.IntN(2)),
				left: 1 + rng.Int64N(3*rate), batch: 1 + rng.Int64N(batchMax), isStalled: rng.IntN(5) == 0,
			}
			copies, total = append(copies, c), total+c.left
		}
		isDue := func(c *transfer) bool { return c.left > 0 && !c.isStalled }
		for now := int64(1); slices.ContainsFunc(copies, isDue); now++ {
			if now > total*TicksPerSecond/rate+int64(len(copies))*patienceTicks {
				t.Fatalf("seed %d: copies are still waiting after %d ticks", seed, now)
			}
			for i := range brokers {
				brokers[i].Tick(rate, rate)
			}
			for _, i := range rng.Perm(len(copies)) {
				copies[i].step()
			}
			for i := range brokers {
				for _, s := range []Stats{brokers[i].Send.Stats(), brokers[i].Receive.Stats()} {
					// Each copy that has not ended may have overdrawn by a batch, and so may the last that ended.
					if s.Bytes > now*rate/TicksPerSecond+int64(s.Running+s.Waiting+RunningMax)*batchMax {
						t.Fatalf("seed %d: broker %d has moved %d bytes in %d ticks", seed, i, s.Bytes, now)
					}
				}
			}
		}
	}
}

// runFor returns the bytes that each copy moves in a number of ticks.
func runFor(ticks int, rate Rate, copies ...*transfer) []int64 {
	moved := make([]int64, len(copies))
	for range ticks {
		copies[0].from.Tick(rate, Unlimited)
		for i, c := range copies {
			c.to.Tick(Unlimited, Unlimited)
			moved[i] += c.step()
		}
	}
	return moved
}

func newTransfers(priorities ...Priority) (all []*transfer) {
	source := new(Throttle)
	for _, p := range priorities {
		all = append(all, &transfer{from: source, to: new(Throttle), priority: p, left: 1 << 40, batch: 1})
	}
	return all
}

func TestCopiesAtRiskGoFirst(t *testing.T) {
	all := newTransfers(Normal, Normal, AtRisk)
	runFor(5, 1000, all[:2]...)
	runFor(1, 1000, all...)
	if moved := runFor(100, 1000, all...); !slices.Equal(moved, []int64{5000, 0, 5000}) {
		t.Errorf("the copies have moved %d bytes", moved)
	}
}

func TestStalledCopiesGiveWay(t *testing.T) {
	all := newTransfers(AtRisk, AtRisk, Normal)
	all[0].isStalled, all[1].isStalled = true, true
	runFor(2*patienceTicks, 1000, all...)
	if moved := runFor(100, 1000, all...); moved[2] != 10_000 {
		t.Errorf("the copies have moved %d bytes", moved)
	}
}

func TestVeryLowRates(t *testing.T) {
	for _, rate := range []Rate{0, 1, 7} {
		if moved := runFor(101, rate, newTransfers(Normal)...); moved[0] != 10*int64(rate) {
			t.Errorf("a copy has moved %d bytes in 10 s at a rate of %d", moved[0], rate)
		}
	}
}

func TestAutomaticRateYieldsToClients(t *testing.T) {
	var b Throttle
	var normal, atRisk Copy
	for _, c := range []struct {
		commits, bytes int64 // in each tick
		want           Rate
	}{
		{0, 0, Unlimited},
		{1, 1000, Unlimited},
		{10, 10, 32 << 20},
		{1, 1 << 20, 32 << 20},
		{1, 80 << 20, 100 << 20},
		{0, 0, Unlimited},
	} {
		for range TicksPerSecond {
			for range c.commits {
				b.Committed(c.bytes)
			}
			b.Tick(Automatic, Automatic)
		}
		isFree := b.Send.Ask(&normal, Normal, 0) == NoLimit
		if got := b.Send.Stats().Rate; got != c.want || isFree != (c.want == Unlimited) {
			t.Errorf("with %d commits of %d bytes in a tick the rate is %d, want %d", c.commits, c.bytes, got, c.want)
		}
		if allowance := b.Send.Ask(&atRisk, AtRisk, 0); allowance != NoLimit {
			t.Errorf("a group at risk may copy only %d bytes", allowance)
		}
	}
}
