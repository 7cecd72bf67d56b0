package ids

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file lets a running job send its own successor, so that the replacement certainly finds it running.

// successorsMax bounds the successors with one ID, and so the orders that the oracle has to try.
const successorsMax = 2

// succession is a record that a worker has sent during an attempt.
type succession struct {
	during idoracle.Attempt
	sent   *idoracle.Op
}

func (r *run) sendSuccessor(rng *rand.Rand, a idoracle.Attempt) {
	if !r.loading.TryRLock() {
		return
	}
	defer r.loading.RUnlock()
	id, ok := r.claimSuccessor(a.Value)
	if !ok {
		return
	}
	s, partition := r.newPut(id, "successor of "+a.Value), r.pickPartition(rng)
	s.key = keyIn(rng, partition)
	if chance(rng, 60) {
		s.delay(between(rng, 5*time.Millisecond, time.Second).Truncate(time.Millisecond))
	}
	r.postRecord(rng, s, partition)
	r.mu.Lock()
	r.successions = append(r.successions, succession{a, s.Op})
	r.mu.Unlock()
	if chance(rng, 20) { // A failover may then come before the attempt's end.
		r.awaitOps(rng.IntN(opsPerSecond), lockTime/3)
	}
}

// claimSuccessor returns the ID of a record, if the clients compete for it and it may have another successor.
func (r *run) claimSuccessor(value string) (id string, ok bool) {
	r.mu.Lock()
	if i := slices.IndexFunc(r.ops, func(o *idoracle.Op) bool { return o.Value == value }); i >= 0 {
		id = r.ops[i].ID
	}
	r.mu.Unlock()
	r.plan.mu.Lock()
	defer r.plan.mu.Unlock()
	r.plan.successors[id]++
	return id, id != "" && id[0] == 'k' && r.plan.successors[id] <= successorsMax
}

// sparedJobs counts the jobs that have run again after they had replaced themselves, outside a unique queue.
func sparedJobs(r *run) int {
	return count(r.successions, func(s succession) bool {
		isUnique := func(g idoracle.Group) bool { return g.Name == s.during.Group && g.IsUnique }
		isRetry := func(a idoracle.Attempt) bool {
			return a.Run == s.during.Run && a.Group == s.during.Group && s.sent.Acked != 0 && a.Began > s.sent.Acked
		}
		return !slices.ContainsFunc(r.history.Groups, isUnique) && slices.ContainsFunc(r.history.Attempts, isRetry)
	})
}
