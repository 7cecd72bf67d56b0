package ids

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file begins new passes through the topic in the middle of the load, and of its faults. By then, many jobs have
// finished or were cancelled.

// startReplays adds the first queues, a reset and a later queue to the load.
func (r *run) startReplays(load *crew) {
	resetOne := r.newRand().IntN(2)
	for i, q := range r.queues {
		var steps []passStart
		if r.has(firstQueue) {
			steps = append(steps, r.create)
		}
		if r.has(resets) && i == resetOne {
			steps = append(steps, r.reset)
		}
		r.replay(load, q, steps...)
	}
	if r.has(laterQueue) {
		q := &queue{name: "later", isUnique: r.has(uniqueness) && chance(r.newRand(), 30)}
		r.queues = append(r.queues, q)
		r.replay(load, q, r.create)
	}
}

// passStart sends a request that begins a pass.
type passStart func(*rand.Rand, *queue) error

func (r *run) reset(rng *rand.Rand, q *queue) error {
	return r.call(rng, "/v1/shares/"+q.name+"/reset", object{"topic": topic, "to": "earliest"}, nil)
}

// replay begins a pass with each step, after a while.
func (r *run) replay(load *crew, q *queue, steps ...passStart) {
	rng := r.newRand()
	load.running.Go(func() {
		for _, begin := range steps {
			deadline, old := time.Now().Add(loadTime*2/3), r.addOldJobs(rng)
			r.awaitOps(4*opsPerSecond+rng.IntN(6*opsPerSecond), time.Until(deadline))
			r.endOldJobs(rng, old, deadline)
			r.changePass(rng, q, begin)
		}
	})
}

// changePass stops the queue's workers, and repeats the request until it succeeds.
func (r *run) changePass(rng *rand.Rand, q *queue, begin passStart) {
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
	time.Sleep(time.Until(quietAt)) // No event shows that a server has given up a request.
	g.Acked = r.now()
	if q.pass != nil {
		q.pass.IsAbandoned, g.Name = true, q.name+" after its reset"
	}
	r.beginPass(q, g)
}

// leftOut counts the jobs that a pass which matches has never got, although they were in the topic at its beginning.
func leftOut(r *run, matches func(g *idoracle.Group) bool) (n int) {
	for _, g := range r.history.Groups {
		n += count(r.history.Jobs, func(j idoracle.Job) bool {
			isTried := func(a idoracle.Attempt) bool { return a.Run == j.Run && a.Group == g.Name }
			return matches(&g) && j.Appended < g.Invoked && !slices.ContainsFunc(r.history.Attempts, isTried)
		})
	}
	return n
}

// revived counts the IDs whose cancelled or replaced jobs have run in a pass that matches, as completed ones do. The
// pass must have left out others.
func revived(matches func(g *idoracle.Group) bool) func(r *run) int {
	replayed := explainedByGroups(func(g *idoracle.Group) {
		if matches(g) {
			g.Invoked, g.Acked = 0, 0
		}
	})
	return func(r *run) int { return min(replayed(r), leftOut(r, matches)) }
}
