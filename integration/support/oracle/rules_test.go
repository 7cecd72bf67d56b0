package oracle

import (
	"slices"
)

var offsetScenarios = scenarios{
	"offset: it holds another record than before": {ErrChanged, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(1, direct(0, fetched(a)))
		p.read(0, direct(0, fetched(b)))
	}},
	"offset: it holds another header than before": {ErrChanged, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, direct(0, fetched(a)))
		s := fetched(a)
		s.headers = nil
		p.read(0, direct(0, s))
	}},
	"offset: it holds another record after a crash": {ErrChanged, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(1, direct(0, fetched(a)))
		p.open(1, 1)
		p.read(0, direct(0, fetched(b)))
	}},
	"gap: between two batches": {ErrNotDense, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(3, direct(0, fetched(a)), direct(2, fetched(b)))
	}},
	"gap: at the fetch offset": {ErrNotDense, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(2, direct(1, fetched(a)))
	}},
	"overlap: of two batches": {ErrNotDense, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(2, direct(0, fetched(a)), direct(0, fetched(b)))
	}},
	"back: the high watermark while the server runs": {ErrWentBack, func(p *scenario) {
		p.send(plain("a"))
		p.grow(1)
		p.hw = 0
		p.event(p.o.Observe(0, p.watermarks()))
	}},
	"back: the log's end while the server runs": {ErrWentBack, func(p *scenario) {
		p.send(plain("a"))
		p.grow(1)
		p.grow(0)
	}},
	"back: the log's start": {ErrWentBack, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, direct(0, fetched(a)))
		p.retain(1)
		p.retain(0)
	}},
	"back: the leader epoch does not rise with a start": {ErrWentBack, func(p *scenario) {
		p.epoch--
		p.open(0, 0)
	}},
}

var orderScenarios = scenarios{
	"order: two plain batches change places": {ErrOrder, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(2, direct(0, fetched(b)), direct(1, fetched(a)))
	}},
	"order: two records of a batch change places": {ErrOrder, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a, b)
		p.store(2, direct(0, fetched(b), fetched(a)))
	}},
	"order: a record due at once comes after a later plain one": {ErrOrder, func(p *scenario) {
		x, a := until("x", 900), plain("a")
		p.send(x)
		p.send(a)
		p.store(2, direct(0, fetched(a)), delivery(1, atMs(due(x, 900, "1.0.0"), 1000)))
	}},
	"order: a delivery comes before a plain record of an earlier batch": {ErrOrder, func(p *scenario) {
		a, x := plain("a"), until("x", 900)
		p.send(a)
		p.send(x)
		p.store(2, delivery(0, atMs(due(x, 900, "1.0.0"), 1000)), direct(1, fetched(a)))
	}},
	"hole: a plain batch is there, the one before it is not": {ErrHole, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a)
		p.send(b)
		p.store(1, direct(0, fetched(b)))
		p.event(p.o.Finish())
	}},
	"hole: a delivery is there, the plain batch before it is not": {ErrHole, func(p *scenario) {
		a, x := plain("a"), until("x", 900)
		p.send(a)
		p.send(x)
		p.store(1, delivery(0, atMs(due(x, 900, "1.0.0"), 1000)))
		p.event(p.o.Finish())
	}},
	"hole: a plain record is there, another one of its batch is not": {ErrHole, func(p *scenario) {
		a, x := plain("a"), until("x", 2000)
		p.send(a, x, plain("b"))
		p.store(1, direct(0, fetched(a)))
		p.event(p.o.Finish())
	}},
	"hole: a batch follows an incomplete split batch": {ErrHole, func(p *scenario) {
		x, b := until("x", 2000), plain("b")
		p.send(plain("a"), x)
		p.send(b)
		p.store(1, direct(0, fetched(b)))
		p.now = 2000
		p.store(1, delivery(1, due(x, 2000, "1.1.0")))
		p.event(p.o.Finish())
	}},
	"order: an already due record is moved out of its batch": {ErrOrder, func(p *scenario) {
		x := until("x", 900)
		p.send(plain("a"), x)
		p.store(1, delivery(0, atMs(due(x, 900, "1.1.0"), 1000)))
	}},
	"early: among the plain records of its batch": {ErrEarly, func(p *scenario) {
		a, x := plain("a"), until("x", 2000)
		p.send(a, x)
		p.store(2, direct(0, fetched(a), due(x, 2000, "1.1.0")))
	}},
	"content: a delivery without the attribute, outside a mixed batch": {ErrContent, func(p *scenario) {
		x := until("x", 900)
		p.send(x)
		p.store(1, direct(0, due(x, 900, "1.0.0")))
	}},
	"hole: half a batch is there": {ErrHole, func(p *scenario) {
		a, b := plain("a"), plain("b")
		p.send(a, b)
		p.store(1, direct(0, fetched(a)))
		p.event(p.o.Finish())
	}},
	"due order: a later due time comes first although both were armed": {ErrDueOrder, func(p *scenario) {
		x, y := until("x", 2000), until("y", 1500)
		p.ack(p.send(x), -1)
		p.ack(p.send(y), -1)
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.0.0")))
		p.store(1, delivery(1, atMs(due(y, 1500, "1.1.0"), 2000)))
	}},
	"due order: two of the same time change places": {ErrDueOrder, func(p *scenario) {
		x, y := until("x", 2000), until("y", 2000)
		p.ack(p.send(x), -1)
		p.ack(p.send(y), -1)
		p.now = 2000
		p.store(2, delivery(0, due(y, 2000, "1.1.0"), due(x, 2000, "1.0.0")))
	}},
}

