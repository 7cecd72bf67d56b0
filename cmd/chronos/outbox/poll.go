package outbox

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"
)

const (
	pollEvery = 25 * time.Millisecond
	// settleEvery limits the reads of pg_locks, whose cost grows with the locks of all sessions.
	settleEvery = 100 * time.Millisecond
	// inspectEvery is the time between two looks at the table's setup and its retried rows.
	inspectEvery = time.Second
	// A sweep reads from the first number. It follows the previous one after sweepEvery, or after
	// sweepRatio times the duration of that one, but within sweepPauseMax.
	sweepEvery, sweepRatio, sweepPauseMax = 10 * time.Second, 1000, time.Hour
	// sweepingPollEvery replaces pollEvery while each poll must be a sweep.
	sweepingPollEvery = 100 * time.Millisecond
	// namesMax limits a page of the list of queues.
	namesMax = 1000
)

// poller is the state of the search for waiting rows. Its times are Elapsed times.
type poller struct {
	horizon
	setup                        setup
	inspectAt, settleAt, sweepAt time.Duration
}

// head is the first waiting row of a queue, among those that a query has covered.
type head struct {
	queue string
	seq   int64
}

// poll calls visit for the queues whose waiting rows may have no lane. visit returns false if it
// cannot remember one. While the sequence stands still, a poll reads no page of the table.
func (f *Forwarder) poll(ctx context.Context, visit func(head) bool) error {
	p := &f.poller
	n, err := f.table.numbering(ctx)
	if err != nil {
		return err
	}
	if isContinued := p.advance(n); !isContinued {
		f.startOver()
		p.inspectAt = 0
	}
	if f.o.Clock.Elapsed() >= p.inspectAt {
		if err := f.inspect(ctx, visit); err != nil {
			return err
		}
	}
	if now := f.o.Clock.Elapsed(); p.setup.hasHorizon() && p.settled < p.next && now >= p.settleAt {
		committers, err := f.table.committers(ctx)
		if err != nil {
			return err
		}
		p.observe(committers)
		p.settleAt = now + settleEvery
	}
	if f.o.Clock.Elapsed() >= p.sweepAt {
		return f.sweep(ctx, visit)
	}
	if p.listed == p.next {
		return nil
	}
	heads, err := f.table.heads(ctx, recentSQL, p.listed, namesMax)
	if err != nil {
		return err
	}
	if isRemembered := visitAll(heads, visit); isRemembered && len(heads) < namesMax {
		p.listed = p.settled
	} else {
		p.sweepAt = 0
	}
	return nil
}

func visitAll(heads []head, visit func(head) bool) (isRemembered bool) {
	isRemembered = true
	for _, h := range heads {
		if !visit(h) {
			isRemembered = false
		}
	}
	return isRemembered
}

// startOver forgets which numbers are settled.
func (f *Forwarder) startOver() {
	f.poller.horizon, f.poller.sweepAt = horizon{numbering: f.poller.numbering}, 0
	for _, l := range f.lanes {
		l.lower(0)
	}
}

// inspect reads the table's setup, and visits the refused rows that an operator has released.
func (f *Forwarder) inspect(ctx context.Context, visit func(head) bool) error {
	p := &f.poller
	s, err := f.table.inspect(ctx)
	if err != nil {
		return err
	}
	if warning := s.warning(); warning != nil && !errors.Is(p.setup.warning(), warning) {
		f.o.Logger.Warn("the table needs a migration", zap.Error(warning))
	}
	p.setup, f.isChanged = s, true
	if s.hasHorizon() {
		heads, err := f.table.heads(ctx, retriedSQL, namesMax)
		if err != nil {
			return err
		}
		visitAll(heads, visit) // The next inspection finds the rest.
	} else {
		f.startOver()
	}
	p.inspectAt = f.o.Clock.Elapsed() + inspectEvery
	return nil
}

// sweep visits every queue with waiting rows. It also finds those that have got below the horizon
// behind the trigger's back, as in a restore of the table's data.
func (f *Forwarder) sweep(ctx context.Context, visit func(head) bool) error {
	p := &f.poller
	isRemembered, took := true, time.Duration(0)
	for first, isLast := "", false; !isLast; {
		began := f.o.Clock.Elapsed()
		heads, err := f.table.heads(ctx, sweepSQL, first, namesMax+1)
		took += f.o.Clock.Elapsed() - began
		if err != nil {
			if p.sweepAt > 0 { // The polls can do without it, even if it always takes too long.
				p.sweepAt = f.nextSweep(took)
			}
			return err
		}
		isLast = len(heads) <= namesMax
		if !isLast {
			first, heads = heads[namesMax].queue, heads[:namesMax]
		}
		isRemembered = visitAll(heads, visit) && isRemembered
	}
	p.sweepAt = 0
	if isRemembered && p.setup.hasHorizon() {
		p.listed, p.sweepAt = p.settled, f.nextSweep(took)
	}
	return nil
}

func (f *Forwarder) nextSweep(took time.Duration) time.Duration {
	return f.o.Clock.Elapsed() + min(max(sweepEvery, sweepRatio*took), sweepPauseMax)
}

// pause is the time from the start of a poll to that of the next.
func (p *poller) pause() time.Duration {
	if p.sweepAt == 0 {
		return sweepingPollEvery
	}
	return pollEvery
}
