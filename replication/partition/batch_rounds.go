package partition

import "github.com/chronosdb/chronosdb/log/base/lockorder"

// batchRounds lets a reader wait for the batches that are between their lookup and their append,
// without waiting for later ones.
type batchRounds struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// batches counts them by the round in which they began. Each reader starts a round.
		batches map[int]int
		round   int
	}
}

// enter registers a batch before its lookup. The caller calls leave after the append.
func (r *batchRounds) enter() (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.batches == nil {
		r.mu.batches = map[int]int{}
	}
	round := r.mu.round
	r.mu.batches[round]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.batches[round]--
		if r.mu.batches[round] == 0 {
			delete(r.mu.batches, round)
		}
	}
}

// endRound returns a function that reports whether all batches that have entered so far have left.
func (r *batchRounds) endRound() (haveLeft func() bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.mu.round
	r.mu.round++
	return func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		for round := range r.mu.batches {
			if round <= last {
				return false
			}
		}
		return true
	}
}
