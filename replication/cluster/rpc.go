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

// ErrUnanswered means that another broker was asked in vain. It may have done what was asked.
var ErrUnanswered = errors.New("no answer from another broker")

const (
	// callsMax bounds the calls that wait for an answer, and those that are being served.
	callsMax = 16_384
	// callPatience is how long a call is served, unless its verb says otherwise.
	callPatience = 4 * time.Second
)

// Verb is something that brokers ask of each other, with a question Q and an answer A that travel
// as JSON. A call may be lost, and may have been done although it fails: it must bear being
// repeated.
type Verb[Q, A any] struct {
	// Name is part of the protocol and must not be reworded.
	Name string
	// Errors are those that errors.Is finds on the caller's side, too.
	Errors   []WireError
	Patience time.Duration
	// CheckQuestion and CheckAnswer, if not nil, refuse what another broker must not send.
	CheckQuestion func(q *Q) error
	CheckAnswer   func(a A) error
}

// WireError gives a sentinel error the name by which brokers identify it in an RPC response.
type WireError struct {
	// Name is part of the protocol and must not be reworded. It is independent of the message of Err,
	// which may change freely.
	Name string
	Err  error
}

// question and answer are the frames of a call.
type (
	question struct {
		Serial uint64          `json:"Serial"`
		Verb   string          `json:"Verb"`
		Body   json.RawMessage `json:"Body"`
	}
	answer struct {
		Serial uint64          `json:"Serial"`
		Body   json.RawMessage `json:"Body,omitempty"`
		Error  string          `json:"Error,omitempty"`
		Kinds  []string        `json:"Kinds,omitempty"` // the wire names of the matching errors
	}
)

// calls are those of one broker, both ways.
type calls struct {
	b  *Broker
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		verbs    map[string]func(body []byte) *answer
		waiting  map[uint64]*waiting
		serial   uint64 // begins at random: an answer to an earlier process must not fit
		serving  int
		isClosed bool
	}
}

// waiting is a call without an answer.
type waiting struct {
	node   int32
	until  ticks
	done   chan struct{}
	answer *answer // set before done is closed; nil: there is none
}

