package coordinator

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Options say what a coordinator keeps, and where. All fields must be set.
type Options[E Entity] struct {
	// Partitions is the number of partitions of the internal topic, one shard each. It must not change
	// over the life of the data.
	Partitions int32
	// OpenLog opens one partition of the topic. It is called from a loader goroutine, again after a
	// failure, and never twice at the same time for one partition.
	OpenLog func(partition int32) (Log, error)
	// Moves says that shards come and go with Lead and Resign. OpenLog is not called.
	Moves bool
	// Replay builds the entities of a shard, by id, from its log. It should end early with ctx.
	Replay func(ctx context.Context, s *Shard[E], log Log) (map[string]E, error)
	// Check looks after all entities of a shard, under its lock, every CheckPause while there are any.
	Check      func(s *Shard[E], fx *Effects)
	CheckPause time.Duration

	// Memory is the account of what the entities take. Coordinators may share it.
	Memory *memory.Account
	// WritesMax bounds the writes of one shard that wait for the disk.
	WritesMax int

	Clock  clock.Clock
	Logger *zap.Logger
}

// Runtime runs the shards of one coordinator.
type Runtime[E Entity] struct {
	o      Options[E]
	shards []atomic.Pointer[Shard[E]]

	loaders     chan struct{} // holds one for each shard that loads now
	ready       chan struct{} // closed by the loader of the last shard
	loadingLeft atomic.Int32
}

// Open starts to load every shard in the background; Ready tells when all are.
func Open[E Entity](o Options[E]) *Runtime[E] {
	r := &Runtime[E]{
		o: o, ready: make(chan struct{}), loaders: make(chan struct{}, loadersMax),
	}
	r.shards = make([]atomic.Pointer[Shard[E]], o.Partitions)
	r.loadingLeft.Store(o.Partitions)
	for p := range o.Partitions {
		if o.Moves {
			r.shards[p].Store(newAbsentShard(r, p))
		} else {
			r.shards[p].Store(newShard(r, p, nil))
		}
	}
	if o.Moves {
		close(r.ready)
		return r
	}
	for _, s := range r.Shards() {
		s.start()
	}
	return r
}

// Close answers every waiting request with ErrNotAvailable, stops all timers and waits for the
// goroutines. The logs stay with their owner, and must still answer: close the coordinator before
// them.
func (r *Runtime[E]) Close() {
	for _, s := range r.Shards() {
		s.close(errClosed)
	}
	for _, s := range r.Shards() {
		s.end()
	}
	for _, s := range r.Shards() {
		s.stop()
	}
}

// Ready is closed once every shard is loaded.
func (r *Runtime[E]) Ready() <-chan struct{} { return r.ready }

// Shards returns the shards by partition.
func (r *Runtime[E]) Shards() []*Shard[E] {
	all := make([]*Shard[E], len(r.shards))
	for i := range all {
		all[i] = r.shards[i].Load()
	}
	return all
}

// Shard returns that of one partition.
func (r *Runtime[E]) Shard(partition int32) *Shard[E] { return r.shards[partition].Load() }

// ShardFor returns the shard that keeps what has the id.
func (r *Runtime[E]) ShardFor(id string) *Shard[E] {
	return r.Shard(PartitionFor(id, r.o.Partitions))
}

// Update is Shard.Update for the entity of that id, which is the zero value if there is none.
func (r *Runtime[E]) Update(id string, transition func(fx *Effects, e E) error) error {
	s := r.ShardFor(id)
	return s.Update(func(fx *Effects) error { return transition(fx, s.find(id)) })
}

// Find returns the entity of that id, or the zero value. Only a transition in its shard may call
// it.
func (r *Runtime[E]) Find(id string) E { return r.ShardFor(id).find(id) }

// Add takes an entity in, unless there is no memory for a new one: ErrLimit. Only a transition for
// its id may call it. If nothing comes of the entity, it is forgotten at the end of the transition.
func (r *Runtime[E]) Add(fx *Effects, e E) error {
	takes := e.Memory()
	if err := fx.claim(e, takes, fx.memory.ClaimNew(takes)); err != nil {
		return err
	}
	r.ShardFor(e.ID()).mu.slots[e.ID()] = &slot[E]{entity: e}
	fx.Touch(e)
	return nil
}

// UpdateAll runs a transition for every entity, one shard after the other. It leaves out the shards
// that cannot serve, and then returns why the first of those that are here cannot.
func (r *Runtime[E]) UpdateAll(transition func(fx *Effects, e E)) error {
	var first error
	for _, s := range r.Shards() {
		err := s.Update(func(fx *Effects) error {
			for e := range s.All() {
				transition(fx, e)
			}
			return nil
		})
		if first == nil && !errors.Is(err, ErrNotCoordinator) {
			first = err
		}
	}
	return first
}

// Visit calls visit for every entity that is loaded, in no order, and returns how many shards are
// not loaded. It holds the lock of the entity's shard meanwhile, so visit must be quick and must
// not call the coordinator.
func (r *Runtime[E]) Visit(visit func(e E)) (shardsLoading int64) {
	for _, s := range r.Shards() {
		s.mu.Lock()
		if s.mu.log == nil && !errors.Is(s.mu.closed, ErrNotCoordinator) {
			shardsLoading++
		}
		for e := range s.All() {
			visit(e)
		}
		s.mu.Unlock()
	}
	return shardsLoading
}
