package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/exactjson"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// ErrNoResponse means that an RPC got no usable response. The other broker may still have executed
// it.
var ErrNoResponse = errors.New("no response from another broker")

const (
	// callsMax limits the outgoing RPCs in flight, and separately the incoming ones.
	callsMax = 16_384
	// callTimeout is the default for Method.Timeout.
	callTimeout = 4 * time.Second
)

// Method describes an RPC between brokers, with request type Q and response type A, both sent as
// JSON. The server registers a handler with Serve, and the client uses Call, or Begin and Wait.
//
// A request or its response can be lost, so a failed call may have been executed. Handlers must
// therefore be idempotent.
type Method[Q, A any] struct {
	// Name is part of the protocol and must not be reworded.
	Name string
	// Errors lists the sentinel errors that errors.Is also matches on the caller's side.
	Errors []WireError
	// Timeout limits the handler. The caller waits one second longer.
	Timeout time.Duration
	// CheckRequest and CheckResponse, if not nil, validate a body received from another broker.
	CheckRequest  func(q *Q) error
	CheckResponse func(a A) error
}

// WireError gives a sentinel error the name by which brokers identify it in an RPC response.
type WireError struct {
	// Name is part of the protocol and must not be reworded. It is independent of the message of Err,
	// which may change freely.
	Name string
	Err  error
}

// rpcRequest and rpcResponse are the frame bodies of an RPC.
type (
	rpcRequest struct {
		Serial uint64          `json:"Serial"`
		Method string          `json:"Verb"`
		Body   json.RawMessage `json:"Body"`
	}
	rpcResponse struct {
		Serial uint64          `json:"Serial"`
		Body   json.RawMessage `json:"Body,omitempty"`
		Error  string          `json:"Error,omitempty"`
		Kinds  []string        `json:"Kinds,omitempty"` // the wire names of the matching errors
	}
)

// calls tracks the incoming and outgoing RPCs of a broker.
type calls struct {
	b  *Broker
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		handlers map[string]func(body []byte) *rpcResponse
		pending  map[uint64]*pendingCall
		serial   uint64 // starts at random, so responses to an earlier process do not match
		serving  int
		isClosed bool
	}
}

// pendingCall is an outgoing RPC that awaits its response.
type pendingCall struct {
	node     int32
	deadline ticks
	done     chan struct{}
	response *rpcResponse // set before done is closed; nil if none arrived
}

// Serve registers fn as the method's handler. Each call runs on its own goroutine, and must return
// soon after ctx is done.
func (v Method[Q, A]) Serve(b *Broker, fn func(ctx context.Context, q *Q) (A, error)) {
	b.calls.mu.Lock()
	defer b.calls.mu.Unlock()
	b.calls.mu.handlers[v.Name] = func(body []byte) *rpcResponse {
		ctx, cancel := context.WithTimeout(b.ctx, cmp.Or(v.Timeout, callTimeout))
		defer cancel()
		if b.o.Await != nil {
			cancel() // In manual mode, blocking on ctx would stop the whole simulation.
		}
		q, a := new(Q), &rpcResponse{}
		err := exactjson.Unmarshal(body, q)
		if err == nil && v.CheckRequest != nil {
			err = v.CheckRequest(q)
		}
		var result A
		if err == nil {
			result, err = fn(ctx, q)
		}
		if err == nil {
			a.Body, err = exactjson.Marshal(result)
		}
		if err != nil {
			a.Error = err.Error()
		}
		for _, kind := range v.Errors {
			if errors.Is(err, kind.Err) {
				a.Kinds = append(a.Kinds, kind.Name)
			}
		}
		return a
	}
}

// Call is an RPC in flight.
type Call[A any] struct {
	b      *Broker
	w      *pendingCall
	errors []WireError
	check  func(a A) error // may be nil
}

// Begin sends a request to a broker, which may be the local one. It never blocks.
func (v Method[Q, A]) Begin(b *Broker, node int32, q *Q) *Call[A] {
	w := &pendingCall{node: node, done: make(chan struct{})}
	w.deadline = b.now() + ticksIn(cmp.Or(v.Timeout, callTimeout)+time.Second)
	if body, err := exactjson.Marshal(q); err != nil {
		w.response = &rpcResponse{Error: err.Error()}
		close(w.done)
	} else {
		b.calls.begin(w, &rpcRequest{Method: v.Name, Body: body})
	}
	return &Call[A]{b, w, v.Errors, v.CheckResponse}
}

// Call sends a request and waits for the response.
func (v Method[Q, A]) Call(ctx context.Context, b *Broker, node int32, q *Q) (A, error) {
	return v.Begin(b, node, q).Wait(ctx)
}

