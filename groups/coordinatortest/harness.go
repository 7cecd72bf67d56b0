package coordinatortest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Harness holds a coordinator and its manual clock. It must be used inside synctest.Test.
type Harness[C Coordinator] struct {
	T     *testing.T
	Clock *clock.Manual
	C     C
	open  func() (C, error)
}

// Coordinator has the methods common to all coordinators.
type Coordinator interface {
	Ready() <-chan struct{}
	Close() error
}

// Start is the initial time of a Harness.
var Start = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

// NewHarness returns a harness whose Open and Load methods call open.
func NewHarness[C Coordinator](t *testing.T, open func() (C, error)) Harness[C] {
	return Harness[C]{T: t, Clock: clock.NewManual(Start), open: open}
}

// Open opens the coordinator and waits until it is loaded.
func (w *Harness[C]) Open() {
	w.T.Helper()
	w.Load()
	<-w.C.Ready()
	w.WaitIdle()
}

// Load opens the coordinator without waiting for its shards to load.
func (w *Harness[C]) Load() {
	w.T.Helper()
	c, err := w.open()
	WantErr(w.T, err, nil)
	w.C = c
}

// Close closes the coordinator.
func (w *Harness[C]) Close() {
	w.T.Helper()
	WantErr(w.T, w.C.Close(), nil)
}

// Restart closes the coordinator and opens it on the same log.
func (w *Harness[C]) Restart() {
	w.T.Helper()
	w.Close()
	w.Open()
}

// WaitIdle waits until all other goroutines are blocked.
func (w *Harness[C]) WaitIdle() { synctest.Wait() }

// Advance advances the clock and calls WaitIdle.
func (w *Harness[C]) Advance(d time.Duration) {
	w.Clock.Advance(d)
	w.WaitIdle()
}

// WantErr fails the test unless got wraps want, or both are nil.
func WantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) || (want == nil && got != nil) {
		t.Fatalf("error is %v, want %v", got, want)
	}
}
