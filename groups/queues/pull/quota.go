package pull

import (
	"maps"
	"time"
)

// throttle returns how long the queue must take no jobs. Like a Kafka connection, a queue waits
// once for its user's quota, and then gets one take. Its polls thus neither rush in together, nor
// starve while the user's other clients keep the quota exceeded.
func (q *pollQueue) throttle(r *Request) time.Duration { return q.charge(r, 0) }

// charge is like throttle, after it has charged the bytes of a take.
func (q *pollQueue) charge(r *Request, bytes int) time.Duration {
	if r.Charge == nil {
		return 0
	}
	n, wait := q.g.n, r.Charge(bytes)
	if wait <= 0 {
		q.turnAt.Store(nil)
		return 0
	}
	now, turn := n.now(), q.turnAt.Load()
	if turn == nil || bytes > 0 {
		turn = new(now + wait)
		q.turnAt.Store(turn)
	}
	return min(wait, *turn-now)
}

// PollsByUser returns the number of polls in progress by principal.
func (n *Node) PollsByUser() map[string]int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.mu.pollsBy)
}