// Done returns a channel that is closed when the call has completed or been abandoned.
func (c *Call[A]) Done() <-chan struct{} { return c.w.done }

// Err returns the call's error. It may be called only after Done is closed.
func (c *Call[A]) Err() error {
	switch a := c.w.response; {
	case a == nil && c.w.node == NoNode:
		return fmt.Errorf("%w: no leader is known", ErrNoResponse)
	case a == nil:
		return fmt.Errorf("%w: broker %d", ErrNoResponse, c.w.node)
	case a.Error == "":
		return nil
	default:
		var kinds []error
		for _, kind := range c.errors {
			if slices.Contains(a.Kinds, kind.Name) {
				kinds = append(kinds, kind.Err)
			}
		}
		if len(kinds) == 0 {
			return fmt.Errorf("%w: broker %d reports: %s", ErrNoResponse, c.w.node, a.Error)
		}
		return &remoteError{a.Error, kinds}
	}
}

// olderRefusal is the prefix of the error that an older version returns for an unknown method. The
// text is part of the protocol and must not be reworded.
const olderRefusal = "it starts, stops or is busy, and takes no "

// isRefusedByOlderVersion reports whether the call has ended with olderRefusal.
func (c *Call[A]) isRefusedByOlderVersion() bool {
	select {
	case <-c.w.done:
		return c.w.response != nil && strings.HasPrefix(c.w.response.Error, olderRefusal)
	default:
		return false
	}
}

// Wait waits for the response, then decodes and validates it.
func (c *Call[A]) Wait(ctx context.Context) (result A, err error) {
	if err := c.b.wait(ctx, c.w.done, time.Hour); err != nil {
		return result, err
	}
	if err := c.Err(); err != nil {
		return result, err
	}
	if err = exactjson.Unmarshal(c.w.response.Body, &result); err == nil && c.check != nil {
		err = c.check(result)
	}
	if err != nil {
		return *new(A), fmt.Errorf("%w: invalid response from broker %d: %v", ErrNoResponse, c.w.node,
			err.Error())
	}
	return result, nil
}

// remoteError is an error returned by another broker.
type remoteError struct {
	text  string
	kinds []error
}

// Error returns the other broker's message.
func (e *remoteError) Error() string { return e.text }

// Unwrap returns the local sentinel errors that match the wire names in the response.
func (e *remoteError) Unwrap() []error { return e.kinds }

func (c *calls) begin(w *pendingCall, q *rpcRequest) {
	addr, isOwn := c.b.addrOf(w.node), w.node == c.b.o.Node
	c.mu.Lock()
	isSent := (addr != "" || isOwn) && len(c.mu.pending) < callsMax && !c.mu.isClosed
	if isSent {
		c.mu.serial++
		q.Serial, c.mu.pending[c.mu.serial] = c.mu.serial, w
	}
	c.mu.Unlock()
	switch {
	case !isSent:
		close(w.done)
	case isOwn:
		c.serve(w.node, q)
	default:
		c.b.sendCall(w.node, frameRequest, q)
	}
}

// serve starts the handler for a request, or responds with an error if it cannot.
func (c *calls) serve(from int32, q *rpcRequest) {
	reply := func(a *rpcResponse) {
		if a.Serial = q.Serial; from == c.b.o.Node {
			c.complete(from, a)
		} else {
			c.b.sendCall(from, frameResponse, a)
		}
	}
	c.mu.Lock()
	fn := c.mu.handlers[q.Method]
	isAccepted := fn != nil && c.mu.serving < callsMax
	if isAccepted {
		c.mu.serving++
	}
	c.mu.Unlock()
	if !isAccepted || !c.b.spawn(func() {
		reply(fn(q.Body))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.serving--
	}) {
		// The text must differ from olderRefusal.
		reply(&rpcResponse{
			Error: fmt.Sprintf("cannot serve %.40q: the broker is starting, stopping or overloaded",
				q.Method),
		})
	}
}

// complete delivers a response to its pending call.
func (c *calls) complete(from int32, a *rpcResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.mu.pending[a.Serial]; w != nil && w.node == from {
		delete(c.mu.pending, a.Serial)
		w.response = a
		close(w.done)
	}
}

// abandon fails the pending calls for which matches returns true.
func (c *calls) abandon(matches func(w *pendingCall) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.pending, func(_ uint64, w *pendingCall) bool {
		if !matches(w) {
			return false
		}
		close(w.done)
		return true
	})
}

func (c *calls) close() {
	c.mu.Lock()
	c.mu.isClosed = true
	c.mu.Unlock()
	c.abandon(func(*pendingCall) bool { return true })
}
