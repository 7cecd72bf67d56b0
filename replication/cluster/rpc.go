package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/exactjson"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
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
// JSON. The server registers a handler with Handle or Serve. The client uses At, Each or Begin.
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
	CheckRequest  func(req *Q) error
	CheckResponse func(resp A) error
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
		Data   []byte          `json:"Data,omitempty"` // replaces Body if the request is a Bulk
	}
	rpcResponse struct {
		Serial uint64          `json:"Serial"`
		Body   json.RawMessage `json:"Body,omitempty"`
		Error  string          `json:"Error,omitempty"`
		Kinds  []string        `json:"Kinds,omitempty"` // the wire names of the matching errors
		bulk   *Bulk           // replaces Body, unless the response was relayed
	}
)

// calls tracks the incoming and outgoing RPCs of a broker.
type calls struct {
	b  *Broker
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		handlers map[string]func(call *rpcRequest) *rpcResponse
		pending  map[uint64]*pendingCall
		serial   uint64 // starts at random, so responses to an earlier process do not match
		serving  int
		isClosed bool
	}
}

// pendingCall is an outgoing RPC that awaits its response.
type pendingCall struct {
	node     int32
	deadline topology.Ticks
	done     chan struct{}
	response *rpcResponse // set before done is closed; nil if none arrived
}

// A program has a copy of each generic function for each method. Those functions therefore only
// convert the types, and leave the work to plain ones.

// Serve registers fn as the method's handler. Each call runs on its own goroutine, and must return
// soon after ctx is done.
func (m Method[Q, A]) Serve(b *Broker, fn func(ctx context.Context, req *Q) (A, error)) {
	handle := func(ctx context.Context, r *rpcRequest) (any, error) {
		req := new(Q)
		err := r.decode(req)
		if err == nil && m.CheckRequest != nil {
			err = m.CheckRequest(req)
		}
		if err != nil {
			return nil, err
		}
		return fn(ctx, req)
	}
	b.calls.register(m.Name, m.Errors, m.Timeout, handle)
}

func (c *calls) register(
	name string, kinds []WireError, timeout time.Duration,
	fn func(context.Context, *rpcRequest) (any, error),
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.handlers[name] = func(req *rpcRequest) *rpcResponse {
		ctx, cancel := context.WithTimeout(c.b.ctx, cmp.Or(timeout, callTimeout))
		defer cancel()
		if c.b.o.Await != nil {
			// Await is set only in manual mode, in which a simulation drives all brokers from one goroutine.
			// A handler that blocked on ctx would stop the simulation, so it gets a cancelled context.
			cancel()
		}
		result, err := fn(ctx, req)
		return responseOf(result, err, kinds)
	}
}

func (r *rpcRequest) decode(into any) error {
	if bulk, isBulk := into.(*Bulk); isBulk {
		bulk.Data = r.Data
		return nil
	}
	return exactjson.Unmarshal(r.Body, into)
}

func responseOf(result any, err error, kinds []WireError) *rpcResponse {
	resp := &rpcResponse{}
	if bulk, isBulk := result.(Bulk); err == nil && isBulk {
		resp.bulk = &bulk
	} else if err == nil {
		resp.Body, err = exactjson.MarshalUnescaped(result)
	}
	if err != nil {
		resp.Error = err.Error()
	}
	for _, kind := range kinds {
		if errors.Is(err, kind.Err) {
			resp.Kinds = append(resp.Kinds, kind.Name)
		}
	}
	return resp
}

// Call is an RPC in flight.
type Call[A any] struct {
	outgoing
	check func(resp A) error // may be nil
}

// outgoing is the part of a Call that does not depend on its types.
type outgoing struct {
	b       *Broker
	pending *pendingCall
	errors  []WireError
}

// Begin sends a request to a broker, which may be the local one. It never blocks.
func (m Method[Q, A]) Begin(b *Broker, node int32, req *Q) *Call[A] {
	c := m.newCall(b, node)
	c.send(m.Name, m.Timeout, req)
	return c
}

// newCall returns a call that can be waited for before its request is known.
func (m Method[Q, A]) newCall(b *Broker, node int32) *Call[A] {
	pending := &pendingCall{node: node, done: make(chan struct{})}
	return &Call[A]{outgoing{b, pending, m.Errors}, m.CheckResponse}
}

func (c *outgoing) send(method string, timeout time.Duration, req any) {
	c.pending.deadline = c.b.now() + ticksIn(cmp.Or(timeout, callTimeout)+time.Second)
	if bulk, isBulk := req.(*Bulk); isBulk {
		c.b.calls.begin(c.pending, &rpcRequest{Method: method, Data: bulk.Data})
	} else if body, err := exactjson.MarshalUnescaped(req); err != nil {
		c.pending.response = &rpcResponse{Error: err.Error()}
		close(c.pending.done)
	} else {
		c.b.calls.begin(c.pending, &rpcRequest{Method: method, Body: body})
	}
}

