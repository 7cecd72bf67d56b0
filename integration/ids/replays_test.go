package ids

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/chronosdb/chronosdb/integration/idoracle"
)

// This file begins new passes through the topic in the middle of the load, and of its faults. By then, many jobs have
// finished or were cancelled.

// startReplays adds a reset and a later queue to the load.
func (r *run) startReplays(load *crew) {
	if r.has(resets) {
		r.replay(load, r.queues[r.newRand().IntN(2)], r.reset)
	}
	if r.has(laterQueue) {
		q := &queue{name: "later", isUnique: r.has(uniqueness) && chance(r.newRand(), 30)}
		r.queues = append(r.queues, q)
		r.replay(load, q, r.create)
	}
}

func (r *run) reset(rng *rand.Rand, q *queue) error {
	return r.call(rng, "/v1/shares/"+q.name+"/reset", object{"topic": topic, "to": "earliest"}, nil)
}

// replay stops the queue's workers once, and repeats a request that begins a pass until it succeeds.
func (r *run) replay(load *crew, q *queue, begin func(*rand.Rand, *queue) error) {
	rng := r.newRand()
	load.running.Go(func() {
		time.Sleep(between(rng, loadTime/4, loadTime*2/3))
		q.mu.Lock()
		defer q.mu.Unlock()
		g := idoracle.Group{Name: q.name, Invoked: r.now()}
		var quietAt time.Time // By then, no failed request can begin yet another pass.
		if err := persist(func() error {
			err := begin(rng, q)
			if err != nil && !errors.Is(err, errNotSent) {
				quietAt = time.Now().Add(quietTime)
			}
			return err
		}); err != nil {
			r.t.Errorf("seed %d %v: begin a pass of the queue %s: %v", r.seed, r.features, q.name, err)
		}
		time.Sleep(time.Until(quietAt))
		g.Acked = r.now()
		if q.pass != nil {
			q.pass.IsAbandoned, g.Name = true, q.name+" after its reset"
		}
		r.beginPass(q, g)
	})
}

// revived counts the IDs whose cancelled or replaced jobs have run in a pass that matches.
func revived(matches func(g *idoracle.Group) bool) func(r *run) int {
	return explainedByGroups(func(g *idoracle.Group) {
		if matches(g) {
			g.Invoked, g.Acked = 0, 0
		}
	})
}
