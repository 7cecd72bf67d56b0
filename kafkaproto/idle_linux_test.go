package kafkaproto

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A signal must not end an idle wait. The Go runtime sends signals to preempt goroutines.
func TestSignalDoesNotEndIdleWait(t *testing.T) {
	silent, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread, r := unix.Gettid(), new(readerPool).newIdleWaiter(silent, silent)
	var isOver atomic.Bool
	var signals sync.WaitGroup
	defer signals.Wait()
	defer isOver.Store(true)
	signals.Go(func() {
		for ; !isOver.Load(); runtime.Gosched() {
			_ = unix.Tgkill(os.Getpid(), thread, unix.SIGURG)
		}
	})
	for began := time.Now(); time.Since(began) < time.Second; {
		_ = silent.SetReadDeadline(time.Now().Add(100 * time.Microsecond))
		if err := r.wait(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("wait returned %v although nothing was sent", err)
		}
	}
}
