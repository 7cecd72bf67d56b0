package coordinator

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// Shard owns the entities of one partition of the internal topic.
type Shard[E Entity] struct {
	run       *Runtime[E]
	partition int32
	led       LedLog // nil unless shards move, and this one is here

	life    context.Context // until it is stopped
	end     context.CancelFunc
	running sync.WaitGroup // all goroutines

	// writes are the appends whose outcome is awaited, in the order of the log. Only Append sends, and
	// only if there is room; the settler goroutine receives.
	writes chan *undecided

	mu struct { // held across Log.Append, which does not wait for the disk
		lockorder.Mutex[lockorder.Shard]
		log     Log   // nil until loaded
		loadErr error // why the last attempt to load failed
		closed  error // why it takes no more requests
		slots   map[string]*slot[E]
		// held are the writes that wait for the topic to be made. They are in writes, too.
		held []*undecided
		// check fires the next look at all entities; armed while there are any.
		check      clock.Timer
		checkArmed bool
	}
}

// slot is an entity with its one timer.
type slot[E Entity] struct {
	entity  E
	timer   clock.Timer
	armedAt time.Time // the deadline the timer is armed for, or zero
	charged memory.Usage
}

func newShard[E Entity](r *Runtime[E], partition int32, led LedLog) *Shard[E] {
	s := &Shard[E]{
		run: r, partition: partition, led: led,
		writes: make(chan *undecided, r.o.WritesMax),
	}
	s.life, s.end = context.WithCancel(context.Background())
	s.mu.slots = make(map[string]*slot[E])
	return s
}

// newAbsentShard returns one that is another broker's.
func newAbsentShard[E Entity](r *Runtime[E], partition int32) *Shard[E] {
	s := &Shard[E]{run: r, partition: partition, end: func() {}}
	s.mu.closed = ErrNotCoordinator
	return s
}

func (s *Shard[E]) start() {
	// The settler is ended by stop, which waits for it; the loader too, unless it is done.
	s.running.Go(s.settle)
	s.running.Go(s.loadUntilDone)
}

// stop comes after close.
func (s *Shard[E]) stop() {
	s.end()
	s.running.Wait()
}

// Partition is the number of the shard's partition.
func (s *Shard[E]) Partition() int32 { return s.partition }

// Update runs a transition under the lock, carries out its effects and gives its answers. It
// returns the transition's error; or it fails, without running the transition, while the shard
// cannot serve.
func (s *Shard[E]) Update(transition func(fx *Effects) error) error {
	fx := s.effects()
	s.mu.Lock()
	err := s.availableLocked()
	if err == nil {
		err = transition(&fx)
		s.settleLocked(&fx)
	}
	s.mu.Unlock()
	fx.deliver()
	return err
}

func (s *Shard[E]) effects() Effects { return newEffects(s.run.o.Clock, s.run.o.Memory) }

func (s *Shard[E]) availableLocked() error {
	switch {
	case s.mu.closed != nil:
		return s.mu.closed
	case s.led != nil && !s.led.IsLed():
		return ErrNotCoordinator
	case s.mu.log != nil:
		return nil
	case s.mu.loadErr != nil:
		return fmt.Errorf("shard %d cannot load, it is tried again: %w: %w",
			s.partition, ErrNotAvailable, s.mu.loadErr)
	default:
		return fmt.Errorf("shard %d: %w", s.partition, ErrLoading)
	}
}

// find returns the entity of that id, or the zero value.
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

// Epoch is that of the log. Only a transition may call it.
func (s *Shard[E]) Epoch() int32 { return s.mu.log.Epoch() }

// tendLocked forgets an entity that holds nothing, and sees to the memory and the timer of any
// other.
func (s *Shard[E]) tendLocked(fx *Effects, e Entity) {
	sl := s.mu.slots[e.ID()]
	if sl == nil || Entity(sl.entity) != e {
		return
	}
	if e.IsVoid() {
		sl.disarm()
		delete(s.mu.slots, e.ID())
		fx.owed = fx.owed.Minus(sl.charged)
		return
	}
	takes := e.Memory()
	fx.owed = fx.owed.Plus(takes).Minus(sl.charged)
	sl.charged = takes
	next := e.NextDeadline()
	switch {
	case next.IsZero():
		sl.disarm()
	case !sl.armedAt.IsZero() && !next.Before(sl.armedAt):
		// The timer fires early and looks again: cheaper than moving it every time.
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

// tick is the timer of one slot.
func (s *Shard[E]) tick(sl *slot[E]) {
	_ = s.Update(func(fx *Effects) error { // fails only after Close, when nothing is left to do
		if s.mu.slots[sl.entity.ID()] == sl { // else it was forgotten while the timer fired
			sl.armedAt = time.Time{}
			fx.Touch(sl.entity)
			sl.entity.Tick(fx)
		}
		return nil
	})
}

// armCheckLocked keeps the timer of the next look running while there are entities.
func (s *Shard[E]) armCheckLocked() {
	if s.mu.checkArmed || len(s.mu.slots) == 0 {
		return
	}
	s.mu.checkArmed = true
	if s.mu.check == nil {
		s.mu.check = s.run.o.Clock.AfterFunc(s.run.o.CheckPause, s.check)
	} else {
		s.mu.check.Reset(s.run.o.CheckPause)
	}
}

// check is the timer of the look at all entities.
func (s *Shard[E]) check() {
	_ = s.Update(func(fx *Effects) error { // fails only after Close, when nothing is left to do
		s.mu.checkArmed = false
		s.run.o.Check(s, fx)
		return nil
	})
}

// Go runs f on a goroutine for which Close waits. f has to end when Sleep or Outcome say so.
func (s *Shard[E]) Go(f func()) { s.running.Go(f) }

// Sleep reports false when the coordinator closes first.
func (s *Shard[E]) Sleep(d time.Duration) bool {
	timer := s.run.o.Clock.NewTimer(d)
	select {
	case <-timer.C():
		return true
	case <-s.life.Done():
		timer.Stop()
		return false
	}
}

// close stops the timers and answers everybody who waits. Writes that wait are decided by the
// settler, which sees the end of its life.
func (s *Shard[E]) close(reason error) {
	fx := s.effects()
	s.mu.Lock()
	if s.mu.closed == nil {
		s.mu.closed = reason
		for _, sl := range s.mu.slots {
			sl.disarm()
			sl.entity.Abandon(&fx, reason)
			fx.owed = fx.owed.Minus(sl.charged)
		}
		fx.charge()
		if s.mu.check != nil {
			s.mu.check.Stop()
		}
	}
	s.mu.Unlock()
	fx.deliver()
}