// Serve makes a broker answer the verb. fn has a goroutine of its own, and ends soon after ctx.
func (v Verb[Q, A]) Serve(b *Broker, fn func(ctx context.Context, q *Q) (A, error)) {
	b.calls.mu.Lock()
	defer b.calls.mu.Unlock()
	b.calls.mu.verbs[v.Name] = func(body []byte) *answer {
		ctx, cancel := context.WithTimeout(b.life, cmp.Or(v.Patience, callPatience))
		defer cancel()
		if b.o.Await != nil {
			cancel() // It may wait by Await only: nobody else would run meanwhile.
		}
		q, a := new(Q), &answer{}
		err := exactjson.Unmarshal(body, q)
		if err == nil && v.CheckQuestion != nil {
			err = v.CheckQuestion(q)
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

// Call is a question on its way.
type Call[A any] struct {
	b      *Broker
	w      *waiting
	errors []WireError
	check  func(a A) error // may be nil
}

// Begin asks a broker, which may be this one. It never blocks.
func (v Verb[Q, A]) Begin(b *Broker, node int32, q *Q) *Call[A] {
	w := &waiting{node: node, done: make(chan struct{})}
	w.until = b.now() + ticksIn(cmp.Or(v.Patience, callPatience)+time.Second)
	if body, err := exactjson.Marshal(q); err != nil {
		w.answer = &answer{Error: err.Error()}
		close(w.done)
	} else {
		b.calls.begin(w, &question{Verb: v.Name, Body: body})
	}
	return &Call[A]{b, w, v.Errors, v.CheckAnswer}
}

// Ask is Begin and Wait.
func (v Verb[Q, A]) Ask(ctx context.Context, b *Broker, node int32, q *Q) (A, error) {
	return v.Begin(b, node, q).Wait(ctx)
}

// Done is closed when the answer is there, or will not come.
func (c *Call[A]) Done() <-chan struct{} { return c.w.done }

// Err is the error of a call that is Done.
func (c *Call[A]) Err() error {
	switch a := c.w.answer; {
	case a == nil && c.w.node == NoNode:
		return fmt.Errorf("%w: none is known to lead", ErrUnanswered)
	case a == nil:
		return fmt.Errorf("%w: broker %d", ErrUnanswered, c.w.node)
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
			return fmt.Errorf("%w: broker %d says: %s", ErrUnanswered, c.w.node, a.Error)
		}
		return &remoteError{a.Error, kinds}
	}
}

// olderRefusal begins the response of an older version to a verb that it does not know.
// The text is part of the protocol and must not be reworded.
const olderRefusal = "it starts, stops or is busy, and takes no "

// isRefusedByOlderVersion reports whether the call has ended with olderRefusal.
func (c *Call[A]) isRefusedByOlderVersion() bool {
	select {
	case <-c.w.done:
		return c.w.answer != nil && strings.HasPrefix(c.w.answer.Error, olderRefusal)
	default:
		return false
	}
}

// Wait returns the answer.
func (c *Call[A]) Wait(ctx context.Context) (result A, err error) {
	if err := c.b.wait(ctx, c.w.done, time.Hour); err != nil {
		return result, err
	}
	if err := c.Err(); err != nil {
		return result, err
	}
	if err = exactjson.Unmarshal(c.w.answer.Body, &result); err == nil && c.check != nil {
		err = c.check(result)
	}
	if err != nil {
		return *new(A), fmt.Errorf("%w: that of broker %d cannot be read: %v", ErrUnanswered, c.w.node,
			err.Error())
	}
	return result, nil
}

// remoteError is what another broker has said.
type remoteError struct {
	text  string
	kinds []error
}

// Error returns its sentence.
func (e *remoteError) Error() string { return e.text }

// Unwrap returns what it is.
func (e *remoteError) Unwrap() []error { return e.kinds }

func (c *calls) begin(w *waiting, q *question) {
	addr, isOwn := c.b.addrOf(w.node), w.node == c.b.o.Node
	c.mu.Lock()
	isSent := (addr != "" || isOwn) && len(c.mu.waiting) < callsMax && !c.mu.isClosed
	if isSent {
		c.mu.serial++
		q.Serial, c.mu.waiting[c.mu.serial] = c.mu.serial, w
	}
	c.mu.Unlock()
	switch {
	case !isSent:
		close(w.done)
	case isOwn:
		c.serve(w.node, q)
	default:
		c.b.sendCall(w.node, frameCall, q)
	}
}

// serve begins to answer a question.
func (c *calls) serve(from int32, q *question) {
	reply := func(a *answer) {
		if a.Serial = q.Serial; from == c.b.o.Node {
			c.end(from, a)
		} else {
			c.b.sendCall(from, frameAnswer, a)
		}
	}
	c.mu.Lock()
	fn := c.mu.verbs[q.Verb]
	isTaken := fn != nil && c.mu.serving < callsMax
	if isTaken {
		c.mu.serving++
	}
	c.mu.Unlock()
	if !isTaken || !c.b.spawn(func() {
		reply(fn(q.Body))
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.serving--
	}) {
		// The text must differ from olderRefusal.
		reply(&answer{Error: fmt.Sprintf("it starts, stops or is busy, and refuses %.40q now", q.Verb)})
	}
}

// end takes an answer.
func (c *calls) end(from int32, a *answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.mu.waiting[a.Serial]; w != nil && w.node == from {
		delete(c.mu.waiting, a.Serial)
		w.answer = a
		close(w.done)
	}
}

// giveUp ends the calls for which nobody should wait any more.
func (c *calls) giveUp(isVain func(w *waiting) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.waiting, func(_ uint64, w *waiting) bool {
		if !isVain(w) {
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
	c.giveUp(func(*waiting) bool { return true })
}
