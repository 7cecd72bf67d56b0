package coordinatortest

import (
	"sync"
	"testing"
	"testing/synctest"
)

// Answer watches that a request is answered exactly once.
type Answer[T any] struct {
	t    *testing.T
	mu   sync.Mutex
	n    int
	resp T
}

// NewAnswer returns an Answer for a request that is about to be sent.
func NewAnswer[T any](t *testing.T) *Answer[T] { return &Answer[T]{t: t} }

// Ask sends a request by a coordinator's method, and waits until nothing moves any more.
func Ask[R, T any](t *testing.T, send func(r R, reply func(T)), r R) *Answer[T] {
	a := NewAnswer[T](t)
	send(r, a.Reply)
	synctest.Wait()
	return a
}

// Reply takes the answer.
func (a *Answer[T]) Reply(r T) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.n++
	a.resp = r
	if a.n > 1 {
		a.t.Errorf("answered %d times, last with %+v", a.n, r)
	}
}

// IsThere says whether the request is answered.
func (a *Answer[T]) IsThere() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.n > 0
}

// Get waits until nothing moves any more, and returns the answer.
func (a *Answer[T]) Get() T {
	a.t.Helper()
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.n != 1 {
		a.t.Fatalf("answered %d times, want once", a.n)
	}
	return a.resp
}

// WantParked fails the test if the request is answered.
func (a *Answer[T]) WantParked() {
	a.t.Helper()
	synctest.Wait()
	if a.IsThere() {
		a.t.Fatalf("answered with %+v, want it parked", a.resp)
	}
}
