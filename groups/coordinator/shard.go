package coordinator

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Shard owns the entities of one partition of the internal topic.
type Shard[E Entity] struct {
	run       *Runtime[E]
	partition int32
	leaderLog LeaderLog // set only in a cluster, on the leader

	ctx     context.Context // cancelled by stop
	cancel  context.CancelFunc
	running sync.WaitGroup // all goroutines

	// writes queues the in-flight writes in log order for the completer goroutine. Only Append sends,
	// and only if the channel is not full.
	writes chan *inFlightWrite
	// replayedOwners maps IDs to owners during a load. Only the loader uses it.
	replayedOwners map[string]string

	mu struct { // held across Log.Append, which does not wait for the disk
		lockorder.Mutex[lockorder.Shard]
		log     Log   // nil until loaded
		loadErr error // why the last attempt to load failed
		closed  error // why the shard was closed, or nil
		slots   map[string]*slot[E]
		// deferred holds the writes that wait for the topic to be created. They are also queued in
		// writes.
		deferred []*inFlightWrite
		// check triggers Options.Check. It is armed while the shard has entities.
		check      clock.Timer
		checkArmed bool
	}
}

// slot holds an entity, its timer and the memory charged for it.
type slot[E Entity] struct {
	entity  E
	timer   clock.Timer
	armedAt time.Time // the deadline the timer is armed for, or zero
	bill
}

