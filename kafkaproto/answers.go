package kafkaproto

import (
	"context"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/clock"
)

// answerBudget bounds the memory of all answers that need more than the smallest buffer. Requests
// never hold it, and who holds it waits for nothing but a socket whose peer must keep its pace, so
// it cannot deadlock with budget.
type answerBudget struct {
	// shared is for fetched data, which takes what is free of it and never waits for more.
	shared *lane
	// pieces is for fetched data that is waited for, of a size that others have soon read.
	pieces *lane
	// short is for shorter answers of other APIs: a producer's must not wait for consumers. whole is
	// for larger ones, which cannot come in parts.
	short, whole *lane
}

// newAnswerBudget divides the bytes. One answer of each lane that is waited for may pass beside
// them.
func newAnswerBudget(bytes int64, c clock.Clock, relieve func(*lane, int)) *answerBudget {
	part := func(sixteenths int64) *lane {
		return &lane{bytes: bytes * sixteenths / 16, clock: c, relieve: relieve}
	}
	return &answerBudget{shared: part(10), pieces: part(2), short: part(1), whole: part(3)}
}

func (b *answerBudget) inUse() int64 {
	return b.shared.inUse() + b.pieces.inUse() + b.short.inUse() + b.whole.inUse()
}

// answerMemory is what one connection holds for its answers. It belongs to the connection's writer.
type answerMemory struct {
	budget *answerBudget
	taking *transfer // of the peer that reads them

	shared, pieces, short, whole charge
}

// TryAcquire implements api.Memory.
func (m *answerMemory) TryAcquire(n int64) bool {
	l := m.budget.shared
	if !l.try(&m.shared, n, 0) {
		l.askRelief()
		return false
	}
	m.taking.memory.CompareAndSwap(nil, l) // What is waited for by others counts first.
	return true
}

// Release implements api.Memory.
func (m *answerMemory) Release(n int64) {
	m.budget.shared.give(&m.shared, n)
	m.given()
}

// AcquirePiece implements api.Memory.
func (m *answerMemory) AcquirePiece(ctx context.Context, n int64) error {
	l, c := m.budget.pieces, &m.pieces
	switch {
	case n < api.FetchPieceBytes:
		l, c = m.budget.short, &m.short
	case n > api.FetchPieceBytes:
		l, c = m.budget.whole, &m.whole
	}
	m.taking.memory.Store(l)
	return l.take(ctx, c, n)
}

// ReleasePiece implements api.Memory.
func (m *answerMemory) ReleasePiece(n int64) {
	whole := min(n, m.whole.bytes)
	m.budget.whole.give(&m.whole, whole)
	short := min(n-whole, m.short.bytes)
	m.budget.short.give(&m.short, short)
	m.budget.pieces.give(&m.pieces, n-whole-short)
	m.given()
}

// given leaves the peer alone once nothing is held for it.
func (m *answerMemory) given() {
	if m.shared.bytes+m.pieces.bytes+m.short.bytes+m.whole.bytes == 0 {
		m.taking.memory.Store(nil)
	}
}
