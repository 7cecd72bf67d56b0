package coordinator

import (
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// undecided is a write on its way to the disk.
type undecided struct {
	Write
	// pending and err are the outcome of the append; neither is set while the write is held.
	pending Pending
	err     error
}

// settleLocked carries out everything but the answers. A write that is refused at once is decided
// at once, which may lead to further effects, so it goes on until there are none; each refusal
// leaves fewer requests that want something written.
func (s *Shard[E]) settleLocked(fx *Effects) {
	for len(fx.writes) > 0 {
		w := fx.writes[0]
		fx.writes = fx.writes[1:]
		if err := s.Append(w); err != nil {
			w.Decided(fx, err)
		}
	}
	defer fx.charge()
	if s.mu.closed != nil {
		return // What the entities take was given back.
	}
	for _, e := range fx.touched {
		s.tendLocked(fx, e)
	}
	s.armCheckLocked()
}

// Append writes at once, for a transition that has to know whether the log takes the records. An
// error means that nothing was written and that Decided is not called; else it is called later.
func (s *Shard[E]) Append(w Write) error {
	if s.mu.closed != nil {
		return s.mu.closed
	}
	if len(s.writes) == cap(s.writes) {
		return fmt.Errorf("shard %d waits for %d writes to reach the disk: %w",
			s.partition, len(s.writes), ErrNotAvailable)
	}
	u := &undecided{Write: w}
	if len(s.mu.held) > 0 || !s.mu.log.Exists() {
		s.mu.held = append(s.mu.held, u)
	} else if s.appendLocked(u); u.err != nil {
		return u.err
	}
	s.writes <- u
	return nil
}

func (s *Shard[E]) appendLocked(u *undecided) {
	var err error
	if u.pending, err = u.to(s.mu.log); err != nil {
		level := zap.WarnLevel
		if errors.Is(err, ErrStaleProducer) || s.led != nil && !s.led.IsLed() {
			level = zap.DebugLevel // a client that goes on sending would fill the log
		}
		s.run.o.Logger.Log(level, "append failed", zap.Int32("shard", s.partition), zap.Error(err))
		u.err = s.refused(err)
	}
}

func (s *Shard[E]) refused(err error) error {
	if s.led != nil && !s.led.IsLed() {
		return fmt.Errorf("shard %d: %w", s.partition, ErrNotCoordinator)
	}
	return fmt.Errorf("shard %d: %w: %w", s.partition, ErrNotAvailable, err)
}

// appendHeld makes the topic, which takes its time and so is not done under the lock, and then
// appends what was held until then.
func (s *Shard[E]) appendHeld() {
	s.mu.Lock()
	log := s.mu.log
	s.mu.Unlock()
	err := log.Create()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range s.mu.held {
		if err != nil {
			u.err = s.refused(err)
		} else {
			s.appendLocked(u)
		}
	}
	s.mu.held = nil
}

// settle waits for writes and tells those who made them. It ends when the coordinator closes.
func (s *Shard[E]) settle() {
	for {
		select {
		case u := <-s.writes:
			s.decide(u)
		case <-s.life.Done():
			// No write is sent after closing: take what is left and go.
			for len(s.writes) > 0 {
				s.decide(<-s.writes)
			}
			return
		}
	}
}

// decide waits for one write, or, when the coordinator closes, gives it up.
func (s *Shard[E]) decide(u *undecided) {
	if u.pending == nil && u.err == nil {
		s.appendHeld()
	}
	err := u.err
	if err == nil {
		if err = s.Outcome(u.pending); err != nil {
			err = s.refused(err)
		}
	}
	fx := s.effects()
	s.mu.Lock()
	u.Decided(&fx, err)
	s.settleLocked(&fx)
	s.mu.Unlock()
	fx.deliver()
}

// Outcome waits for a write. One that is durable counts even while the coordinator closes.
func (s *Shard[E]) Outcome(p Pending) error {
	select {
	case <-p.Done():
		return p.Err()
	default:
	}
	select {
	case <-p.Done():
		return p.Err()
	case <-s.life.Done():
		return errClosed
	}
}
