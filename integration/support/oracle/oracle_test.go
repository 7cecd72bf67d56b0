package oracle

import (
	"errors"
	"maps"
	"testing"
)

// scenarios maps names to synthetic histories and their expected errors (nil for a valid history).
type scenarios map[string]struct {
	want error
	run  func(p *scenario)
}

// TestOracleRefuses checks that a violation of each rule is detected, and that similar valid
// histories pass.
func TestOracleRefuses(t *testing.T) {
	all := make(scenarios)
	for _, some := range []scenarios{
		goodScenarios, lossScenarios, timeScenarios, offsetScenarios, orderScenarios, responseScenarios, contentScenarios,
	} {
		for name := range some {
			if _, known := all[name]; known {
				t.Fatalf("two histories are called %q", name)
			}
		}
		maps.Copy(all, some)
	}
	broken := make(map[error]bool)
	for name, c := range all {
		broken[c.want] = true
		t.Run(name, func(t *testing.T) {
			p := newScenario(t)
			c.run(p)
			if !errors.Is(p.err, c.want) {
				t.Errorf("got %v, want %v", p.err, c.want)
			}
		})
	}
	for _, rule := range []error{
		nil, ErrLost, ErrTwice, ErrEarly, ErrLate, ErrChanged, ErrNotDense, ErrWentBack, ErrOrder, ErrHole,
		ErrDueOrder, ErrResponse, ErrPhantom, ErrContent, ErrBadBatch, ErrPosition, ErrValueNotUnique,
	} {
		if !broken[rule] {
			t.Errorf("no history ends in %v", rule)
		}
	}
}

var goodScenarios = scenarios{
	"good: plain, mixed and scheduled records, a duplicate, retention, a crash": {nil, func(p *scenario) {
		a, b, c := plain("a"), plain("b"), plain("c")
		first := p.send(a, b)
		p.store(2, direct(0, fetched(a), fetched(b)))
		p.ack(first, 0)
		x, y := until("x", 3000), after("y", 500)
		mixed := p.send(c, x, y)
		p.store(1, direct(2, fetched(c)))
		p.ack(mixed, -1)
		p.ack(first, 0)
		p.ack(mixed, -1)
		p.event(p.o.Idle(p.now))
		p.now = 1500
		p.store(1, delivery(3, due(y, 1500, "1.2.0")))
		p.retain(2)
		p.open(4, 4)
		p.read(2, direct(2, fetched(c)), delivery(3, due(y, 1500, "1.2.0")))
		p.now = 3000
		p.store(1, delivery(4, due(x, 3000, "1.1.0")))
		p.event(p.o.Idle(p.now))
		p.event(p.o.Finish())
	}},
	"good: an unacknowledged suffix may be lost": {nil, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.grow(2)
		p.open(1, 1)
		p.read(0, direct(0, fetched(a)))
		p.event(p.o.Finish())
	}},
	"good: a late arrival follows a record with a later due time": {nil, func(p *scenario) {
		x, y := until("x", 2000), until("y", 1500)
		p.ack(p.send(x), -1)
		late := p.send(y)
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.0.0")))
		p.ack(late, -1)
		p.store(1, delivery(1, atMs(due(y, 1500, "1.1.0"), 2000)))
		p.event(p.o.Finish())
	}},
	"good: an already due record stays in its batch despite a clock step": {nil, func(p *scenario) {
		a, x, b, y := plain("a"), until("x", 950), plain("b"), after("y", 0)
		sent := p.send(a, x, b, y)
		p.now = 900
		p.store(4, direct(0, fetched(a), due(x, 950, "1.1.0"), fetched(b), due(y, 1000, "1.3.0")))
		p.ack(sent, 0)
		p.event(p.o.Idle(p.now))
		p.event(p.o.Finish())
	}},
	"good: a crash leaves only the staged part, and the producer does not retry": {nil, func(p *scenario) {
		x := until("x", 2000)
		p.send(plain("a"), x, until("y", 900), plain("b"))
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.1.0")))
		p.event(p.o.Finish())
	}},
	"good: one of two attempts was accepted": {nil, func(p *scenario) {
		x := after("x", 500)
		b := p.send(x)
		p.open(0, 0)
		p.now = 1200
		p.o.Offer(b, p.now, true)
		p.ack(b, -1)
		p.now = 1700
		p.store(1, delivery(0, due(x, 1700, "1.0.0")))
		p.event(p.o.Finish())
	}},
}

