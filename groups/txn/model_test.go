package txn

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
)

// The model: producers, two for each transactional id, do what clients do, in random order and not
// waiting for each other, on logs that may be slow or full, with crashes at any point. An oracle
// that knows only requests and answers checks what users rely on:
//
//   - every request is answered exactly once;
//   - a transaction ends once, and the same way in every partition, as its producer was told;
//   - no marker is written without a durable decision that says the same;
//   - who is fenced appends nothing more;
//   - in the end no transaction is open anywhere.

const (
	modelSteps      = 1200
	modelSeeds      = 40
	modelPartitions = 3
)

func TestModel(t *testing.T) {
	var sum happenings
	seeds := coordinatortest.Histories(t, modelSeeds, func(t *testing.T, seed uint64) {
		inWorld(t, nil, func(w *world) {
			m := newModel(w, seed, &sum)
			for m.step = range modelSteps {
				m.act()
				m.w.checkMemory()
			}
			m.finish()
		})
	})
	t.Logf("%+v", sum)
	if least := min(sum.commits, sum.aborts, sum.fences, sum.repeats, sum.crashes); least < seeds {
		t.Errorf("little happened in %d histories: %+v", seeds, sum)
	}
}

// happenings are counted over all histories.
type happenings struct{ commits, aborts, fences, repeats, crashes int }

// actor is one producer. What waits for an answer is the field that is not nil.
type actor struct {
	id    string
	bump  bool // a client that knows that epochs rise
	who   Producer
	tag   int // of its transaction, 0 without one
	added map[TopicPartition]bool
	// batches are appends that have entered and not appended yet.
	batches []batchUnderWay

	init  *answer[Response]
	add   *answer[error]
	at    TopicPartition // what add is for
	end   *answer[Response]
	fate  bool // what end asked for
	again bool // it has to ask once more: it does not know what became of that
	enter *answer[error]
	batch batchUnderWay // what enter is for
}

type batchUnderWay struct {
	at    TopicPartition
	who   Producer
	tag   int
	guard int
}

type model struct {
	w      *world
	rng    *rand.Rand
	step   int
	actors []*actor
	life   context.Context // of all connections, until the next crash
	cut    context.CancelFunc
	tags   int
	// promised is how transactions have to end: those that the coordinator confirmed.
	promised map[int]string
	// reign is the newest that was told to speak for a transactional id; who was before is fenced.
	reign map[string]Producer
	told  map[Producer]bool

	*happenings
}

func newModel(w *world, seed uint64, sum *happenings) *model {
	m := &model{
		w: w, rng: rand.New(rand.NewPCG(seed, 1)),
		promised: make(map[int]string), reign: make(map[string]Producer),
		told: make(map[Producer]bool), happenings: sum,
	}
	m.life, m.cut = context.WithCancel(w.T.Context())
	for i := range 6 {
		m.actors = append(m.actors, &actor{id: fmt.Sprint("x", i/2), bump: i%3 > 0, who: NoProducer})
	}
	w.parts.mu.check = func(marker Marker) {
		for _, id := range []string{"x0", "x1", "x2"} {
			if last := w.last(id); last != nil && last.producer == marker.Producer &&
				last.state.Prepared() && last.state.isCommit() == marker.Commit {
				return
			}
		}
		w.T.Errorf("step %d: marker %+v without a durable decision", m.step, marker)
	}
	return m
}

