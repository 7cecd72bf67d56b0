package kafkaproto

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

const (
	// produceKey is the API key of Produce.
	produceKey = 0
	// GroupRequestBytesMax bounds a frame of the APIs that api.IsGroupRequest selects. It fits in the
	// default request budget, and is well above what a group can store, so that such a request gets
	// an error code from the coordinator.
	GroupRequestBytesMax = 32 << 20
	// OtherRequestBytesMax bounds a frame of every other API but Produce.
	OtherRequestBytesMax = 1 << 20
	// lengthBytes is the size of a frame's length prefix.
	lengthBytes = 4
	// readBufferBytes is large enough to read most small requests with one system call.
	readBufferBytes = 4 << 10
	// preallocBytesMin is the initial value of frameReader.prealloc.
	preallocBytesMin = 16 << 10
)

// errFrame means that a frame is malformed, too large or incomplete. The connection is closed.
var errFrame = errors.New("invalid request frame")

// errIdle means that no request started before the deadline.
var errIdle = errors.New("idle timeout")

// frameReader reads frames from a connection. The connection's reader goroutine owns it.
type frameReader struct {
	in       *bufio.Reader // nil while the connection is idle
	idle     *idleWaiter   // nil if the connection is not a socket
	peer     framePeer
	limits   frameLimits
	budget   *requestBudget
	usage    *connUsage // the connection's use of the budget
	transfer *transfer  // progress of the current frame
	buffers  *bufferPool
	// prealloc is the buffer size that may be allocated before the bytes arrive. It grows to the
	// largest complete frame on this connection, so a length prefix alone cannot force a large
	// allocation.
	prealloc int
	// request and key are the memory and the API key of the request that is being read or is in its
	// first stage.
	request requestMemory
	key     int16
}

// framePeer is the part of a connection that a frameReader needs.
type framePeer interface {
	// setReadTimeout sets the read deadline relative to the current time.
	setReadTimeout(within time.Duration)
	// now returns the server's uptime.
	now() time.Duration
	// watchPeer detects a disconnect while the connection is not being read, until stop is called.
	watchPeer() (stop func())
}

// frameLimits holds the maximum frame sizes.
type frameLimits struct {
	produceBytes, groupBytes, otherBytes int

	isLogin    bool // the client has not authenticated yet
	isToken    bool // the frame has a bearer token
	headerless bool // the frame is a SASL message, which has no minimum size
}

func newFrameReader(c *conn) *frameReader {
	s := c.s
	var in io.Reader = c.nc
	if c.tls != nil {
		in = c.tls.conn
	}
	return &frameReader{
		in:       s.readers.get(in),
		idle:     s.readers.newIdleWaiter(c.nc, in),
		peer:     c,
		usage:    &c.usage,
		transfer: &c.inbound,
		buffers:  &s.buffers,
		prealloc: preallocBytesMin,
	}
}

// nextFrameLimits returns the limits and the memory budget for the connection's next frame.
func (c *conn) nextFrameLimits() (frameLimits, *requestBudget) {
	if c.isLoggingIn() {
		limit := c.loginFrameLimit()
		return frameLimits{
			produceBytes: limit, groupBytes: limit, otherBytes: limit,
			isToken: c.session.ExpectsBearerToken(),
			isLogin: true, headerless: c.session.ExpectsBareToken(),
		}, c.s.loginBudget
	}
	return frameLimits{
		produceBytes: c.s.o.MaxRequestBytes, groupBytes: min(c.s.o.MaxRequestBytes, GroupRequestBytesMax),
		otherBytes: OtherRequestBytesMax,
	}, c.s.budget
}

func (c *conn) setReadTimeout(within time.Duration) {
	// This fails only on a closed connection, which the next read reports.
	_ = c.nc.SetReadDeadline(c.s.o.Clock.Now().Add(within))
	if c.s.stopping() {
		// The call above may have overwritten the expired deadline that Drain set. Restore it.
		_ = c.nc.SetReadDeadline(longAgo)
	}
}

func (c *conn) now() time.Duration { return c.s.uptime(c.s.o.Clock.Now()) }

// hasBuffered reports whether the read buffer holds unconsumed bytes.
func (r *frameReader) hasBuffered() bool { return r.in != nil && r.in.Buffered() > 0 }

// awaitByte waits up to d for the first byte of a frame, and releases the read buffer during a long
// wait. After errIdle the connection is still usable. io.EOF means that the client closed it.
func (r *frameReader) awaitByte(d time.Duration) error {
	if r.hasBuffered() {
		return nil
	}
	if r.idle != nil && d > releaseBufferAfter {
		if r.in != nil {
			if err := r.peek(releaseBufferAfter); !errors.Is(err, errIdle) {
				return err
			}
			d -= releaseBufferAfter
			r.idle.putReader(r.in)
			r.in = nil
		}
		r.peer.setReadTimeout(d)
		if err := r.idle.wait(); err != nil {
			return idleError(err)
		}
		r.in = r.idle.getReader()
	}
	return r.peek(d)
}

