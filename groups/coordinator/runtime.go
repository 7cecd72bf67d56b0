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

// Options configures a Runtime. There are no defaults.
type Options[E Entity] struct {
	// Partitions is the number of partitions of the internal topic, one shard each. It must not change
	// over the life of the data.
	Partitions int32
	// OpenLog opens one partition of the topic. It is called from a loader goroutine, again after a
	// failure, and never twice at the same time for one partition.
	OpenLog func(partition int32) (Log, error)
	// Clustered means that Lead and Resign load and unload the shards. OpenLog is then not called.
	Clustered bool
	// Replay rebuilds the entities of a shard from its log, keyed by ID. It should return early if ctx
	// ends.
	Replay func(ctx context.Context, s *Shard[E], log Log) (map[string]E, error)
	// Check does periodic maintenance under the shard's lock. It runs every CheckInterval while the
	// shard has entities.
	Check         func(s *Shard[E], fx *Effects)
	CheckInterval time.Duration

	// Memory accounts for the memory of the entities. Coordinators may share it.
	Memory *memory.Account
	// WritesMax limits the in-flight writes of one shard.
	WritesMax int

	Clock  clock.Clock
	Logger *zap.Logger
}

// Runtime runs the shards of one coordinator.
type Runtime[E Entity] struct {
	o      Options[E]
	shards []atomic.Pointer[Shard[E]]

	loaders     chan struct{} // semaphore for concurrent loads
	ready       chan struct{} // closed by the loader of the last shard
	loadingLeft atomic.Int32
}

// Open starts loading all shards in the background, unless Clustered is set. See Ready.
func Open[E Entity](o Options[E]) *Runtime[E] {
	r := &Runtime[E]{
		o: o, ready: make(chan struct{}), loaders: make(chan struct{}, loadersMax),
	}
	r.shards = make([]atomic.Pointer[Shard[E]], o.Partitions)
	r.loadingLeft.Store(o.Partitions)
	for p := range o.Partitions {
		if o.Clustered {
			r.shards[p].Store(newAbsentShard(r, p))
		} else {
			r.shards[p].Store(newShard(r, p, nil))
		}
	}
	if o.Clustered {
		close(r.ready)
		return r
	}
	for _, s := range r.Shards() {
		s.start()
	}
	return r
}

// Close fails all waiting requests with ErrNotAvailable, stops the timers and waits for the
// goroutines. It does not close the logs, which must stay usable until it returns.
func (r *Runtime[E]) Close() {
	for _, s := range r.Shards() {
		s.close(errClosed)
	}
	for _, s := range r.Shards() {
		s.cancel()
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

// Shard returns the shard of a partition.
func (r *Runtime[E]) Shard(partition int32) *Shard[E] { return r.shards[partition].Load() }

// ShardFor returns the shard that holds id.
func (r *Runtime[E]) ShardFor(id string) *Shard[E] {
	return r.Shard(PartitionFor(id, r.o.Partitions))
}

// Update calls Shard.Update on the shard of id. It passes the entity to transition, or the zero
// value if there is none.
func (r *Runtime[E]) Update(id string, transition func(fx *Effects, e E) error) error {
	s := r.ShardFor(id)
	return s.Update(func(fx *Effects) error { return transition(fx, s.find(id)) })
}

// Find returns the entity with the given ID, or the zero value. The caller must hold the lock of
// its shard.
func (r *Runtime[E]) Find(id string) E { return r.ShardFor(id).find(id) }

// Add adds a new entity, or returns ErrLimit at the memory limit. It must be called from a
// transition of the entity's shard. The entity is removed again if it holds no state at the end of
// the transition.
func (r *Runtime[E]) Add(fx *Effects, e E) error {
	usage := e.Memory()
	if err := fx.reserveFor(fx.claimant, e, usage, true); err != nil {
		return err
	}
	if err := fx.recordReservation(e, usage, fx.memory.ReserveNew(usage)); err != nil {
		return err
	}
	r.ShardFor(e.ID()).mu.slots[e.ID()] = &slot[E]{entity: e, owner: fx.claimant}
	fx.Touch(e)
	return nil
}

// UpdateAll runs a transition for every entity, shard by shard. It skips unavailable shards and
// returns the first of their errors, ignoring the shards that this broker does not lead.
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

// LoadError returns why a shard has failed to load, or nil if none has.
func (r *Runtime[E]) LoadError() (err error) {
	for _, s := range r.Shards() {
		s.mu.Lock()
		if err == nil && errors.Is(s.availableLocked(), ErrNotAvailable) {
			err = s.mu.loadErr
		}
		s.mu.Unlock()
	}
	return err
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