// act does one random thing.
func (m *model) act() {
	a := m.actors[m.rng.IntN(len(m.actors))]
	switch n := m.rng.IntN(200); {
	case n < 130:
		m.goOn(a)
	case n < 150:
		m.append(a)
	case n < 160:
		m.w.Clock.Advance(time.Duration(m.rng.IntN(3000)) * time.Millisecond)
	case n < 161:
		m.w.Clock.Advance(timeout)
	case n < 166:
		m.w.log.Hold()
	case n < 171:
		m.w.parts.set(true, nil)
	case n < 180:
		m.w.log.Free()
	case n < 189:
		m.w.parts.set(false, nil)
	case n < 190:
		m.w.log.Refuse(errors.New("no space"))
	case n < 191:
		m.w.parts.set(false, errors.New("offline"))
	case n < 193:
		// An operator aborts what is open.
		m.w.C.Init(InitRequest{
			TransactionalID: a.id, Timeout: timeout, Expected: NoProducer,
		}, func(Response) {})
	case n < 194:
		m.restart()
	}
	m.w.Settle()
	m.harvest()
}

// goOn takes the next step of a producer's life. One that waits for an answer may give up waiting
// for the answer of a batch, as clients do, but of nothing else.
func (m *model) goOn(a *actor) {
	switch n := m.rng.IntN(10); {
	case a.init != nil || a.add != nil || a.end != nil:
	case a.again:
		m.repeats++
		m.end(a, a.fate)
	case a.who == NoProducer:
		if m.rng.IntN(10) == 0 {
			m.claim(a, NoProducer)
		}
	case n == 0 && m.rng.IntN(5) == 0:
		m.claim(a, a.who)
	case a.enter != nil && n > 0:
	case a.tag != 0 && n < 4:
		m.end(a, n > 0 && a.enter == nil && len(a.batches) == 0)
	case a.enter != nil:
	default:
		m.produce(a)
	}
}

func (m *model) claim(a *actor, expected Producer) {
	a.init, a.tag, a.who = coordinatortest.NewAnswer[Response](m.w.T), 0, NoProducer
	m.w.C.Init(InitRequest{TransactionalID: a.id, Timeout: timeout, Expected: expected}, a.init.Reply)
}

func (m *model) produce(a *actor) {
	if a.tag == 0 {
		m.tags++
		a.tag, a.added = m.tags, make(map[TopicPartition]bool)
	}
	a.at = tp(int32(m.rng.IntN(modelPartitions)))
	r := PartitionsRequest{a.id, a.who, []TopicPartition{a.at}, false}
	if !a.bump && !a.added[a.at] && m.rng.IntN(20) > 0 {
		a.add = coordinatortest.NewAnswer[error](m.w.T)
		m.w.C.AddPartitions(r, a.add.Reply)
		return
	}
	enter, life, mayAdd := coordinatortest.NewAnswer[error](m.w.T), m.life, a.bump
	a.enter, a.batch = enter, batchUnderWay{a.at, a.who, a.tag, noGuard}
	if !a.bump {
		a.batch.guard = m.w.parts.guard(a.at)
	}
	// It ends with its answer or with the connection.
	go func() { enter.Reply(m.w.C.Enter(life, r, mayAdd)) }()
}

func (m *model) end(a *actor, commit bool) {
	a.end, a.fate = coordinatortest.NewAnswer[Response](m.w.T), commit
	m.w.C.End(EndRequest{
		TransactionalID: a.id, Producer: a.who, Commit: commit, BumpEpoch: a.bump,
	}, a.end.Reply)
}

// append lets a batch that has entered reach its partition.
func (m *model) append(a *actor) {
	if len(a.batches) == 0 {
		return
	}
	b := a.batches[0]
	a.batches = a.batches[1:]
	err := m.w.parts.append(b.at, b.who, b.tag, b.guard)
	// One epoch more is the producer's own, which it gets before the markers are written.
	if now := m.reign[a.id]; err == nil && now.ID == b.who.ID && now.Epoch > b.who.Epoch+1 {
		m.fail("%+v appends for %s, which belongs to %+v", b.who, a.id, now)
	}
}

