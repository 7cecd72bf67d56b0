package explore

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/integration/agenda"
)

const day = 24 * time.Hour

// proofMs is how far ahead a record is due that shows whether its batch was taken. It still waits when
// the clock has gone from one end to the other of what jump does.
const proofMs = int64(500 * day / time.Millisecond)

// jump lets the clock jump, and come back or be accepted.
func (p *planner) jump() {
	if p.cluster != nil {
		return // The books go by one clock, and each member would have to be told to accept it.
	}
	if p.isOff() {
		p.clockReturns()
		return
	}
	off := 20*time.Hour - time.Duration(p.rng.IntN(10_000))*time.Millisecond
	if p.rng.IntN(4) > 0 {
		// Longer than anything is kept for its age.
		off = time.Duration(40+p.rng.IntN(200)) * day
		if p.rng.IntN(3) == 0 {
			off = -off
		}
	}
	p.writeClockDown()
	p.note("the clock jumps by %v", off)
	p.setOff(off)
	p.totals[jumps]++
}

func (p *planner) setOff(off time.Duration) {
	p.clock.Set(p.clock.Now().Add(off - p.off))
	p.off, p.held = off, off > 0
	p.stepped()
}

// stepped takes note of how the server's time has changed without time having passed.
func (p *planner) stepped() {
	ahead := p.now() - p.clock.Elapsed().Milliseconds()
	by := ahead - p.ahead
	p.ahead, p.trusted = ahead, max(p.trusted, ahead)
	switch {
	case by > clockJump.Milliseconds(), by < -clockJump.Milliseconds():
		for _, book := range p.books {
			p.judge(book.Stepped(by, !p.isDoubted(), p.moment()))
		}
	case by < 0:
		p.backMs -= by
	}
	if p.once != nil && !p.isDoubted() {
		p.once.Right(p.moment())
	}
}

// isDoubted says whether a delay that is counted now is put off once the clock is right, or accepted.
func (p *planner) isDoubted() bool {
	return p.held || p.ahead < p.trusted-clockJump.Milliseconds()
}

// clockReturns ends a jump: the clock is set right, or an operator accepts it as it is.
func (p *planner) clockReturns() {
	if p.held && p.rng.IntN(2) == 0 {
		p.acceptClock()
		return
	}
	p.writeClockDown()
	p.note("the clock is right again")
	p.setOff(0)
}

// writeClockDown has the node note what it knows of its clock: only the last change may be one that it
// has not written down yet.
func (p *planner) writeClockDown() {
	p.deliver()
	p.grow() // What it has delivered came before the change.
}

// acceptClock gives an operator's order, and again until it was taken.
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
	p.off = 0 // from now on that is the right time
}

func (p *planner) acceptedNow() {
	p.held, p.trusted = false, 0
	p.stepped()
}

// judgeClock compares what a start thinks of its clock with what is so.
func (p *planner) judgeClock() {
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

// retainByTime looks for what is too old, or too much. Nothing is ever as old as that.
func (p *planner) retainByTime() {
	topic := p.topic
	var starts [partitionCount]int64
	for i := range starts {
		starts[i] = int64(p.partition(int32(i)).LogStart())
	}
	p.gone("retain", func() error {
		p.m.SweepIDs()
		return p.m.Retain()
	})
	if p.topic != topic || p.keepBytes > 0 || p.clock.Elapsed()+p.accepted > 6*day {
		return
	}
	for i := range starts {
		if start := int64(p.partition(int32(i)).LogStart()); start > starts[i] {
			p.fail(fmt.Errorf("%w: what lies from %d to %d in partition %d was deleted for its age, %v after the"+
				" history began", agenda.ErrLost, starts[i], start, i, p.clock.Elapsed()))
		}
	}
}
