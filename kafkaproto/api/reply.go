package api

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/clock"
)

// Reply produces the response body for one request, whose result may not be known yet. The
// connection's reader goroutine creates it and hands it to the writer goroutine. The two never use
// it concurrently.
type Reply interface {
	// Ready reports whether AppendBody would return without blocking, so that the writer can flush its
	// buffered responses before it blocks.
	Ready() bool
	// Held returns how many bytes of request memory the reply retains.
	Held() int64
	// AppendBody waits for the result and appends the response body to dst, except for records that
	// will be streamed (see Waiter.UnreadBytes). An error closes the connection.
	AppendBody(w *Waiter, dst []byte) ([]byte, error)
}

// Memory is the memory budget for responses. It has a shared pool, which never blocks, and a chunk
// pool, which does. A fetch uses the free part of the shared pool, and waits for a chunk only if
// nothing is free. A response of any other API reserves its whole size as one chunk.
type Memory interface {
	// TryAcquire reserves n bytes from the shared pool if they are free.
	TryAcquire(n int64) bool
	// Release returns n bytes to the shared pool.
	Release(n int64)
	// AcquireChunk waits for n bytes from the chunk pool. Reservations of exactly FetchChunkBytes are
	// for fetched data. Smaller and larger reservations each wait in a separate queue.
	AcquireChunk(ctx context.Context, n int64) error
	// ReleaseChunk returns n bytes to the chunk pool.
	ReleaseChunk(n int64)
}

// Buffers allocates response buffers. Every method takes ownership of p.
type Buffers interface {
	// Grow returns a buffer with the content of p and room for n more bytes.
	Grow(p []byte, n int) []byte
	// Shrink returns the smallest suitable buffer with the content of p. It is used before a wait.
	Shrink(p []byte) []byte
	// Clip returns a buffer with the content of p and no spare capacity.
	Clip(p []byte) []byte
	// Free releases p.
	Free(p []byte)
}

// Waiter holds the per-connection state that replies need to wait and to build responses:
// cancellation, a timer, memory reservations and throttling. Only the connection's writer uses it.
type Waiter struct {
	// Ctx is cancelled when the connection closes.
	Ctx context.Context
	// Drain is closed when the server starts to shut down. Parked fetches then respond immediately.
	Drain <-chan struct{}
	// Clock creates the single timer that all waits on the connection share.
	Clock clock.Clock
	// Memory is the memory budget for responses.
	Memory Memory
	Buffers

	timer     clock.Timer
	reserved  reservation
	gaps      gaps          // records to stream for the latest response
	uncharged time.Duration // time spent reading gaps, charged to the next fetch
	maxSent   int           // most bytes that the client has received in one flush
	hitLimit  bool          // a partition returned nothing because of sizeLimit
	parked    time.Duration // time that the current response was parked
	throttle  time.Duration // throttle time for the current response
}

// TakeParked returns how long the latest response was parked, and resets that time.
func (w *Waiter) TakeParked() time.Duration {
	d := w.parked
	w.parked = 0
	return d
}

// RecordSent records that the client has received n bytes of responses, which may raise sizeLimit.
func (w *Waiter) RecordSent(n int) {
	if w.hitLimit {
		// Treat the limit as fully used so that it grows. Otherwise a large batch that follows a small
		// one would never fit.
		n, w.hitLimit = max(n, w.sizeLimit()), false
	}
	w.maxSent = max(w.maxSent, n)
}

// sizeLimit returns the maximum record bytes for the client's next response. Like TCP slow start,
// the limit begins low and doubles as the client reads its responses.
func (w *Waiter) sizeLimit() int { return max(FetchChunkBytes, 2*w.maxSent) }

// reservation is the number of bytes reserved from each of the two pools of Memory.
type reservation struct{ shared, chunks int64 }

// arm starts the shared timer. The caller must disarm it.
func (w *Waiter) arm(d time.Duration) <-chan time.Time {
	if w.timer == nil {
		w.timer = w.Clock.NewTimer(d)
	} else {
		w.timer.Reset(d)
	}
	return w.timer.C()
}

func (w *Waiter) disarm() { w.timer.Stop() }

// encode appends a response to dst. If dst is too small, encode waits for memory before it
// allocates a larger buffer. That memory stays reserved until the response is written to the
// socket.
func (w *Waiter) encode(dst []byte, r kmsg.Response) ([]byte, error) {
	w.setThrottleTime(r)
	n := encodedBytes(r)
	if n <= cap(dst)-len(dst) {
		return appendResponse(dst, r)
	}
	before := w.reserved
	if _, err := w.reserveChunk(int64(len(dst) + n)); err != nil {
		return dst, err
	}
	dst, err := appendResponse(w.Grow(dst, n), r)
	return w.fit(dst, before), err
}

// appendResponse is r.AppendTo with an error. The limit on the strings of requests keeps new ones
// from failing it, but version 0.6.0 could store longer strings.
func appendResponse(dst []byte, r kmsg.Response) ([]byte, error) {
	if out := r.AppendTo(dst); out != nil {
		return out, nil
	}
	return dst, fmt.Errorf("%w: the response has a string of more than %d bytes, which Kafka's protocol "+
		"cannot carry", ErrRefused, stringBytesMax)
}