// Done returns a channel that is closed when the call has completed or been abandoned.
func (c *outgoing) Done() <-chan struct{} { return c.pending.done }

// Err returns the call's error. It may be called only after Done is closed.
func (c *outgoing) Err() error {
	switch resp := c.pending.response; {
	case resp == nil && c.pending.node == topology.NoNode:
		return fmt.Errorf("%w: no leader is known", ErrNoResponse)
	case resp == nil:
		return fmt.Errorf("%w: broker %d", ErrNoResponse, c.pending.node)
	case resp.Error == "":
		return nil
	default:
		var kinds []error
		for _, kind := range c.errors {
			if slices.Contains(resp.Kinds, kind.Name) {
				kinds = append(kinds, kind.Err)
			}
		}
		if len(kinds) > 0 {
			return &remoteError{resp.Error, kinds}
		}
		return fmt.Errorf("%w: broker %d reports: %s", ErrNoResponse, c.pending.node, resp.Error)
	}
}

// Wait waits for the response, then decodes and validates it.
func (c *Call[A]) Wait(ctx context.Context) (A, error) { return c.WaitFor(ctx, time.Hour) }

// WaitFor is like Wait, but gives up after d. It returns a response that has already arrived even
// if d is not positive.
func (c *Call[A]) WaitFor(ctx context.Context, d time.Duration) (result A, err error) {
	if err := c.await(ctx, d); err != nil {
		return result, err
	}
	return c.result()
}

// await returns nil if Done is closed.
func (c *outgoing) await(ctx context.Context, d time.Duration) error {
	err := c.b.wait(ctx, c.pending.done, max(d, 0))
	select {
	case <-c.pending.done:
		return nil
	default:
		if errors.Is(err, errTimeout) {
			err = fmt.Errorf("%w: broker %d is too slow", ErrNoResponse, c.pending.node)
		}
		return err
	}
}

// result decodes and validates the response. It may be called only after Done is closed.
func (c *Call[A]) result() (none A, _ error) {
	var result A
	check := func() error {
		if c.check == nil {
			return nil
		}
		return c.check(result)
	}
	if err := c.decode(&result, check); err != nil {
		return none, err
	}
	return result, nil
}

func (c *outgoing) decode(into any, check func() error) error {
	if err := c.Err(); err != nil {
		return err
	}
	if bulk, isBulk := into.(*Bulk); isBulk && c.pending.response.bulk != nil {
		*bulk = *c.pending.response.bulk
		return nil
	}
	err := exactjson.Unmarshal(c.pending.response.Body, into)
	if err == nil {
		err = check()
	}
	if err != nil {
		return fmt.Errorf("%w: invalid response from broker %d: %v", ErrNoResponse, c.pending.node,
			err.Error())
	}
	return nil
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

func (c *calls) begin(pending *pendingCall, req *rpcRequest) {
	addr, isOwn := c.b.addrOf(pending.node), pending.node == c.b.o.Node
	c.mu.Lock()
	isSent := (addr != "" || isOwn) && len(c.mu.pending) < callsMax && !c.mu.isClosed
	if isSent {
		c.mu.serial++
		req.Serial, c.mu.pending[c.mu.serial] = c.mu.serial, pending
	}
	c.mu.Unlock()
	switch {
	case !isSent:
		close(pending.done)
	case isOwn:
		c.serve(pending.node, req)
	default:
		c.b.sendCall(pending.node, frameRequest, req)
	}
}

// serve starts the handler for a request, or responds with an error if it cannot.
func (c *calls) serve(from int32, req *rpcRequest) {
	reply := func(resp *rpcResponse) {
		resp.Serial = req.Serial
		if from == c.b.o.Node {
			c.complete(from, resp)
		} else {
			c.b.sendResponse(from, resp)
		}
	}
	c.mu.Lock()
	fn := c.mu.handlers[req.Method]
	isAccepted := fn != nil && c.mu.serving < callsMax
	if isAccepted {
		c.mu.serving++
	}
	c.mu.Unlock()
	if !isAccepted || !c.b.spawn(func() {
		reply(fn(req))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.serving--
	}) {
		reply(&rpcResponse{
			Error: fmt.Sprintf("cannot serve %.40q: the broker is starting, stopping or overloaded",
				req.Method),
		})
	}
}

// complete delivers a response to its pending call.
func (c *calls) complete(from int32, resp *rpcResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if pending := c.mu.pending[resp.Serial]; pending != nil && pending.node == from {
		delete(c.mu.pending, resp.Serial)
		pending.response = resp
		close(pending.done)
	}
}

// abandon fails the pending calls for which matches returns true.
func (c *calls) abandon(matches func(pending *pendingCall) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.pending, func(_ uint64, pending *pendingCall) bool {
		if !matches(pending) {
			return false
		}
		close(pending.done)
		return true
	})
}

func (c *calls) close() {
	c.mu.Lock()
	c.mu.isClosed = true
	c.mu.Unlock()
	c.abandon(func(*pendingCall) bool { return true })
}
