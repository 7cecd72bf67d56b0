package upkeep

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestThrottler(t *testing.T) {
	manual := clock.NewManual(time.UnixMilli(1_000_000))
	quit := make(chan struct{})
	p := &Throttler{Clock: manual, BytesPerSecond: 1000, Quit: quit}
	if !p.Wait(10, nil) { // 10 ms: too short to wait for
		t.Fatal("wait returned false")
	}
	done := make(chan bool)
	go func() { done <- p.Wait(990, nil) }()
	manual.WaitArmed(1)
	manual.Advance(999 * time.Millisecond)
	select {
	case <-done:
		t.Fatal("1000 bytes took less than a second")
	default:
	}
	manual.Advance(time.Millisecond)
	if !<-done {
		t.Fatal("wait returned false after sleeping")
	}
	go func() { done <- p.Wait(1<<30, nil) }()
	manual.WaitArmed(1)
	close(quit)
	if <-done {
		t.Fatal("wait returned true after quit")
	}
	free := &Throttler{Clock: manual, Quit: make(chan struct{})}
	if !free.Wait(1<<40, nil) {
		t.Fatal("wait returned false without a limit")
	}
}