func newShard[E Entity](r *Runtime[E], partition int32, leaderLog LeaderLog) *Shard[E] {
	s := &Shard[E]{
		run: r, partition: partition, leaderLog: leaderLog,
		writes: make(chan *inFlightWrite, r.o.WritesMax),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.mu.slots = make(map[string]*slot[E])
	return s
}

// newAbsentShard returns a placeholder for a shard that this broker does not lead.
func newAbsentShard[E Entity](r *Runtime[E], partition int32) *Shard[E] {
	s := &Shard[E]{run: r, partition: partition, cancel: func() {}}
	s.mu.closed = ErrNotCoordinator
	return s
}

func (s *Shard[E]) start() {
	// stop cancels both goroutines and waits for them.
	s.running.Go(s.completeLoop)
	s.running.Go(s.loadUntilDone)
}

// stop cancels the shard's goroutines and waits for them. Call close first.
func (s *Shard[E]) stop() {
	s.cancel()
	s.running.Wait()
}

// Partition is the number of the shard's partition.
func (s *Shard[E]) Partition() int32 { return s.partition }

// Update runs transition under the shard's lock, applies its effects and returns its error. If the
// shard is unavailable, Update returns an error without running transition.
func (s *Shard[E]) Update(transition func(fx *Effects) error) error {
	fx := s.effects()
	s.mu.Lock()
	err := s.availableLocked()
	if err == nil {
		err = transition(&fx)
		s.applyEffectsLocked(&fx)
	}
	s.mu.Unlock()
	fx.deliver()
	return err
}

func (s *Shard[E]) effects() Effects {
	fx := newEffects(s.run.o.Clock, s.run.o.Memory)
	fx.bills = s
	return fx
}

func (s *Shard[E]) availableLocked() error {
	switch {
	case s.mu.closed != nil:
		return s.mu.closed
	case s.leaderLog != nil && !s.leaderLog.IsLeader():
		return ErrNotCoordinator
	case s.mu.log != nil:
		return nil
	case s.mu.loadErr != nil:
		return fmt.Errorf("shard %d failed to load and will retry: %w: %w",
			s.partition, ErrNotAvailable, s.mu.loadErr)
	default:
		return fmt.Errorf("shard %d: %w", s.partition, ErrLoading)
	}
}

// find returns the entity with the given ID, or the zero value.
func (s *Shard[E]) find(id string) E {
	if sl := s.mu.slots[id]; sl != nil {
		return sl.entity
	}
	var none E
	return none
}

// All yields the entities, in no order. Only a transition may call it.
func (s *Shard[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		for _, sl := range s.mu.slots {
			if !yield(sl.entity) {
				return
			}
		}
	}
}

// Epoch returns the leader epoch of the log. Only a transition may call it.
func (s *Shard[E]) Epoch() int32 { return s.mu.log.Epoch() }

// reconcileLocked removes an entity that holds no state. For any other entity it updates the memory
// charge and the timer.
func (s *Shard[E]) reconcileLocked(fx *Effects, e Entity) {
	sl := s.mu.slots[e.ID()]
	if sl == nil || Entity(sl.entity) != e {
		return
	}
	if e.IsRemovable() {
		sl.disarm()
		delete(s.mu.slots, e.ID())
		fx.setCharge(&sl.bill, memory.Usage{})
		if sl.mayBeStored {
			s.forgetOwnerLocked(fx, e.ID())
		}
		return
	}
	fx.setCharge(&sl.bill, e.Memory())
	next := e.NextDeadline()
	switch {
	case next.IsZero():
		sl.disarm()
	case !sl.armedAt.IsZero() && !next.Before(sl.armedAt):
		// Let the timer fire early and rearm it then, which is cheaper than resetting it on every
		// request.
	default:
		sl.armedAt = next
		if sl.timer == nil {
			sl.timer = s.run.o.Clock.AfterFunc(next.Sub(fx.Now), func() { s.tick(sl) })
		} else {
			sl.timer.Reset(next.Sub(fx.Now))
		}
	}
}

func (sl *slot[E]) disarm() {
	if sl.timer != nil {
		sl.timer.Stop()
	}
	sl.armedAt = time.Time{}
}

// tick is the callback of a slot's timer.
func (s *Shard[E]) tick(sl *slot[E]) {
	_ = s.Update(func(fx *Effects) error { // fails only when the shard no longer serves
		if s.mu.slots[sl.entity.ID()] == sl { // the entity may have been removed meanwhile
			sl.armedAt = time.Time{}
			fx.Touch(sl.entity)
			sl.entity.Tick(fx)
		}
		return nil
	})
}

// armCheckLocked schedules the next periodic check if the shard has entities.
func (s *Shard[E]) armCheckLocked() {
	if s.mu.checkArmed || len(s.mu.slots) == 0 {
		return
	}
	s.mu.checkArmed = true
	if s.mu.check == nil {
		s.mu.check = s.run.o.Clock.AfterFunc(s.run.o.CheckInterval, s.check)
	} else {
		s.mu.check.Reset(s.run.o.CheckInterval)
	}
}

// check is the callback of the periodic timer.
func (s *Shard[E]) check() {
	_ = s.Update(func(fx *Effects) error { // fails only when the shard no longer serves
		s.mu.checkArmed = false
		s.run.o.Check(s, fx)
		return nil
	})
}

// Go runs f on a goroutine that Close waits for. f must return when Sleep or Outcome reports that
// the shard has stopped.
func (s *Shard[E]) Go(f func()) { s.running.Go(f) }

// Sleep waits for d. It returns false if the shard stops first.
func (s *Shard[E]) Sleep(d time.Duration) bool {
	return task.Sleep(s.run.o.Clock, d, s.ctx.Done())
}

// close stops the timers, fails the waiting requests and releases the entities' memory. The
// completer fails the in-flight writes once the shard's context is cancelled.
func (s *Shard[E]) close(reason error) {
	fx := s.effects()
	s.mu.Lock()
	if s.mu.closed == nil {
		s.mu.closed = reason
		for _, sl := range s.mu.slots {
			sl.disarm()
			sl.entity.Abandon(&fx, reason)
			fx.setCharge(&sl.bill, memory.Usage{})
		}
		fx.charge()
		if s.mu.check != nil {
			s.mu.check.Stop()
		}
	}
	s.mu.Unlock()
	fx.deliver()
}
