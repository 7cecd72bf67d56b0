package names

import (
	"context"
	"sync"
	"sync/atomic"
)

// Solo is while a topic has one partition. Its batches lock no names then, as nobody else could
// accept them. Before it gets a second one, that has to be over: from then on all batches lock
// their names, and those that were on their way without are in the log.
type Solo struct {
	state atomic.Int64 // batches on their way, and soloOver
	last  sync.Once    // closes done
	done  chan struct{}
}

// soloOver is added to solo.state for good.
const soloOver = 1 << 62

// NewSolo returns that of a topic which may have one partition.
func NewSolo() *Solo { return &Solo{done: make(chan struct{})} }

// Enter says whether a batch may go without locks; then leave follows.
func (s *Solo) Enter() bool {
	if s.state.Add(1) < soloOver {
		return true
	}
	s.Leave()
	return false
}

// Leave says that a batch which has entered is in its log, or will not get there.
func (s *Solo) Leave() {
	if s.state.Add(-1) == soloOver {
		s.last.Do(func() { close(s.done) })
	}
}

// IsOver says that End has been called.
func (s *Solo) IsOver() bool { return s.state.Load() >= soloOver }

// End has all batches lock their names from now on, and waits for those that have not. The caller
// sees to it that nobody else ends it meanwhile.
func (s *Solo) End(ctx context.Context) error {
	if !s.IsOver() && s.state.Add(soloOver) == soloOver {
		s.last.Do(func() { close(s.done) })
	}
	select {
	case <-s.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
