package kafkaproto

import (
	"math"
	"sync/atomic"
	"time"
)

// noTransfer is the value of transfer.onPaceAt while the server is not waiting for the client.
const noTransfer = math.MaxInt64

// transfer tracks how far a client lags behind the minimum rate (peerBytesPerSecondMin) while it
// sends a frame or reads responses. The lag grows with time and shrinks with each byte transferred.
// It never drops below zero, so a fast start earns no credit for a later stall.
//
// The reading or writing goroutine updates the transfer. Other goroutines inspect it when memory is
// short.
type transfer struct {
	// onPaceAt is the server uptime at which the bytes transferred so far would mean zero lag.
	onPaceAt atomic.Int64
	// memory is the pool from which the transfer holds memory, or nil.
	memory atomic.Pointer[memoryPool]
	// queued is the size of the socket's send queue when a write last blocked, or at a later check.
	// The kernel accepts more bytes only after much of the queue has drained, which can be megabytes.
	// Measured by writes alone, a slow but steady reader would appear to stall for seconds.
	queued atomic.Int64
}

// begin starts measuring lag at now.
func (t *transfer) begin(now time.Duration) {
	t.queued.Store(0)
	t.onPaceAt.Store(int64(now))
}

// pause stops measuring lag, because the transfer is complete or the server is causing the delay.
func (t *transfer) pause() { t.onPaceAt.Store(noTransfer) }

// advance credits the client with n transferred bytes.
func (t *transfer) advance(n int, now time.Duration) {
	t.onPaceAt.Store(min(int64(now), t.onPaceAt.Load()+nanosAtMinRate(int64(n))))
}

// observeQueue credits the client with the bytes that have left the socket's send queue, whose
// current size is queued. Any goroutine may call it.
func (t *transfer) observeQueue(queued int64, now time.Duration) {
	onPaceAt, before := t.onPaceAt.Load(), t.queued.Swap(queued)
	if onPaceAt != noTransfer && queued < before {
		t.onPaceAt.CompareAndSwap(onPaceAt, min(int64(now), onPaceAt+nanosAtMinRate(before-queued)))
	}
}

// nanosAtMinRate returns the time needed to transfer bytes at the minimum rate.
func nanosAtMinRate(bytes int64) int64 { return bytes * int64(time.Second) / peerBytesPerSecondMin }

// lag returns how far the client is behind the minimum rate, or 0 if the transfer is paused.
func (t *transfer) lag(now time.Duration) time.Duration {
	onPaceAt := t.onPaceAt.Load()
	if onPaceAt == noTransfer {
		return 0
	}
	return now - time.Duration(onPaceAt)
}