// peek waits for a byte in the buffer.
func (r *frameReader) peek(d time.Duration) error {
	r.peer.setReadTimeout(d)
	_, err := r.in.Peek(1)
	return idleError(err)
}

func idleError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errIdle
	}
	return err
}

// close returns the read buffer to its pool.
func (r *frameReader) close() {
	if r.idle != nil && r.in != nil {
		r.idle.putReader(r.in)
		r.in = nil
	}
}

// read reads one frame after awaitByte has succeeded. It charges the memory to r.request.
func (r *frameReader) read(ctx context.Context) ([]byte, error) {
	header := api.HeaderBytesMin
	if r.limits.headerless {
		header = 0
	}
	need := lengthBytes + header
	if r.in.Buffered() < need {
		r.peer.setReadTimeout(frameLagMax)
	}
	// Check the length before waiting for the header, so that a few stray bytes such as "GET /" are
	// rejected immediately.
	head, err := r.in.Peek(lengthBytes)
	if err != nil {
		return nil, truncatedError(err, "frame length")
	}
	n := int(int32(binary.BigEndian.Uint32(head)))
	if n < header || n > max(r.limits.produceBytes, r.limits.otherBytes) {
		if r.limits.isToken && n > header {
			return nil, fmt.Errorf("%w: length %d; %s", errFrame, n, auth.TokenLimitAdvice)
		}
		if h, ok := r.peekHeader(); ok && n > header {
			return nil, &requestError{h, r.limits.exceeded(h.Key, n)}
		}
		return nil, fmt.Errorf("%w: length %d (%s); a request has %d to %d bytes", errFrame,
			n, guessProtocol(head), header, r.limits.produceBytes)
	}
	if head, err = r.in.Peek(need); err != nil {
		return nil, truncatedError(err, "request header")
	}
	if header > 0 {
		r.key = int16(binary.BigEndian.Uint16(head[lengthBytes:]))
	}
	if n > r.limits.of(r.key) {
		if h, ok := r.peekHeader(); ok {
			return nil, &requestError{h, r.limits.exceeded(r.key, n)}
		}
		return nil, r.limits.exceeded(r.key, n)
	}
	// Peeked bytes are buffered, so discarding them cannot fail.
	_, _ = r.in.Discard(lengthBytes)
	r.request = requestMemory{usage: r.usage}
	body, err := r.readBody(ctx, n)
	if err != nil {
		r.request.release()
		return nil, err
	}
	r.prealloc = max(r.prealloc, n)
	return body, nil
}

// peekHeader returns the header of the next frame if it has arrived, for the log. A frame during a
// login may be a password instead.
func (r *frameReader) peekHeader() (_ api.Header, ok bool) {
	if r.limits.isLogin {
		return api.Header{}, false
	}
	start, _ := r.in.Peek(r.in.Buffered()) // Peeking at buffered bytes cannot fail.
	return api.PeekHeader(start[lengthBytes:])
}

// of returns the limit for one API.
func (l frameLimits) of(key int16) int {
	switch {
	case key == produceKey:
		return l.produceBytes
	case api.IsGroupRequest(key):
		return l.groupBytes
	}
	return l.otherBytes
}

// exceeded returns the error for a frame of n bytes that is above the limit of its API.
func (l frameLimits) exceeded(key int16, n int) error {
	limit, origin := l.of(key), "no flag raises it"
	if key == produceKey || api.IsGroupRequest(key) && limit < GroupRequestBytesMax {
		origin = "--max-request-bytes"
	}
	if l.isLogin {
		origin = "before authentication"
	}
	return fmt.Errorf("%w: length %d for API key %d, the limit is %d (%s)", errFrame,
		n, key, limit, origin)
}

// readBody reads n bytes. A frame that fits in the read buffer uses no other memory until it is
// complete.
func (r *frameReader) readBody(ctx context.Context, n int) ([]byte, error) {
	first := min(n, readBufferBytes)
	if r.in.Buffered() < n {
		r.peer.setReadTimeout(frameLagMax)
	}
	if _, err := r.in.Peek(first); err != nil {
		return nil, truncatedError(err, fmt.Sprintf("byte %d of a frame of %d", r.in.Buffered(), n))
	}
	if first < n {
		return r.readLong(ctx, n)
	}
	b := r.buffers.get(n)[:n]
	_, err := io.ReadFull(r.in, b) // The bytes are already buffered.
	return b, err
}