var lossScenarios = scenarios{
	"lost: a scheduled record is acknowledged and never delivered": {ErrLost, func(p *scenario) {
		p.ack(p.send(until("x", 2000)), -1)
		p.event(p.o.Finish())
	}},
	"lost: a plain record that was seen is cut off by a crash": {ErrLost, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, direct(0, fetched(a)))
		p.open(0, 0)
	}},
	"lost: the high watermark comes back below what was seen": {ErrLost, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, direct(0, fetched(a)))
		p.open(0, 1)
	}},
	"lost: retention deletes a record that was never readable": {ErrLost, func(p *scenario) {
		p.send(plain("a"))
		p.grow(1)
		p.retain(1)
	}},
	"lost: nothing is returned below the high watermark": {ErrLost, func(p *scenario) {
		p.send(plain("a"))
		p.grow(1)
		p.read(0)
	}},
	"late: the server is idle and something is due": {ErrLate, func(p *scenario) {
		p.ack(p.send(until("x", 2000)), -1)
		p.event(p.o.Idle(1999))
		p.event(p.o.Idle(2000))
	}},
	"twice: a plain record": {ErrTwice, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(2, direct(0, fetched(a)), direct(1, fetched(a)))
	}},
	"twice: a delivery under another position": {ErrTwice, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.0.0")))
		p.store(1, delivery(1, due(x, 2000, "1.1.0")))
	}},
	"twice: a delivery again after retention took the first": {ErrTwice, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.0.0")))
		p.retain(1)
		p.open(1, 1)
		p.store(1, delivery(1, due(x, 2000, "1.0.0")))
	}},
	"phantom: a value that was never sent": {ErrPhantom, func(p *scenario) {
		p.store(1, direct(0, fetched(plain("a"))))
	}},
	"phantom: a refused batch": {ErrPhantom, func(p *scenario) {
		a := plain("a")
		p.event(p.o.Refuse(p.send(a)))
		p.store(1, direct(0, fetched(a)))
	}},
	"phantom: a batch of another partition": {ErrPhantom, func(p *scenario) {
		a := plain("a")
		b, err := p.o.Send(p.s, 1, []*Record{a})
		p.event(err)
		p.o.Offer(b, p.now, true)
		p.store(1, direct(0, fetched(a)))
	}},
	"phantom: a withdrawn batch": {ErrPhantom, func(p *scenario) {
		a := plain("a")
		p.o.Withdraw(p.send(a), 0)
		p.store(1, direct(0, fetched(a)))
	}},
}

var timeScenarios = scenarios{
	"early: by the server's clock": {ErrEarly, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 1999
		p.store(1, delivery(0, due(x, 2000, "1.0.0")))
	}},
	"early: by the server's clock when it was appended, though read late": {ErrEarly, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 1999
		p.grow(1)
		p.now = 5000
		p.read(0, delivery(0, due(x, 2000, "1.0.0")))
	}},
	"early: by the record's timestamp": {ErrEarly, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		p.store(1, delivery(0, atMs(due(x, 2000, "1.0.0"), 1999)))
	}},
	"early: a delay that is counted from the record's timestamp": {ErrContent, func(p *scenario) {
		x := after("x", 500)
		p.ack(p.send(x), -1)
		p.now = 1500
		p.store(1, delivery(0, due(x, x.TimestampMs+500, "1.0.0")))
	}},
	"scheduled-for: differs from the requested time": {ErrContent, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2001
		p.store(1, delivery(0, due(x, 2001, "1.0.0")))
	}},
	"scheduled-for: computed from a duplicate retry": {ErrContent, func(p *scenario) {
		x := after("x", 500)
		b := p.send(x)
		p.ack(b, -1)
		p.now = 1100
		p.o.Offer(b, p.now, true)
		p.now = 1600
		p.store(1, delivery(0, due(x, 1600, "1.0.0")))
	}},
	"created-at: differs from the producer's timestamp": {ErrContent, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		s := due(x, 2000, "1.0.0")
		s.headers[2].Value = []byte("2000")
		p.store(1, delivery(0, s))
	}},
	"back: the timestamps of deliveries": {ErrWentBack, func(p *scenario) {
		x, y := until("x", 2000), until("y", 2001)
		p.ack(p.send(x, y), -1)
		p.now = 3000
		p.store(2, delivery(0, atMs(due(x, 2000, "1.0.0"), 3000)), delivery(1, due(y, 2001, "1.1.0")))
	}},
}

// atMs gives a record another timestamp.
func atMs(s fetchedRecord, ms int64) fetchedRecord {
	s.timestampMs = ms
	return s
}

// asDelivery returns a plain record as if the server had wrongly treated it as scheduled.
func asDelivery(r *Record, position string) fetchedRecord {
	s := fetched(r)
	s.headers = append(s.headers[:len(s.headers):len(s.headers)], Header{headerPosition, []byte(position)})
	return s
}
