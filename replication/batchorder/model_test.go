package batchorder

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// flight is a batch between its client and its response.
type flight struct {
	sequence int
	turn     Turn
	err      error
}

// model is an idempotent producer, a connection and a partition. Like librdkafka, the producer awaits all
// responses after a refusal, resumes with its oldest batch, and takes a success for that of all earlier batches.
type model struct {
	order                           *Order
	sent, begun, appended, answered []flight
	log                             []int
	committed                       int
	next, acked                     int
	drains                          bool
}

const modelBatches = 12

func shift(queue *[]flight) flight {
	f := (*queue)[0]
	*queue = (*queue)[1:]
	return f
}

func (m *model) send() {
	inFlight := len(m.sent) + len(m.begun) + len(m.appended) + len(m.answered)
	if m.drains && inFlight == 0 {
		m.next, m.drains = m.acked, false
	}
	if !m.drains && inFlight < 5 && m.next < modelBatches {
		m.sent = append(m.sent, flight{sequence: m.next})
		m.next++
	}
}

// store applies Kafka's rule, by which an unknown producer may start at any sequence.
func (m *model) store(f flight) (err error) {
	isKnown, isRetry := len(m.log) > 0, slices.Contains(m.log, f.sequence)
	if isKnown && !isRetry && f.sequence != m.log[len(m.log)-1]+1 {
		err = producers.ErrOutOfOrderSequence
	}
	err = f.turn.CheckSequence(isKnown, err)
	if err == nil && !isRetry {
		m.log = append(m.log, f.sequence)
	}
	return err
}

// reelect ends the leadership and begins another, before the connection's writer has seen the failed acks.
func (m *model) reelect(r *rand.Rand) {
	m.log = m.log[:m.committed+r.IntN(len(m.log)-m.committed+1)]
	for i := range m.appended {
		m.appended[i].err = errRetriable
	}
}

func (m *model) step(r *rand.Rand, hasFaults bool) (response error) {
	switch n := r.IntN(5); {
	case hasFaults && r.IntN(20) == 0:
		m.reelect(r)
	case n == 0:
		m.send()
	case n == 1 && len(m.sent) > 0:
		f := shift(&m.sent)
		f.turn = m.order.Begin(Librdkafka, 1, header(1, 0, f.sequence))
		m.begun = append(m.begun, f)
	case n == 2 && len(m.begun) > 0:
		f := shift(&m.begun)
		f.err = errRetriable
		if !hasFaults || r.IntN(4) > 0 {
			f.err = m.store(f)
		}
		m.appended = append(m.appended, f)
	case n == 3 && len(m.appended) > 0:
		f := shift(&m.appended)
		if f.err == nil {
			m.committed = max(m.committed, slices.Index(m.log, f.sequence)+1)
		}
		f.turn.End(f.err == nil)
		m.answered = append(m.answered, f)
	case n == 4 && len(m.answered) > 0:
		f := shift(&m.answered)
		m.drains = m.drains || f.err != nil
		if f.err == nil {
			m.acked = f.sequence + 1
		}
		return f.err
	}
	return nil
}

func TestModel(t *testing.T) {
	for seed := range seeds.Many(2000) {
		r, m := rand.New(rand.NewPCG(seed, 0)), &model{order: newOrder()}
		for step := range 2000 {
			if err := m.step(r, step < 300); errors.Is(err, producers.ErrOutOfOrderSequence) {
				t.Fatalf("seed %d: the producer is made to raise its epoch", seed)
			}
			if m.acked > m.committed || len(m.log) > 0 && m.log[0] != 0 {
				t.Fatalf("seed %d: %d batches are acknowledged, but the log is %v", seed, m.acked, m.log)
			}
		}
		if m.acked != modelBatches || len(m.order.mu.streams) > 0 {
			t.Fatalf("seed %d: %d batches are acknowledged, and %v remains", seed, m.acked, m.order.mu.streams)
		}
	}
}
