package coordinator

import (
	"context"
	"fmt"
)

// In a cluster, a shard runs on the leader of its partition. Each leader epoch gets a new Shard
// that is loaded from the log, because a write that failed in an earlier epoch may still have been
// committed.

// LeaderLog is a Log for one leader epoch. It rejects appends after the epoch has ended.
type LeaderLog interface {
	Log
	// IsLeader reports whether this broker believes that it still leads in this epoch.
	IsLeader() bool
	// Confirm checks with other brokers that the epoch had not ended at the time of the call, and
	// returns nil if so.
	Confirm(ctx context.Context) error
}

// Lead replaces a shard with a new one that it loads from log. Lead, Resign and Close must not be
// called concurrently.
func (r *Runtime[E]) Lead(partition int32, log LeaderLog) {
	r.Resign(partition)
	s := newShard(r, partition, log)
	r.shards[partition].Store(s)
	s.start()
}

// Resign unloads a shard. It fails the waiting requests with ErrNotCoordinator and waits for the
// shard's goroutines.
func (r *Runtime[E]) Resign(partition int32) {
	s := r.Shard(partition)
	s.close(ErrNotCoordinator)
	s.stop()
	r.shards[partition].Store(newAbsentShard(r, partition))
}

// Confirmed calls read, which reads from the shard of id, and then confirms that this broker still
// leads the shard. Without that check, a leader that was paused or cut off by a network partition
// could return stale data.
func (r *Runtime[E]) Confirmed(id string, read func()) error {
	s := r.ShardFor(id)
	read()
	if !r.o.Clustered {
		return nil
	}
	if s.leaderLog == nil || s.leaderLog.Confirm(s.ctx) != nil {
		return fmt.Errorf("shard %d: %w", s.partition, ErrNotCoordinator)
	}
	return nil
}

// RejectConfirmed passes err to reject once this broker has confirmed that it still leads the
// shard, and otherwise ErrNotCoordinator. It is for an error that follows from the shard's state,
// and that clients do not retry. It must be called from a transition.
func (s *Shard[E]) RejectConfirmed(fx *Effects, err error, reject func(error)) {
	if s.leaderLog == nil {
		fx.Respond(func() { reject(err) })
		return
	}
	// The goroutine ends with the confirmation or the shard. Each belongs to an unanswered request.
	s.Go(func() {
		if unconfirmed := s.leaderLog.Confirm(s.ctx); unconfirmed != nil {
			err = fmt.Errorf("shard %d: %w", s.partition, ErrNotCoordinator)
		}
		reject(err)
	})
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
	if err == nil && r.o.Clustered && (s.leaderLog == nil || s.leaderLog.Confirm(ctx) != nil) {
		return fmt.Errorf("shard %d: %w", partition, ErrNotCoordinator)
	}
	return err
}
