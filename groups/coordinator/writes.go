package coordinator

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
)

// inFlightWrite is a write that has not completed.
type inFlightWrite struct {
	Write
	// pending and err are the result of the append. Both are nil while the write waits for the topic
	// to be created.
	pending Pending
	err     error
}

// applyEffectsLocked applies all effects except the responses. A write that is rejected immediately
// runs its OnComplete here, which may queue more writes. The loop terminates because each rejection
// leaves fewer requests that need a write.
func (s *Shard[E]) applyEffectsLocked(fx *Effects) {
	s.storeOwnerLocked(fx)
	for len(fx.writes) > 0 {
		w := fx.writes[0]
		fx.writes = fx.writes[1:]
		if err := s.Append(w); err != nil {
			w.OnComplete(fx, err)
		}
	}
	defer fx.charge()
	if s.mu.closed != nil {
		return // close has already released the entities' memory.
	}
	for _, e := range fx.touched {
		s.reconcileLocked(fx, e)
	}
	s.armCheckLocked()
}

// Append starts a write immediately, for a transition that must know whether the log accepts it.
// After an error, nothing was written and OnComplete is not called. Otherwise OnComplete is called
// later.
func (s *Shard[E]) Append(w Write) error {
	if s.mu.closed != nil {
		return s.mu.closed
	}
	if len(s.writes) == cap(s.writes) {
		return fmt.Errorf("shard %d has too many in-flight writes (%d): %w",
			s.partition, len(s.writes), ErrNotAvailable)
	}
	u := &inFlightWrite{Write: w}
	if len(s.mu.deferred) > 0 || !s.mu.log.Exists() {
		s.mu.deferred = append(s.mu.deferred, u)
	} else {
		s.appendLocked(u)
		if u.err != nil {
			return u.err
		}
	}
	s.writes <- u
	return nil
}

func (s *Shard[E]) appendLocked(u *inFlightWrite) {
	var err error
	u.pending, err = u.appendTo(s.mu.log)
	if err != nil {
		level := zap.WarnLevel
		if errors.Is(err, ErrStaleProducer) || s.leaderLog != nil && !s.leaderLog.IsLeader() {
			level = zap.DebugLevel // a retrying client would flood the server log
		}
		s.run.o.Logger.Log(level, "append failed", zap.Int32("shard", s.partition), zap.Error(err))
		u.err = s.writeError(err)
	}
}

func (s *Shard[E]) writeError(err error) error {
	if s.leaderLog != nil && !s.leaderLog.IsLeader() {
		return fmt.Errorf("shard %d: %w", s.partition, ErrNotCoordinator)
	}
	return fmt.Errorf("shard %d: %w: %w", s.partition, ErrNotAvailable, err)
}

// appendDeferred creates the topic and appends the writes that were waiting for it. Creation is
// slow, so it runs without the lock.
func (s *Shard[E]) appendDeferred() {
	s.mu.Lock()
	log := s.mu.log
	s.mu.Unlock()
	err := log.Create()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.mu.deferred {
		if err != nil {
			u.err = s.writeError(err)
		} else {
			s.appendLocked(u)
		}
	}
	s.mu.deferred = nil
}

// completeLoop is the completer goroutine. It completes the writes in log order until the shard
// stops.
func (s *Shard[E]) completeLoop() {
	for {
		select {
		case u := <-s.writes:
			s.complete(u)
		case <-s.ctx.Done():
			// A closed shard queues no more writes, so complete the remaining ones and exit.
			for len(s.writes) > 0 {
				s.complete(<-s.writes)
			}
			return
		}
	}
}

// complete waits for one write and runs its OnComplete. The write fails if the shard stops first.
func (s *Shard[E]) complete(u *inFlightWrite) {
	if u.pending == nil && u.err == nil {
		s.appendDeferred()
	}
	err := u.err
	if err == nil {
		if err = s.Outcome(u.pending); err != nil {
			err = s.writeError(err)
		}
	}
	fx := s.effects()
	s.mu.Lock()
	u.OnComplete(&fx, err)
	s.applyEffectsLocked(&fx)
	s.mu.Unlock()
	fx.deliver()
}

// Outcome waits for a write and returns its error. A write that is already durable succeeds even if
// the shard is stopping.
func (s *Shard[E]) Outcome(p Pending) error {
	if task.IsClosed(p.Done()) {
		return p.Err()
	}
	select {
	case <-p.Done():
		return p.Err()
	case <-s.ctx.Done():
		return errClosed
	}
}
