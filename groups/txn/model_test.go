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

// In this model test, two producers per transactional ID send concurrent requests in random order.
// The logs may be slow or full, and crashes happen at any point. An oracle that sees only requests
// and responses checks these properties:
//
//   - Every request gets exactly one response.
//   - A transaction ends once, with the outcome reported to its producer, in every partition.
//   - No marker is written without a matching durable decision.
//   - A fenced producer cannot append.
//   - At the end, no transaction is open.

const (
	modelSteps      = 1200
	modelSeeds      = 40
	modelPartitions = 3
)

func TestModel(t *testing.T) {
	var sum eventCounts
	seeds := coordinatortest.Histories(t, modelSeeds, func(t *testing.T, seed uint64) {
		withHarness(t, nil, func(w *harness) {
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
		t.Errorf("too few events in %d histories: %+v", seeds, sum)
	}
}

// eventCounts counts events over all histories.
type eventCounts struct{ commits, aborts, fences, repeats, crashes int }

// actor is one producer. A non-nil response field means that the request is in flight.
type actor struct {
	id       string
	bump     bool // the client supports KIP-890
	producer Producer
	tag      int // number of its transaction, or 0
	added    map[TopicPartition]bool
	// batches have been verified by the coordinator but not appended yet.
	batches []inFlightBatch

	init      *response[Response]
	add       *response[error]
	at        TopicPartition // partition of the add request
	end       *response[Response]
	isCommit  bool // outcome that the end request asked for
	mustRetry bool // the result of EndTxn is unknown, so it must be retried
	verify    *response[error]
	batch     inFlightBatch // batch of the verify request
}

type inFlightBatch struct {
	at       TopicPartition
	producer Producer
	tag      int
	guard    int
}

type model struct {
	w      *harness
	rng    *rand.Rand
	step   int
	actors []*actor
	ctx    context.Context // context of all connections, cancelled by a crash
	cancel context.CancelFunc
	tags   int
	// promised holds the outcome of each transaction that the coordinator has confirmed.
	promised map[int]string
	// current holds the newest producer of each transactional ID. Earlier producers are fenced.
	current map[string]Producer
	issued  map[Producer]bool

	*eventCounts
}

func newModel(w *harness, seed uint64, sum *eventCounts) *model {
	m := &model{
		w: w, rng: rand.New(rand.NewPCG(seed, 1)),
		promised: make(map[int]string), current: make(map[string]Producer),
		issued: make(map[Producer]bool), eventCounts: sum,
	}
	m.ctx, m.cancel = context.WithCancel(w.T.Context())
	for i := range 6 {
		m.actors = append(m.actors, &actor{id: fmt.Sprint("x", i/2), bump: i%3 > 0, producer: NoProducer})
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

// act performs one random operation.
func (m *model) act() {
	a := m.actors[m.rng.IntN(len(m.actors))]
	switch n := m.rng.IntN(200); {
	case n < 130:
		m.sendNext(a)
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
		m.w.log.Heal()
	case n < 189:
		m.w.parts.set(false, nil)
	case n < 190:
		m.w.log.Reject(errors.New("no space"))
	case n < 191:
		m.w.parts.set(false, errors.New("offline"))
	case n < 193:
		// An operator aborts the open transaction.
		m.w.C.Init(InitRequest{
			TransactionalID: a.id, Timeout: timeout, Expected: NoProducer,
		}, func(Response) {})
	case n < 194:
		m.restart()
	}
	m.w.WaitIdle()
	m.collectResponses()
}

// sendNext sends a producer's next request. Like a real client, the producer may stop waiting for a
// batch, but not for any other response.
func (m *model) sendNext(a *actor) {
	switch n := m.rng.IntN(10); {
	case a.init != nil || a.add != nil || a.end != nil:
	case a.mustRetry:
		m.repeats++
		m.end(a, a.isCommit)
	case a.producer == NoProducer:
		if m.rng.IntN(10) == 0 {
			m.initProducer(a, NoProducer)
		}
	case n == 0 && m.rng.IntN(5) == 0:
		m.initProducer(a, a.producer)
	case a.verify != nil && n > 0:
	case a.tag != 0 && n < 4:
		m.end(a, n > 0 && a.verify == nil && len(a.batches) == 0)
	case a.verify != nil:
	default:
		m.produce(a)
	}
}

func (m *model) initProducer(a *actor, expected Producer) {
	a.init, a.tag, a.producer = coordinatortest.NewResponse[Response](m.w.T), 0, NoProducer
	m.w.C.Init(InitRequest{TransactionalID: a.id, Timeout: timeout, Expected: expected}, a.init.Reply)
}

func (m *model) produce(a *actor) {
	if a.tag == 0 {
		m.tags++
		a.tag, a.added = m.tags, make(map[TopicPartition]bool)
	}
	a.at = tp(int32(m.rng.IntN(modelPartitions)))
	r := PartitionsRequest{a.id, a.producer, []TopicPartition{a.at}, false}
	if !a.bump && !a.added[a.at] && m.rng.IntN(20) > 0 {
		a.add = coordinatortest.NewResponse[error](m.w.T)
		m.w.C.AddPartitions(r, a.add.Reply)
		return
	}
	verify, ctx, mayAdd := coordinatortest.NewResponse[error](m.w.T), m.ctx, a.bump
	a.verify, a.batch = verify, inFlightBatch{a.at, a.producer, a.tag, noGuard}
	if !a.bump {
		a.batch.guard = m.w.parts.guard(a.at)
	}
	// The goroutine exits with the response or when the connection closes.
	go func() { verify.Reply(m.w.C.VerifyOrAdd(ctx, r, mayAdd)) }()
}

func (m *model) end(a *actor, commit bool) {
	a.end, a.isCommit = coordinatortest.NewResponse[Response](m.w.T), commit
	m.w.C.End(EndRequest{
		TransactionalID: a.id, Producer: a.producer, Commit: commit, BumpEpoch: a.bump,
	}, a.end.Reply)
}

// append delivers a verified batch to its partition.
func (m *model) append(a *actor) {
	if len(a.batches) == 0 {
		return
	}
	b := a.batches[0]
	a.batches = a.batches[1:]
	err := m.w.parts.append(b.at, b.producer, b.tag, b.guard)
	// Allow a difference of one epoch, because the producer gets its next epoch before the markers are
	// written.
	if now := m.current[a.id]; err == nil && now.ID == b.producer.ID && now.Epoch > b.producer.Epoch+1 {
		m.fail("%+v appends for %s, which belongs to %+v", b.producer, a.id, now)
	}
}

// collectResponses handles the responses that have arrived.
func (m *model) collectResponses() {
	for _, a := range m.actors {
		if a.init != nil && a.init.HasArrived() {
			r := a.init.Get()
			a.init = nil
			if r.Err == nil {
				m.setProducer(a, r.Producer)
			}
		}
		if a.add != nil && a.add.HasArrived() {
			err := a.add.Get()
			a.add = nil
			a.added[a.at] = err == nil
			m.handleError(a, err)
		}
		if a.verify != nil && a.verify.HasArrived() {
			if err := a.verify.Get(); err == nil {
				a.batches = append(a.batches, a.batch)
			} else {
				m.handleError(a, err)
			}
			a.verify = nil
		}
		if a.end != nil && a.end.HasArrived() {
			m.handleEnd(a, a.end.Get())
		}
	}
}

// setProducer records the producer ID and epoch that a client has received, and checks that they
// are unique.
func (m *model) setProducer(a *actor, p Producer) {
	if m.issued[p] {
		m.fail("two producers of %s are %+v", a.id, p)
	}
	m.issued[p] = true
	a.producer = p
	if last := m.current[a.id]; p.ID > last.ID || (p.ID == last.ID && p.Epoch > last.Epoch) {
		m.current[a.id] = p
	}
}

// handleError reacts to an error as a real client would.
func (m *model) handleError(a *actor, err error) {
	switch {
	case errors.Is(err, ErrProducerFenced), errors.Is(err, ErrInvalidProducerIDMapping):
		m.fences++
		a.producer, a.tag = NoProducer, 0
	case err != nil && !errors.Is(err, ErrConcurrentTransactions):
		a.at = TopicPartition{}
	}
}

func (m *model) handleEnd(a *actor, r Response) {
	a.end, a.mustRetry = nil, false
	if r.Err != nil {
		m.handleError(a, r.Err)
		if errors.Is(r.Err, ErrInvalidState) {
			a.producer, a.tag = NoProducer, 0 // nothing was added
		}
		a.mustRetry = a.producer != NoProducer
		return
	}
	m.promised[a.tag] = outcomeName(a.isCommit)
	if a.isCommit {
		m.commits++
	} else {
		m.aborts++
	}
	a.tag = 0
	if a.bump {
		m.setProducer(a, r.Producer)
	}
}

// restart restarts the coordinator after a clean shutdown or a crash.
func (m *model) restart() {
	m.crashes++
	m.cancel()
	m.w.Close()
	m.w.WaitIdle()
	if m.rng.IntN(4) > 0 {
		m.w.log.Crash(m.rng)
		m.w.parts.crash(m.rng)
	}
	for _, a := range m.actors {
		// Responses that arrived before the stop count. In-flight batches are lost with the process.
		m.collectResponses()
		a.init, a.add, a.verify, a.batches = nil, nil, nil, nil
		a.mustRetry = a.mustRetry || a.end != nil
		a.end = nil
	}
	m.ctx, m.cancel = context.WithCancel(m.w.T.Context())
	m.w.log.Heal()
	m.w.parts.set(false, nil)
	m.w.Open()
}

// finish lets all transactions end and checks their outcomes in the partitions.
func (m *model) finish() {
	m.w.log.Heal()
	m.w.parts.set(false, nil)
	m.w.WaitIdle()
	m.collectResponses()
	for _, a := range m.actors {
		for len(a.batches) > 0 {
			m.append(a)
		}
	}
	for range 20 {
		m.w.Advance(CheckDefault)
	}
	m.collectResponses()
	for _, a := range m.actors {
		if a.init != nil || a.add != nil || a.end != nil || a.verify != nil {
			m.fail("a request got no response")
		}
	}
	outcomes := make(map[int]string)
	for p := range int32(modelPartitions) {
		for tag, end := range m.w.parts.ends(tp(p)) {
			if outcomes[tag] == "" {
				outcomes[tag] = end
			}
			if end == "open" || end != outcomes[tag] || (m.promised[tag] != "" && m.promised[tag] != end) {
				m.fail("partition %d: transaction %d ended with %q, elsewhere with %q, promised was %q",
					p, tag, end, outcomes[tag], m.promised[tag])
			}
		}
	}
	m.cancel()
}

func (m *model) fail(format string, args ...any) {
	m.w.T.Helper()
	m.w.T.Fatalf("step %d: "+format, append([]any{m.step}, args...)...)
}
