package timer

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Outcome is what an operator's command came to where it stands in the staging log.
type Outcome uint8

// The outcomes of a command.
const (
	// OutcomeDone: it was done.
	OutcomeDone Outcome = 1 + iota
	// OutcomeNotPending: no record waits under that key: it was delivered, cancelled, replaced or
	// moved before, or it has expired.
	OutcomeNotPending
	// OutcomeDelivering: the record was on its way to the partition log.
	OutcomeDelivering
)

// String returns the outcome's name.
func (o Outcome) String() string {
	switch o {
	case OutcomeDone:
		return "done"
	case OutcomeNotPending:
		return "not pending"
	case OutcomeDelivering:
		return "delivering"
	default:
		return fmt.Sprintf("Outcome(%d)", uint8(o))
	}
}

// CommandFuture is an operator's command batch on its way.
type CommandFuture struct {
	done     chan struct{} // closed once the others are set
	outcomes []Outcome
	err      error
}

// Wait returns what each of the commands came to, once the batch is durable and the schedule has
// followed it.
func (w *CommandFuture) Wait(ctx context.Context) ([]Outcome, error) {
	select {
	case <-w.done:
		return w.outcomes, w.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Done is closed when Wait returns at once.
func (w *CommandFuture) Done() <-chan struct{} { return w.done }

// commandFutures are the command batches that somebody waits for.
type commandFutures struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		waiting map[Offset]*CommandFuture // by the base offset of the batch
		closed  error                     // why there will be no answer
	}
	taken []taken // by the step, and not in the index yet; the step's own
}

// taken is a command batch that the applier has taken.
type taken struct {
	base     Offset
	outcomes []Outcome
}

func newCommandFutures() *commandFutures {
	s := &commandFutures{}
	s.mu.waiting = map[Offset]*CommandFuture{}
	return s
}

// CommandsAppended tells the schedule of a batch of an operator's commands that was appended to the
// staging log at base. The owner calls it with the lock held under which it appended it: none of
// the records that the commands name is delivered any more before the schedule has followed.
func (s *Schedule) CommandsAppended(base, end Offset, commands []staging.Command) *CommandFuture {
	var hashes []uint64
	for i := range commands {
		if v := commands[i].Verb; v == staging.VerbCancel || v == staging.VerbMove {
			hashes = append(hashes, hashPosition(commands[i].Key.Position))
		}
	}
	s.fence.notePositions(end, hashes)
	return s.futures.await(base)
}

// await registers a batch.
func (s *commandFutures) await(base Offset) *CommandFuture {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &CommandFuture{done: make(chan struct{}), err: s.mu.closed}
	if w.err != nil {
		close(w.done)
		return w
	}
	s.mu.waiting[base] = w
	return w
}

// take notes what a batch came to; answer tells it once the index has it.
func (s *commandFutures) take(base Offset, outcomes []Outcome) {
	if len(outcomes) > 0 {
		s.taken = append(s.taken, taken{base, outcomes})
	}
}

// answer tells those who wait.
func (s *commandFutures) answer() {
	if len(s.taken) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.taken {
		if w := s.mu.waiting[t.base]; w != nil {
			delete(s.mu.waiting, t.base)
			w.outcomes = t.outcomes
			close(w.done)
		}
	}
	s.taken = s.taken[:0]
}

// reopen takes batches again, after a close for which the partition has lost its lead. The caller
// holds the step's lock.
func (s *commandFutures) reopen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed, s.taken = nil, nil
}

// close answers all, now and from now on, with an error.
func (s *commandFutures) close(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed != nil {
		return
	}
	s.mu.closed = err
	for base, w := range s.mu.waiting {
		delete(s.mu.waiting, base)
		w.err = err
		close(w.done)
	}
}