var responseScenarios = scenarios{
	"duplicate: the retry gets a different offset": {ErrResponse, func(p *scenario) {
		a, b := plain("a"), plain("b")
		first := p.send(a)
		p.send(b)
		p.store(2, direct(0, fetched(a)), direct(1, fetched(b)))
		p.ack(first, 0)
		p.ack(first, 1)
	}},
	"duplicate: the retry of a staged batch gets an offset": {ErrResponse, func(p *scenario) {
		b := p.send(until("x", 2000))
		p.ack(b, -1)
		p.ack(b, 0)
	}},
	"response: the offset of another record": {ErrResponse, func(p *scenario) {
		a, b := plain("a"), plain("b")
		first := p.send(a)
		p.send(b)
		p.store(2, direct(0, fetched(a)), direct(1, fetched(b)))
		p.ack(first, 1)
	}},
	"response: above the high watermark": {ErrResponse, func(p *scenario) {
		p.ack(p.send(plain("a")), 0)
	}},
	"response: before an already due record is readable": {ErrResponse, func(p *scenario) {
		p.ack(p.send(until("x", 900)), -1)
	}},
	"response: a plain batch as if it were staged": {ErrResponse, func(p *scenario) {
		p.ack(p.send(plain("a")), -1)
	}},
	"response: a scheduled batch as if it were plain": {ErrResponse, func(p *scenario) {
		p.ack(p.send(until("x", 2000)), 0)
	}},
	"response: a refused batch is acknowledged": {ErrResponse, func(p *scenario) {
		b := p.send(until("x", 2000))
		p.event(p.o.Refuse(b))
		p.ack(b, -1)
	}},
	"response: an acknowledged batch is refused": {ErrResponse, func(p *scenario) {
		b := p.send(until("x", 2000))
		p.ack(b, -1)
		p.event(p.o.Refuse(b))
	}},
	"response: a fetch goes above the high watermark": {ErrResponse, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.step = p.o.Step()
		p.end = 1
		p.event(p.o.Observe(0, p.watermarks()))
		p.read(0, direct(0, fetched(a)))
	}},
	"response: the high watermark is above the log's end": {ErrResponse, func(p *scenario) {
		p.hw = 1
		p.event(p.o.Observe(0, p.watermarks()))
	}},
}

