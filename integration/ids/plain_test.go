package ids

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file mixes plain records with those that a transaction or a pause holds, although they are due at once.

const pauseTimeMax = 1500 * time.Millisecond

// allowsPlain keeps aborted records from a joined group, which has Kafka's isolation level and would run them.
func (r *run) allowsPlain(door string) bool {
	return !r.has(joinedGroup) || !strings.Contains(door, "transaction")
}

func (r *run) plainStep(rng *rand.Rand, door string, partition int32) step {
	s := r.newPut("", fmt.Sprint(door, ", partition ", partition))
	s.IsPlain, s.schedule, s.key = true, nil, keyIn(rng, partition)
	return s
}

// heldAndPlain returns two records of one key. Only the first has an ID, which no other operation has.
func (r *run) heldAndPlain(rng *rand.Rand, door string, partition int32) []step {
	plain := r.plainStep(rng, door, partition)
	held := r.newPut("", plain.Door)
	held.key = plain.key
	return []step{held, plain}
}

func (r *run) pause(rng *rand.Rand) {
	if errors.Is(r.call(rng, "/v1/topics/"+topic+"/pause", object{}, nil), errNotSent) {
		return
	}
	r.awaitOps(rng.IntN(opsPerSecond*3/2), pauseTimeMax)
	if err := persist(func() error { return r.resume(rng) }); err != nil {
		r.t.Errorf("seed %d %v: resume the topic: %v", r.seed, r.features, err)
	}
}

func (r *run) resume(rng *rand.Rand) error {
	return r.call(rng, "/v1/topics/"+topic+"/resume", object{}, nil)
}

// plainBehindHeld counts the plain records that a producer has sent after one with an ID and without a delay.
func plainBehindHeld(r *run) (n int) {
	for i, o := range r.history.Ops {
		isHeld := func(e idoracle.Op) bool { return e.Stream == o.Stream && e.IsImmediate && !e.IsPlain }
		mayWait := o.Transaction != "" || r.has(pauses) && o.Stream != ""
		if o.IsPlain && o.Acked != 0 && mayWait && slices.ContainsFunc(r.history.Ops[:i], isHeld) {
			n++
		}
	}
	return n
}

// heldPlainRecords counts the plain records outside transactions that were staged, which has given them a position.
func heldPlainRecords(r *run) int {
	return count(r.history.Ops, func(o idoracle.Op) bool {
		wasStaged := func(j idoracle.Job) bool { return j.Value == o.Value && j.Position != "" }
		return o.IsPlain && o.Transaction == "" && slices.ContainsFunc(r.history.Jobs, wasStaged)
	})
}