// tryReserve reserves n bytes from the shared pool if they are free. They stay reserved until
// ReleaseReserved.
func (w *Waiter) tryReserve(n int64) (reservation, bool) {
	if !w.Memory.TryAcquire(n) {
		return reservation{}, false
	}
	w.reserved.shared += n
	return reservation{shared: n}, true
}

// reserveChunk waits for n bytes from the chunk pool.
func (w *Waiter) reserveChunk(n int64) (reservation, error) {
	if err := w.Memory.AcquireChunk(w.Ctx, n); err != nil {
		return reservation{}, err
	}
	w.reserved.chunks += n
	return reservation{chunks: n}, nil
}

// resize adjusts r to the n bytes that were actually used. A first batch can exceed its
// reservation, and by then it is too late to reject it. The excess is reserved only if memory is
// free.
func (w *Waiter) resize(r reservation, n int64) {
	w.releaseExcess(r, n)
	if excess := n - r.shared - r.chunks; excess > 0 {
		w.tryReserve(excess)
	}
}

// fit reserves memory for the full capacity of the response buffer p, which is held until the
// response is written. If p is much larger than its content, or its spare capacity cannot be
// reserved, fit returns a smaller buffer. before is the reservation that predates this response; it
// does not count toward p.
func (w *Waiter) fit(p []byte, before reservation) []byte {
	if cap(p) > fetchSlackFactor*len(p) {
		p = w.Shrink(p)
	}
	if w.cover(p, before) {
		return p
	}
	p = w.Clip(p)
	w.cover(p, before) // As in resize, any remaining excess is reserved only if memory is free.
	return p
}

// cover tries to raise the memory reserved since before to cap(p), and reports whether it
// succeeded.
func (w *Waiter) cover(p []byte, before reservation) bool {
	has := w.reserved.shared - before.shared + w.reserved.chunks - before.chunks
	excess := int64(cap(p)) - has
	if excess <= 0 {
		return true
	}
	_, ok := w.tryReserve(excess)
	return ok
}

// releaseExcess releases the part of r that exceeds n bytes.
func (w *Waiter) releaseExcess(r reservation, n int64) {
	if excess := r.shared - n; r.shared > 0 && excess > 0 {
		w.Memory.Release(excess)
		w.reserved.shared -= excess
	}
	if excess := r.chunks - n; r.chunks > 0 && excess > 0 {
		w.Memory.ReleaseChunk(excess)
		w.reserved.chunks -= excess
	}
}

// rollBack releases everything that was reserved after the given snapshot of w.reserved.
func (w *Waiter) rollBack(snapshot reservation) {
	w.releaseExcess(reservation{shared: w.reserved.shared - snapshot.shared}, 0)
	w.releaseExcess(reservation{chunks: w.reserved.chunks - snapshot.chunks}, 0)
}

// ReleaseReserved releases the memory of responses that have been written or abandoned.
func (w *Waiter) ReleaseReserved() {
	w.gaps.release()
	w.rollBack(reservation{})
}

// ready is a Reply whose response is already known. held is its size in memory, if significant.
type ready struct {
	kmsg.Response
	held int64
}

func (ready) Ready() bool { return true }

func (r ready) Held() int64 { return r.held }

func (r ready) AppendBody(w *Waiter, dst []byte) ([]byte, error) {
	return w.encode(dst, r.Response)
}

// heldAll is the result of Held for a reply that retains its whole request.
const heldAll = -1

// deferredReply is a Reply that builds its response on the writer goroutine, after all earlier
// replies on the connection are complete. A pipelining client therefore sees the effects of its
// earlier requests, as it does with Kafka, which handles one request per connection at a time.
type deferredReply func(w *Waiter) (kmsg.Response, error)

func (deferredReply) Ready() bool { return false }

func (deferredReply) Held() int64 { return heldAll }

func (f deferredReply) AppendBody(w *Waiter, dst []byte) ([]byte, error) {
	r, err := f(w)
	if err != nil {
		return dst, err
	}
	return w.encode(dst, r)
}

// topicChange is a deferredReply that may create, alter or delete topics; see
// Response.ChangesTopics.
type topicChange struct{ deferredReply }

// promise is a Reply that another goroutine resolves exactly once. The writer waits for it until
// the connection closes, even during shutdown, because the operation may already have taken effect.
type promise struct {
	result chan kmsg.Response
	held   int64
	// onDrain, if set, builds the response to send when the server shuts down before the promise is
	// resolved. It is used for requests that depend on other clients, such as JoinGroup.
	onDrain func() kmsg.Response
}

// newPromise returns a promise that retains held bytes of request memory.
func newPromise(held int64) promise {
	return promise{result: make(chan kmsg.Response, 1), held: held}
}

// resolve supplies the response. It must be called only once, and then never blocks.
func (p promise) resolve(r kmsg.Response) { p.result <- r }

func (p promise) Ready() bool { return len(p.result) > 0 }

func (p promise) Held() int64 { return p.held }

func (p promise) AppendBody(w *Waiter, dst []byte) ([]byte, error) {
	select {
	case r := <-p.result:
		return w.encode(dst, r)
	default:
	}
	var drain <-chan struct{}
	if p.onDrain != nil {
		drain = w.Drain
	}
	select {
	case r := <-p.result:
		return w.encode(dst, r)
	case <-w.Ctx.Done():
		return dst, w.Ctx.Err()
	case <-drain:
		return w.encode(dst, p.onDrain())
	}
}
