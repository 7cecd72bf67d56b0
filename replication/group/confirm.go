package group

import (
	"bytes"
	"encoding/binary"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// Confirmation is the answer of most members to the question whether this one still leads. A leader
// that was paused or cut off does not know by itself, and what it has in memory may be old.
type Confirmation struct {
	done chan struct{}
	isSo bool // set before done is closed
}

// Done is closed when the answer is there, or the leadership has ended.
func (c *Confirmation) Done() <-chan struct{} { return c.done }

// IsSo says that this member led at some moment after Confirm was called. It is false before Done.
func (c *Confirmation) IsSo() bool {
	select {
	case <-c.done:
		return c.isSo
	default:
		return false
	}
}

func (c *Confirmation) end(isSo bool) {
	if c != nil {
		c.isSo = isSo
		close(c.done)
	}
}

// Confirm asks the others. All who ask while a question is open share the next one.
func (g *Group) Confirm() *Confirmation {
	mu := &g.intake.mu
	defer g.intake.nudge()
	mu.Lock()
	defer mu.Unlock()
	if mu.confirmation == nil {
		mu.confirmation = &Confirmation{done: make(chan struct{})}
		if mu.isClosed {
			mu.confirmation.end(false)
		}
	}
	return mu.confirmation
}

// confirm begins the next question, if none is open.
func (g *Group) confirm() {
	if g.confirming != nil {
		return
	}
	if g.confirming = g.intake.takeConfirmation(); g.confirming == nil {
		return
	}
	if !g.leader.leads || mutant.On(mutant.ReadUnconfirmed) {
		g.endConfirmation(g.leader.leads)
		return
	}
	g.confirmations++
	g.raft.ReadIndex(g.question())
}

func (g *Group) question() []byte { return binary.AppendUvarint(nil, g.confirmations) }

// confirmed takes Raft's word that most have answered a question.
func (g *Group) confirmed(question []byte) {
	if bytes.Equal(question, g.question()) {
		g.endConfirmation(g.leader.leads)
	}
}

func (g *Group) endConfirmation(isSo bool) {
	g.confirming.end(isSo)
	g.confirming = nil
	if !isSo { // The owner may be stuck in a round.
		g.intake.takeConfirmation().end(false)
	}
}

func (in *intake) takeConfirmation() (c *Confirmation) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.mu.isClosed {
		c, in.mu.confirmation = in.mu.confirmation, nil
	}
	return c
}

// close answers who asks for a confirmation from now on.
func (in *intake) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.mu.isClosed {
		in.mu.isClosed = true
		in.mu.confirmation.end(false)
	}
}
