package coordinatortest

import (
	"sync"
	"testing"
	"testing/synctest"
)

// Response records the response to a request, and fails the test if there is more than one.
type Response[T any] struct {
	t    *testing.T
	mu   sync.Mutex
	n    int
	resp T
}

// NewResponse returns a Response for a request that is about to be sent.
func NewResponse[T any](t *testing.T) *Response[T] { return &Response[T]{t: t} }

// Send passes a request to a coordinator method and waits until all goroutines are blocked.
func Send[R, T any](t *testing.T, send func(r R, reply func(T)), r R) *Response[T] {
	a := NewResponse[T](t)
	send(r, a.Reply)
	synctest.Wait()
	return a
}

// Reply records the response.
func (a *Response[T]) Reply(r T) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.n++
	a.resp = r
	if a.n > 1 {
		a.t.Errorf("got %d responses, the last being %+v", a.n, r)
	}
}

// HasArrived reports whether the response has arrived.
func (a *Response[T]) HasArrived() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n > 0
}

// Get waits until all goroutines are blocked, and returns the response.
func (a *Response[T]) Get() T {
	a.t.Helper()
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.n != 1 {
		a.t.Fatalf("got %d responses, want 1", a.n)
	}
	return a.resp
}

// WantParked fails the test if the response has arrived.
func (a *Response[T]) WantParked() {
	a.t.Helper()
	synctest.Wait()
	if a.HasArrived() {
		a.t.Fatalf("got the response %+v, want the request to wait", a.resp)
	}
}
