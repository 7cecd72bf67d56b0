package coordinator

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// In a cluster a shard is with whoever leads its partition. Each leadership has a Shard of its own,
// loaded from the log: a write that has failed for the one before may be there all the same.

// LedLog is a Log in one leader epoch. It takes nothing once that is over.
type LedLog interface {
	Log
	// IsLed says that this node has not heard of the epoch's end.
	IsLed() bool
	// Confirm returns nil if the epoch was not over when it was called. It asks other nodes.
	Confirm(ctx context.Context) error
}

// Lead loads a shard anew, from the log of a leadership. Lead, Resign and Close are called one at a
// time.
func (r *Runtime[E]) Lead(partition int32, log LedLog) {
	r.Resign(partition)
	s := newShard(r, partition, log)
	r.shards[partition].Store(s)
	s.start()
}

// Resign answers all who wait for a shard with ErrNotCoordinator, forgets it, and waits for its
// goroutines.
func (r *Runtime[E]) Resign(partition int32) {
	s := r.Shard(partition)
	s.close(ErrNotCoordinator)
	s.stop()
	r.shards[partition].Store(newAbsentShard(r, partition))
}

// Confirmed calls read, which asks the shard of an id, and returns an error if another node may
// have known better. A leader that was paused or cut off would answer from what it knew then.
func (r *Runtime[E]) Confirmed(id string, read func()) error {
	s := r.ShardFor(id)
	if read(); !r.o.Moves || mutant.On(mutant.CoordinatorUnconfirmed) {
		return nil
	}
	if s.led == nil || s.led.Confirm(s.life) != nil {
		return fmt.Errorf("shard %d: %w", s.partition, ErrNotCoordinator)
	}
	return nil
}

// VisitConfirmed calls visit for every entity of one shard, under the shard's lock. It returns an
// error if the shard is not loaded, or if another node may have led it meanwhile.
func (r *Runtime[E]) VisitConfirmed(ctx context.Context, partition int32, visit func(e E)) error {
	if partition < 0 || int(partition) >= len(r.shards) {
		return fmt.Errorf("there is no shard %d: %w", partition, ErrNotCoordinator)
	}
	s := r.Shard(partition)
	err := s.Update(func(*Effects) error {
		for e := range s.All() {
			visit(e)
		}
		return nil
	})
	if err == nil && r.o.Moves && (s.led == nil || s.led.Confirm(ctx) != nil) {
		return fmt.Errorf("shard %d: %w", partition, ErrNotCoordinator)
	}
	return err
}
