package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// A broker that restarts immediately never times out. Only the new token in its heartbeat shows
// that a call is lost.
func TestCallFailsWhenTargetRestarts(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	m.receive(m.round())
	method := Method[struct{}, struct{}]{Name: "any"}
	restarted, other := method.Begin(m.b, 2, &struct{}{}), method.Begin(m.b, 3, &struct{}{})
	isDone := func(c *Call[struct{}]) bool {
		select {
		case <-c.Done():
			return true
		default:
			return false
		}
	}
	m.receive(m.round())
	if isDone(restarted) || isDone(other) {
		t.Fatal("a call was abandoned although its target has not restarted")
	}

	n := m.statuses()[2]
	n.Token = "that of the next process"
	m.newBroker(m.store.Image().Broker(2)).sendJSON(m.b.o.PeerAddr, frameHeartbeat, n)
	m.receive([][]byte{slices.Concat(m.wire.last...)})
	if !isDone(restarted) || !errors.Is(restarted.Err(), ErrNoResponse) {
		t.Error("the call still waits for a process that has ended")
	}
	if isDone(other) {
		t.Error("the call to another broker was abandoned")
	}
}

func TestErrorsAreIdentifiedByWireName(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	sent, received, unrelated := errors.New("one wording"), errors.New("another wording"), errors.New("fixed")
	method := Method[struct{}, struct{}]{Name: "any", Errors: []WireError{{Name: "fixed", Err: sent}}}
	method.Serve(m.b, func(context.Context, *struct{}) (struct{}, error) {
		return struct{}{}, fmt.Errorf("context: %w", sent)
	})
	reply := m.b.calls.mu.handlers[method.Name](&rpcRequest{Body: []byte("{}")})
	if !slices.Equal(reply.Kinds, []string{"fixed"}) {
		t.Errorf("sent %q, want the wire name", reply.Kinds)
	}

	known := []WireError{{Name: "fixed", Err: received}, {Name: "other", Err: unrelated}}
	err := (&outgoing{pending: &pendingCall{response: reply}, errors: known}).Err()
	if !errors.Is(err, received) || errors.Is(err, unrelated) || err.Error() != "context: one wording" {
		t.Errorf("received %#v, want the sender's message and only the error with the same wire name", err)
	}
}
