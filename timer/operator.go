package timer

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Outcome is the result of an operator command, determined when the command is applied in
// staging-log order.
type Outcome uint8

// The outcomes of a command.
const (
	// OutcomeDone means that the command took effect.
	OutcomeDone Outcome = 1 + iota
	// OutcomeNotPending means that no pending record has the key. The record was already delivered,
	// cancelled, replaced, moved or expired.
	OutcomeNotPending
	// OutcomeDelivering means that the command came too late, because the record was being delivered.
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

// CommandFuture is the eventual result of a batch of operator commands.
type CommandFuture struct {
	done     chan struct{} // closed after outcomes and err are set
	outcomes []Outcome
	err      error
}

// Wait blocks until the batch is durable and applied to the index, and returns the outcome of each
// operator command in it. It returns an available result even if ctx has ended.
func (f *CommandFuture) Wait(ctx context.Context) ([]Outcome, error) {
	select {
	case <-f.done:
	case <-ctx.Done():
	}
	select {
	case <-f.done:
		return f.outcomes, f.err
	default:
		return nil, ctx.Err()
	}
}

// Done returns a channel that is closed when the result is available.
func (f *CommandFuture) Done() <-chan struct{} { return f.done }

// commandFutures tracks the unresolved futures of a schedule.
type commandFutures struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		waiting map[Offset]*CommandFuture // by the base offset of the batch
		closed  error                     // if set, all futures fail with this error
	}
	buffered []batchOutcomes // not yet in the index; guarded by the step lock
}

// batchOutcomes holds the outcomes of the command batch at base.
type batchOutcomes struct {
	base     Offset
	outcomes []Outcome
}

func newCommandFutures() *commandFutures {
	s := &commandFutures{}
	s.mu.waiting = map[Offset]*CommandFuture{}
	return s
}

// CommandsAppended registers a batch of operator commands that was appended to the staging log at
// [base, end). The caller must still hold the lock under which it appended the batch. The records
// that the commands refer to are not delivered until the batch has been applied.
func (s *Schedule) CommandsAppended(base, end Offset, commands []staging.Command) *CommandFuture {
	var hashes []uint64
	for i := range commands {
		if op := commands[i].Op; op.IsOperatorOp() && op != staging.OpPause && op != staging.OpResume {
			hashes = append(hashes, hashPosition(commands[i].Key.Position))
		}
	}
	s.fence.addSparing(end, commands)
	s.fence.addPositions(end, hashes)
	return s.futures.register(base)
}

// register returns a new future for the batch at base.
func (s *commandFutures) register(base Offset) *CommandFuture {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := &CommandFuture{done: make(chan struct{}), err: s.mu.closed}
	if f.err != nil {
		close(f.done)
		return f
	}
	s.mu.waiting[base] = f
	return f
}

// buffer saves the outcomes of a batch until resolve is called.
func (s *commandFutures) buffer(base Offset, outcomes []Outcome) {
	s.buffered = append(s.buffered, batchOutcomes{base, outcomes})
}

// resolve completes the futures of the buffered batches. It is called after the index has been
// updated.
func (s *commandFutures) resolve() {
	if len(s.buffered) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.buffered {
		if f := s.mu.waiting[t.base]; f != nil {
			delete(s.mu.waiting, t.base)
			f.outcomes = t.outcomes
			close(f.done)
		}
	}
	s.buffered = s.buffered[:0]
}

// reopen accepts futures again after a loss of leadership caused a close. No leader's step may
// be running.
func (s *commandFutures) reopen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed, s.buffered = nil, nil
}

// close fails all current and later futures with err.
func (s *commandFutures) close(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed != nil {
		return
	}
	s.mu.closed = err
	for base, f := range s.mu.waiting {
		delete(s.mu.waiting, base)
		f.err = err
		close(f.done)
	}
}