// harvest takes the answers that have come.
func (m *model) harvest() {
	for _, a := range m.actors {
		if a.init != nil && a.init.IsThere() {
			r := a.init.Get()
			a.init = nil
			if r.Err == nil {
				m.reigns(a, r.Producer)
			}
		}
		if a.add != nil && a.add.IsThere() {
			err := a.add.Get()
			a.add = nil
			a.added[a.at] = err == nil
			m.heard(a, err)
		}
		if a.enter != nil && a.enter.IsThere() {
			if err := a.enter.Get(); err == nil {
				a.batches = append(a.batches, a.batch)
			} else {
				m.heard(a, err)
			}
			a.enter = nil
		}
		if a.end != nil && a.end.IsThere() {
			m.hasEnded(a, a.end.Get())
		}
	}
}

// reigns notes who speaks for a transactional id from now on.
func (m *model) reigns(a *actor, p Producer) {
	if m.told[p] {
		m.fail("two producers of %s are %+v", a.id, p)
	}
	m.told[p] = true
	a.who = p
	if last := m.reign[a.id]; p.ID > last.ID || (p.ID == last.ID && p.Epoch > last.Epoch) {
		m.reign[a.id] = p
	}
}

// heard does what a client does about an error.
func (m *model) heard(a *actor, err error) {
	switch {
	case errors.Is(err, ErrProducerFenced), errors.Is(err, ErrInvalidProducerIDMapping):
		m.fences++
		a.who, a.tag = NoProducer, 0
	case err != nil && !errors.Is(err, ErrConcurrentTransactions):
		a.at = TopicPartition{}
	}
}

func (m *model) hasEnded(a *actor, r Response) {
	a.end, a.again = nil, false
	if r.Err != nil {
		m.heard(a, r.Err)
		if errors.Is(r.Err, ErrInvalidState) {
			a.who, a.tag = NoProducer, 0 // nothing was added
		}
		a.again = a.who != NoProducer
		return
	}
	m.promised[a.tag] = verb(a.fate)
	if a.fate {
		m.commits++
	} else {
		m.aborts++
	}
	a.tag = 0
	if a.bump {
		m.reigns(a, r.Producer)
	}
}

// restart is a stop in good order or a crash.
func (m *model) restart() {
	m.crashes++
	m.cut()
	m.w.Close()
	m.w.Settle()
	if m.rng.IntN(4) > 0 {
		m.w.log.Crash(m.rng)
		m.w.parts.crash(m.rng)
	}
	for _, a := range m.actors {
		// Answers that came before the end count; the batches under way are lost with the process.
		m.harvest()
		a.init, a.add, a.enter, a.batches = nil, nil, nil, nil
		a.again = a.again || a.end != nil
		a.end = nil
	}
	m.life, m.cut = context.WithCancel(m.w.T.Context())
	m.w.log.Free()
	m.w.parts.set(false, nil)
	m.w.Open()
}

// finish lets everything settle and looks at what is in the partitions.
func (m *model) finish() {
	m.w.log.Free()
	m.w.parts.set(false, nil)
	m.w.Settle()
	m.harvest()
	for _, a := range m.actors {
		for len(a.batches) > 0 {
			m.append(a)
		}
	}
	for range 20 {
		m.w.Advance(CheckDefault)
	}
	m.harvest()
	for _, a := range m.actors {
		if a.init != nil || a.add != nil || a.end != nil || a.enter != nil {
			m.fail("a request is not answered")
		}
	}
	fates := make(map[int]string)
	for p := range int32(modelPartitions) {
		for tag, end := range m.w.parts.ends(tp(p)) {
			if fates[tag] == "" {
				fates[tag] = end
			}
			if end == "open" || end != fates[tag] || (m.promised[tag] != "" && m.promised[tag] != end) {
				m.fail("partition %d: transaction %d ended with %q, elsewhere with %q, promised was %q",
					p, tag, end, fates[tag], m.promised[tag])
			}
		}
	}
	m.cut()
}

func (m *model) fail(format string, args ...any) {
	m.w.T.Helper()
	m.w.T.Fatalf("step %d: "+format, append([]any{m.step}, args...)...)
}
