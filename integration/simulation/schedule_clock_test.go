package simulation

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/schedulemodel"
)

const day = 24 * time.Hour

// sentinelDelayMs is the delay of a sentinel record, whose presence shows that its batch was
// stored. It exceeds the full range of the clock jumps, so the record stays pending.
const sentinelDelayMs = int64(500 * day / time.Millisecond)

// jump starts a clock jump, or ends the current one.
func (p *planner) jump() {
	if p.cluster != nil {
		return // The models assume one clock, and each broker would have to accept the jump.
	}
	if p.isOff() {
		p.endJump()
		return
	}
	off := 20*time.Hour - time.Duration(p.rng.IntN(10_000))*time.Millisecond
	if p.rng.IntN(4) > 0 {
		// This exceeds every time-based retention.
		off = time.Duration(40+p.rng.IntN(200)) * day
		if p.rng.IntN(3) == 0 {
			off = -off
		}
	}
	p.saveClock()
	p.logf("the clock jumps by %v", off)
	p.setOff(off)
	p.totals[jumps]++
}

func (p *planner) setOff(off time.Duration) {
	p.clock.Set(p.clock.Now().Add(off - p.off))
	p.off, p.held = off, off > 0
	p.stepped()
}

// stepped tells the models about a step of the server's time.
func (p *planner) stepped() {
	ahead := p.now() - p.clock.Elapsed().Milliseconds()
	by := ahead - p.ahead
	p.ahead, p.trusted = ahead, max(p.trusted, ahead)
	switch {
	case by > clockJump.Milliseconds(), by < -clockJump.Milliseconds():
		for _, model := range p.models {
			p.noError(model.Stepped(by, !p.isUntrusted(), p.moment()))
		}
	case by < 0:
		p.backMs -= by
	}
	if p.once != nil && !p.isUntrusted() {
		p.once.ClockTrusted(p.moment())
	}
}

// isUntrusted reports whether a delay that starts now will be postponed when the clock is corrected
// or accepted.
func (p *planner) isUntrusted() bool {
	return p.held || p.ahead < p.trusted-clockJump.Milliseconds()
}

// endJump corrects the clock, or lets an operator accept it.
func (p *planner) endJump() {
	if p.held && p.rng.IntN(2) == 0 {
		p.acceptClock()
		return
	}
	p.saveClock()
	p.logf("the clock is right again")
	p.setOff(0)
}

// saveClock makes the node save its clock state, so that at most one clock change is unsaved.
func (p *planner) saveClock() {
	p.deliver()
	p.grow() // These deliveries precede the clock change.
}

// acceptClock repeats the operator's command until it takes effect.
func (p *planner) acceptClock() {
	p.accepting = true
	for p.held {
		p.act("the clock is accepted", func() error {
			p.m.AcceptClock()
			p.acceptedNow()
			return nil
		})
	}
	p.accepting = false
	p.accepted += p.off
	p.off = 0 // The accepted time is the true time from here on.
}

func (p *planner) acceptedNow() {
	p.held, p.trusted = false, 0
	p.stepped()
}

// checkClock checks that a restart has not changed whether the clock is trusted.
func (p *planner) checkClock() {
	held := p.m.ClockState().Jump != 0
	if held != p.held && !p.accepting {
		p.fail(fmt.Errorf("the clock is distrusted after a start: %v, before it: %v", held, p.held))
	}
	if p.held && !held {
		p.acceptedNow()
	}
	p.held = held
	p.stepped()
}

// retainByTime runs retention, and checks that a clock jump has not expired any record early.
func (p *planner) retainByTime() {
	topic := p.topic
	var starts [partitionCount]int64
	for i := range starts {
		starts[i] = int64(p.partition(int32(i)).LogStart())
	}
	p.removeRecords("retain", func() error {
		p.m.SweepIDs()
		return p.m.Retain()
	})
	if p.topic != topic || p.keepBytes > 0 || p.clock.Elapsed()+p.accepted > 6*day {
		return
	}
	for i := range starts {
		if start := int64(p.partition(int32(i)).LogStart()); start > starts[i] {
			p.fail(fmt.Errorf("%w: retention deleted offsets %d to %d of partition %d, only %v after the history began",
				schedulemodel.ErrLost, starts[i], start, i, p.clock.Elapsed()))
		}
	}
}