// readLong reads a frame into a buffer that grows, and is charged, only as the bytes arrive.
func (r *frameReader) readLong(ctx context.Context, n int) (b []byte, err error) {
	frames, _ := r.budget.pools(n)
	r.transfer.memory.Store(frames)
	checked := r.peer.now()
	r.transfer.begin(checked)
	defer r.transfer.pause()
	for len(b) < n {
		if len(b) == cap(b) {
			if b, err = r.grow(ctx, frames, b, n); err != nil {
				return nil, err
			}
		}
		got, err := r.in.Read(b[len(b):min(n, cap(b))])
		b = b[:len(b)+got]
		if err != nil && len(b) < n { // TLS may return the last bytes together with io.EOF.
			have := len(b)
			r.buffers.put(b)
			return nil, truncatedError(err, fmt.Sprintf("byte %d of a frame of %d", have, n))
		}
		now := r.peer.now()
		r.transfer.advance(got, now)
		if now-checked >= rateCheckInterval && len(b) < n {
			r.peer.setReadTimeout(frameLagMax - r.transfer.lag(now))
			checked = now
		}
	}
	return b, nil
}

// grow returns a larger buffer for a frame of n bytes. The new size is r.prealloc or twice the
// bytes received, whichever is larger. If grow has to wait for memory, it reserves the full frame
// size so that it waits only once.
func (r *frameReader) grow(
	ctx context.Context, frames *memoryPool, b []byte, n int,
) ([]byte, error) {
	c := &r.request.frame
	size := bufferBytes(min(n, max(r.prealloc, 2*len(b))))
	if !r.tryAcquire(frames, c, int64(size)) {
		size = bufferBytes(n)
		r.transfer.pause() // The wait for memory does not count as client lag.
		if err := r.acquire(ctx, frames, c, int64(size)); err != nil {
			r.buffers.put(b)
			return nil, err
		}
		r.transfer.begin(r.peer.now())
		r.peer.setReadTimeout(frameLagMax)
	}
	bigger := append(r.buffers.get(size), b...)
	if outgrown := cap(b); outgrown > 0 {
		r.buffers.put(b)
		frames.release(c, int64(outgrown))
	}
	return bigger, nil
}

// reserveDecoded acquires the memory for the decoded form of a frame of n bytes.
func (r *frameReader) reserveDecoded(ctx context.Context, n int, bytes int64) error {
	c := &r.request
	if c.frame.bytes == 0 {
		bytes += int64(bufferClasses[0])
	}
	if c.usage.tryPrivate(bytes) {
		c.private = bytes
		return nil
	}
	_, decoded := r.budget.pools(n)
	if r.tryAcquire(decoded, &c.decoded, bytes) {
		return nil
	}
	return r.acquire(ctx, decoded, &c.decoded, bytes)
}

// tryAcquire acquires memory without waiting. A connection with requests in flight must stay within
// its share of the pool, except for Produce, and may not use the pool's headroom.
func (r *frameReader) tryAcquire(l *memoryPool, c *reservation, bytes int64) bool {
	held := r.usage.held.Load()
	if held == 0 {
		return l.tryAcquire(c, bytes, 0)
	}
	within := r.key == produceKey || held+c.bytes+bytes <= l.bytes/connShareDivisor
	return within && l.tryAcquire(c, bytes, l.bytes/headroomDivisor)
}

// acquire waits for memory. The connection joins the pool's wait queue only when it has no request
// in flight, because the new request would have to wait for the earlier responses anyway.
func (r *frameReader) acquire(
	ctx context.Context, l *memoryPool, c *reservation, bytes int64,
) error {
	defer r.peer.watchPeer()()
	for r.usage.held.Load() > 0 {
		select {
		case <-r.usage.freed:
		case <-ctx.Done():
			return fmt.Errorf("wait for the connection's earlier requests: %w", ctx.Err())
		}
		if r.tryAcquire(l, c, bytes) {
			return nil
		}
	}
	return l.acquire(ctx, c, bytes)
}

// free returns a frame's buffer to the pool. The caller must not use it afterwards.
func (r *frameReader) free(b []byte) { r.buffers.put(b) }

// truncatedError returns an errFrame that says where reading a frame stopped, and why.
func truncatedError(err error, where string) error {
	switch {
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("%w: read timeout at %s: %v behind %d KiB/s", errFrame, where, frameLagMax,
			peerBytesPerSecondMin>>10)
	}
	return fmt.Errorf("%w: truncated at %s: %w", errFrame, where, err)
}

// guessProtocol describes the likely protocol of a client whose first bytes are not a valid frame
// length.
func guessProtocol(head []byte) string {
	switch {
	case string(head) == "GET " || string(head) == "POST" || string(head) == "HEAD":
		return "an HTTP request"
	case head[0] == 0x16 && head[1] == 3:
		return "a TLS hello; this listener is plaintext"
	default:
		return "not Kafka"
	}
}