var contentScenarios = scenarios{
	"content: another key": {ErrContent, func(p *scenario) {
		a := plain("a")
		p.send(a)
		s := fetched(a)
		s.key = []byte("other")
		p.store(1, direct(0, s))
	}},
	"content: an empty key instead of null": {ErrContent, func(p *scenario) {
		a := plain("a")
		a.Key = nil
		p.send(a)
		s := fetched(a)
		s.key = []byte{}
		p.store(1, direct(0, s))
	}},
	"content: a header is missing": {ErrContent, func(p *scenario) {
		a := plain("a")
		p.send(a)
		s := fetched(a)
		s.headers = nil
		p.store(1, direct(0, s))
	}},
	"content: another timestamp": {ErrContent, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, direct(0, atMs(fetched(a), 901)))
	}},
	"content: a control header is delivered": {ErrContent, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		s := due(x, 2000, "1.0.0")
		s.headers = slices.Insert(s.headers, 1, x.Headers[1])
		p.store(1, delivery(0, s))
	}},
	"content: a scheduled record goes to the partition log at once": {ErrContent, func(p *scenario) {
		x := until("x", 2000)
		p.send(x)
		p.store(1, direct(0, fetched(x)))
	}},
	"content: a plain record of a mixed batch in a delivery batch": {ErrContent, func(p *scenario) {
		a, x := plain("a"), until("x", 2000)
		p.send(a, x)
		p.store(1, delivery(0, asDelivery(a, "1.0.0")))
	}},
	"response: a plain record beside a scheduled one is not there": {ErrResponse, func(p *scenario) {
		p.ack(p.send(plain("a"), until("x", 2000)), -1)
	}},
	"content: a plain record in a delivery batch": {ErrContent, func(p *scenario) {
		a := plain("a")
		p.send(a)
		p.store(1, delivery(0, asDelivery(a, "1.0.0")))
	}},
	"content: a leader epoch that has not begun": {ErrContent, func(p *scenario) {
		a := plain("a")
		p.send(a)
		raw := direct(0, fetched(a))
		raw[15] = 2 // the last byte of the leader epoch, which the CRC does not cover
		p.store(1, raw)
	}},
	"position: one for two deliveries": {ErrPosition, func(p *scenario) {
		x, y := until("x", 2000), until("y", 2000)
		p.ack(p.send(x, y), -1)
		p.now = 2000
		p.store(2, delivery(0, due(x, 2000, "1.0.0"), due(y, 2000, "1.0.0")))
	}},
	"position: malformed": {ErrPosition, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		p.store(1, delivery(0, due(x, 2000, "1.0")))
	}},
	"position: missing": {ErrPosition, func(p *scenario) {
		x := until("x", 2000)
		p.ack(p.send(x), -1)
		p.now = 2000
		s := due(x, 2000, "1.0.0")
		s.headers = s.headers[:len(s.headers)-1]
		p.store(1, delivery(0, s))
	}},
	"batch: a flipped bit": {ErrBadBatch, func(p *scenario) {
		a := plain("a")
		p.send(a)
		raw := direct(0, fetched(a))
		raw[len(raw)-1] ^= 1
		p.store(1, raw)
	}},
	"batch: truncated": {ErrBadBatch, func(p *scenario) {
		a := plain("a")
		p.send(a)
		raw := direct(0, fetched(a))
		p.store(1, raw[:len(raw)-1])
	}},
	"batch: the record count is too high": {ErrBadBatch, func(p *scenario) {
		a := plain("a")
		p.send(a)
		raw := direct(0, fetched(a))
		raw[headBytes-1] = 2
		p.store(1, seal(raw))
	}},
	"test mistake: two records with one value": {ErrValueNotUnique, func(p *scenario) {
		p.send(plain("a"))
		p.send(plain("a"))
	}},
}
