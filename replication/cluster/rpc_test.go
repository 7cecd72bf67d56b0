package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// A broker that is killed and started at once is never missed, so only its news tell that a call is in vain.
func TestACallEndsWithTheProcessThatWasAsked(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	m.receive(m.round())
	verb := Verb[struct{}, struct{}]{Name: "any"}
	asked, other := verb.Begin(m.b, 2, &struct{}{}), verb.Begin(m.b, 3, &struct{}{})
	isDone := func(c *Call[struct{}]) bool {
		select {
		case <-c.Done():
			return true
		default:
			return false
		}
	}
	if m.receive(m.round()); isDone(asked) || isDone(other) {
		t.Fatal("a call was given up, though its receiver is the same")
	}

	n := m.news()[2]
	n.Token = "that of the next process"
	m.newBroker(m.store.Image().Broker(2)).sendJSON(m.b.o.PeerAddr, frameNews, n)
	m.receive([][]byte{slices.Concat(m.wire.last...)})
	if !isDone(asked) || !errors.Is(asked.Err(), ErrUnanswered) {
		t.Error("the call still waits for a process that has ended")
	}
	if isDone(other) {
		t.Error("the call to another broker was given up")
	}
}

func TestErrorsAreIdentifiedByWireName(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	sent, received, unrelated := errors.New("one wording"), errors.New("another wording"), errors.New("fixed")
	method := Verb[struct{}, struct{}]{Name: "any", Errors: []WireError{{Name: "fixed", Err: sent}}}
	method.Serve(m.b, func(context.Context, *struct{}) (struct{}, error) {
		return struct{}{}, fmt.Errorf("context: %w", sent)
	})
	reply := m.b.calls.mu.verbs[method.Name]([]byte("{}"))
	if !slices.Equal(reply.Kinds, []string{"fixed"}) {
		t.Errorf("sent %q, want the wire name", reply.Kinds)
	}

	known := []WireError{{Name: "fixed", Err: received}, {Name: "other", Err: unrelated}}
	err := (&Call[struct{}]{w: &waiting{answer: reply}, errors: known}).Err()
	if !errors.Is(err, received) || errors.Is(err, unrelated) || err.Error() != "context: one wording" {
		t.Errorf("received %#v, want the sender's message and only the error with the same wire name", err)
	}
}
