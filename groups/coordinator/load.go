package coordinator

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// loadersMax is how many shards of a coordinator load at the same time.
const loadersMax = 4

var loadBackoff = task.NewBackoff(time.Second, 30*time.Second)

// loadUntilDone loads the shard, and retries with exponential backoff until it succeeds or the
// shard closes. A cause such as a full disk may go away. Other shards can load during the backoff.
func (s *Shard[E]) loadUntilDone() {
	for pause := loadBackoff.Min; ; pause = loadBackoff.Next(pause) {
		select {
		case s.run.loaders <- struct{}{}:
		case <-s.ctx.Done():
			return
		}
		err := s.load()
		<-s.run.loaders
		if err == nil {
			if s.leaderLog == nil && s.run.loadingLeft.Add(-1) == 0 {
				s.run.o.Memory.Loaded()
				close(s.run.ready)
			}
			return
		}
		if errors.Is(err, errClosed) || s.leaderLog != nil && !s.leaderLog.IsLeader() {
			return
		}
		s.run.o.Logger.Error("cannot load coordinator shard; will retry", zap.Int32("shard", s.partition),
			zap.Duration("again in", pause), zap.Error(err))
		if !s.Sleep(pause) {
			return
		}
	}
}

// load opens and replays the log, and then makes the shard available.
func (s *Shard[E]) load() error {
	_, began := s.run.o.Clock.Read()
	log, entities, err := s.replay()
	_, ended := s.run.o.Clock.Read()
	fx := s.effects()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed != nil {
		return errClosed
	}
	s.mu.loadErr = err
	if err != nil {
		return err
	}
	s.mu.log = log
	for id, e := range entities {
		s.mu.slots[id] = &slot[E]{entity: e}
		fx.Touch(e)
		e.Loaded(&fx)
	}
	s.restoreOwnersLocked(&fx)
	s.applyEffectsLocked(&fx)
	invariant.Check(len(fx.responses) == 0, "a replay produced %d responses", len(fx.responses))
	s.run.o.Logger.Debug("shard loaded", zap.Int32("shard", s.partition),
		zap.Int("entities", len(entities)), zap.Duration("took", ended-began))
	return nil
}

func (s *Shard[E]) replay() (log Log, _ map[string]E, err error) {
	if log = s.leaderLog; s.leaderLog == nil {
		log, err = s.run.o.OpenLog(s.partition)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open partition %d: %w", s.partition, err)
	}
	s.replayedOwners = map[string]string{}
	entities, err := s.run.o.Replay(s.ctx, s, log)
	if err != nil {
		err = fmt.Errorf("replay partition %d: %w", s.partition, err)
	}
	return log, entities, err
}
