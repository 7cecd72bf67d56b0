package budget

import "sync/atomic"

// Pool is an amount that several members share. No member waits for another, so one that is stuck
// cannot stop the rest. A member may hold half of what the others leave, and at least an equal part
// of the pool. Busy members therefore converge on equal amounts, and a fixed set of members holds
// less than twice the pool. It is safe for concurrent use.
type Pool struct {
	total         int64
	used, members atomic.Int64
}

// NewPool returns a pool of the given size.
func NewPool(total int) *Pool { return &Pool{total: int64(total)} }

// Used returns the amount that all members hold.
func (p *Pool) Used() int { return int(p.used.Load()) }

// Join adds a member, which must call Leave once.
func (p *Pool) Join() *Share {
	p.members.Add(1)
	return &Share{pool: p}
}

// Share is one member's part of a Pool.
type Share struct {
	pool *Pool
	held atomic.Int64
}

// Limit returns the amount that the member may hold now.
func (s *Share) Limit() int {
	p := s.pool
	others := p.used.Load() - s.held.Load()
	return int(max((p.total-others)/2, p.total/max(p.members.Load(), 1), 1))
}

// Held returns the amount of the last call of Hold.
func (s *Share) Held() int { return int(s.held.Load()) }

// Hold sets the amount that the member holds.
func (s *Share) Hold(n int) {
	if change := int64(n) - s.held.Swap(int64(n)); change != 0 {
		s.pool.used.Add(change)
	}
}

// Leave returns the member's amount to the pool.
func (s *Share) Leave() {
	s.Hold(0)
	s.pool.members.Add(-1)
}
