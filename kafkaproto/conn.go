package kafkaproto

import (
	"cmp"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// pendingMax limits the queued requests of one connection. Reading pauses while the queue is full.
	// Typical clients have at most five produce requests in flight.
	pendingMax = 64
	// coalesceBytes is the amount of buffered responses at which the writer flushes.
	coalesceBytes = 64 << 10
	// clientIDBytesMax limits the part of a client ID that a connection keeps for log lines.
	clientIDBytesMax = 1 << 10
)

// conn is a client connection. The package comment describes its reader and writer goroutines.
type conn struct {
	s        *Server
	listener *listener
	nc       net.Conn        // the socket; if tls is set, requests and responses must go through tls
	tls      *tlsStream      // nil without TLS; set before the first request
	host     string          // the client's address, without the port
	loopback bool            // whether host is a loopback address
	ctx      context.Context // cancelled when the connection is aborted
	cancel   context.CancelFunc
	session  *api.Session // owned by the reader

	anonymous  audit.Client                  // the client before authentication; constant
	identity   atomic.Pointer[auth.Identity] // nil unless the client has authenticated
	loginTimer clock.Timer                   // nil after the login; owned by the reader
	loginEntry *list.Element                 // in connections.logins; guarded by Server.mu

	// queue passes requests from the reader to the writer, in order. The reader creates it on first
	// use and closes it. Most connections never need the queue or the writer goroutine.
	queue   chan *pendingRequest
	written chan struct{} // closed when the writer goroutine exits
	pending atomic.Int64  // requests whose responses have not been sent
	writer  writer        // owned by the writer goroutine if pending > 0, else by the reader
	// topicChange is closed when the latest request that creates or deletes topics completes. It is
	// nil if there is no such request to wait for. The reader owns this field.
	topicChange chan struct{}

	// inbound and outbound track how fast the client sends frames and reads responses.
	inbound, outbound transfer
	usage             connUsage     // request memory
	accepted          time.Duration // the server uptime at the start; constant
	progress          atomic.Int32
	// active is the server uptime at the last request or response.
	active atomic.Int64
	// working is nonzero while a request is in its first stage or the reader is blocked on the server.
	working atomic.Int64
	// throttledUntil is the server uptime at which quota throttling ends.
	throttledUntil atomic.Int64
	clientID       atomic.Pointer[string] // from the first request
	forceClosed    atomic.Bool            // the cause of the close is already logged
	closeOnce      sync.Once
}

// pendingRequest is a request whose first stage is complete and whose response is not yet encoded.
type pendingRequest struct {
	response api.Response
	frame    []byte // freed after the response is encoded; nil if already freed
	memory   requestMemory
	times    requestTimes
	// changed is set if the request changes topics. It is closed when the response is encoded.
	changed chan struct{}
}

func newConn(s *Server, l *listener, nc net.Conn) *conn {
	host, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		host = nc.RemoteAddr().String()
	}
	ip := net.ParseIP(host)
	ctx, cancel := context.WithCancel(s.ctx)
	c := &conn{
		s:        s,
		listener: l,
		nc:       nc,
		host:     host,
		loopback: ip != nil && ip.IsLoopback(),
		ctx:      ctx,
		cancel:   cancel,
		accepted: s.uptime(s.o.Clock.Now()),
		session:  api.NewSession(host),
		usage:    connUsage{freed: task.NewSignal()},
	}
	c.session.Listener, c.session.Client.Listener = l.index, l.Name
	c.anonymous = c.session.Client
	c.inbound.pause()
	c.outbound.pause()
	c.writer.init(c)
	return c
}

// serve handles requests until the connection ends.
func (c *conn) serve() {
	err := c.beginLogin()
	if err == nil {
		err = c.readLoop()
		c.session.Drain()
	}
	if failure := c.loginErrorOf(err); failure != nil && !c.forceClosed.Swap(true) {
		c.auditLogin(failure, err)
	}
	if finishesPending(err) {
		stop := c.watchPeer() // The reader has stopped and cannot detect a disconnect.
		defer stop()
	} else {
		// The client has disconnected or broken the framing, so cancel its pending requests.
		c.close()
	}
	if c.queue != nil {
		close(c.queue)
		<-c.written
	}
	c.writer.release()
	if errors.Is(err, api.ErrReconnect) {
		c.awaitHangUp()
	}
	c.close()
	if c.isLoggingIn() {
		c.loginTimer.Stop()
	}
	if c.tls != nil {
		c.tls.release()
	}
	c.report(err)
}

// close is like abort, but first ends TLS if no response is pending. Only the reader may call it.
func (c *conn) close() {
	resets := c.s.stopping() && c.resetIfNew()
	if c.tls != nil && c.pending.Load() == 0 && c.ctx.Err() == nil && !resets {
		c.tls.notifyClose()
	}
	c.abort()
}

// abort closes the connection immediately. It is idempotent and safe for concurrent use. It
// closes the socket and not the TLS connection, whose alert could block.
func (c *conn) abort() {
	c.closeOnce.Do(func() {
		c.cancel()
		if c.s.stopping() {
			c.resetIfNew()
		}
		_ = c.nc.Close() // A failed close cannot be handled.
	})
}

// forceClose closes the connection from outside its reader, and logs the cause. It never blocks.
func (c *conn) forceClose(cause error) {
	defer c.abort()
	if c.forceClosed.Swap(true) {
		return
	}
	if failure, ok := errors.AsType[*api.LoginError](cause); ok {
		c.auditLogin(failure, cause)
	} else {
		c.logClosed(zapcore.WarnLevel, cause)
	}
}

// finishesPending reports whether earlier requests still get their responses after the reader has
// stopped with err.
func finishesPending(err error) bool {
	_, isLogin := errors.AsType[*api.LoginError](err)
	return isLogin || errors.Is(err, api.ErrRefused) || errors.Is(err, api.ErrMalformed) ||
		errors.Is(err, errStopping)
}

// errUnread means that the client reads its responses too slowly or not at all.
var errUnread = errors.New("write timeout: client is not reading responses")

// errStopping ends the reader when the server drains.
var errStopping = errors.New("server is shutting down")

// report logs why a connection ended. Routine causes are logged at debug level.
func (c *conn) report(err error) {
	peer := zap.Stringer("peer", c.nc.RemoteAddr())
	switch {
	case err == nil, c.forceClosed.Load(), c.s.stopping(), errors.Is(err, io.EOF),
		errors.Is(err, errStopping), errors.Is(err, errIdle), errors.Is(err, net.ErrClosed):
		c.s.log.Debug("connection closed", peer, zap.Error(err))
	case errors.Is(err, errPanic):
		c.s.metrics.panics.Add(1)
		c.s.log.Error("request handling failed; connection closed", peer, zap.Error(err))
	case errors.Is(err, errFrame), errors.Is(err, errUnread), errors.Is(err, api.ErrMalformed),
		errors.Is(err, api.ErrRefused):
		c.s.metrics.refusedRequests.Add(1)
		c.logClosed(zapcore.InfoLevel, err)
	case errors.Is(err, api.ErrUnfinished):
		c.logClosed(zapcore.WarnLevel, err)
	default:
		c.s.log.Debug("connection lost", peer, zap.Error(err))
	}
}

// logClosed records in the client log that the server closed the connection. It includes the client
// ID and the API if they are known.
func (c *conn) logClosed(level zapcore.Level, err error) {
	e := clientlog.Event{
		Level: level, Message: "connection closed", Resource: clientlog.NoResource,
		Address: c.host, Cause: err.Error(),
	}
	e.ID, e.API = c.senderOf(err)
	c.s.clients.Report(e)
}

// senderOf returns the client ID and the API of the request that caused err, if they are known.
func (c *conn) senderOf(err error) (clientID, apiName string) {
	if id := c.clientID.Load(); id != nil {
		clientID = *id
	}
	if request, ok := errors.AsType[*requestError](err); ok {
		return cmp.Or(request.ClientID, clientID), c.s.metrics.names[request.Key]
	}
	return clientID, ""
}

// requestError wraps an error with the header of the request that caused it.
type requestError struct {
	api.Header
	err error
}

// Error implements error.
func (e *requestError) Error() string { return e.err.Error() }

// Unwrap returns the underlying error.
func (e *requestError) Unwrap() error { return e.err }

// readLoop reads requests and runs their first stage, in order.
func (c *conn) readLoop() error {
	in := newFrameReader(c)
	defer in.close()
	c.session.Decode = func(frameBytes int, bytes int64) error {
		return in.reserveDecoded(c.ctx, frameBytes, bytes)
	}
	idle := c.s.firstByteTimeout()
	for {
		if err := c.awaitRequest(in, idle); err != nil {
			return err
		}
		idle = c.s.o.IdleTimeout
		if err := c.awaitQuota(); err != nil {
			return err
		}
		in.limits, in.budget = c.nextFrameLimits()
		frame, err := in.read(c.ctx)
		if err != nil {
			if c.s.stopping() {
				return errStopping
			}
			return err
		}
		c.s.metrics.bytesIn.Add(int64(len(frame)) + lengthBytes)
		if err := c.start(in, frame, c.s.o.Clock.Now()); err != nil {
			return err
		}
		if failure := c.session.LoginError(); failure != nil {
			return failure
		}
	}
}

// awaitRequest waits for the next request. The idle timeout applies only if no request is in
// flight, because a fetch may wait for longer than that timeout. A queue's job may run for longer
// too.
func (c *conn) awaitRequest(in *frameReader, idle time.Duration) error {
	for {
		err := in.awaitByte(idle)
		if c.s.stopping() {
			return errStopping
		}
		if !errors.Is(err, errIdle) || c.pending.Load() == 0 && !c.session.IsWorking() {
			return err
		}
	}
}

// start runs the first stage of a request and queues or writes its response. read is the time at
// which the frame was complete.
func (c *conn) start(in *frameReader, frame []byte, read time.Time) error {
	c.active.Store(int64(c.s.uptime(read)))
	c.working.Add(1)
	defer c.working.Add(-1)
	times := requestTimes{read: read, began: read}
	if c.topicChange != nil {
		if err := c.awaitTopics(); err != nil {
			in.request.release()
			return err
		}
		times.began = c.s.o.Clock.Now()
	}
	var response api.Response
	err := guard(func() (err error) {
		response, err = c.s.api.Start(c.ctx, c.session, frame)
		return err
	})
	if err == nil {
		err = c.adoptIdentity()
	}
	if err != nil {
		in.request.release()
		// Do not recycle the frame: the failed handler may still reference it.
		return &requestError{response.Header, err}
	}
	times.appended = c.s.o.Clock.Now()
	c.throttle(c.s.api.Charge(c.session, &response, len(frame), times.appended.Sub(times.began)))
	if c.clientID.Load() == nil {
		id := strings.Clone(response.ClientID[:min(len(response.ClientID), clientIDBytesMax)])
		c.clientID.Store(&id)
	}
	if !response.IsOpening() {
		c.progress.CompareAndSwap(opening, asked)
	}
	c.s.metrics.request(response.Key)
	c.s.metrics.stages.observeStarted(response.Key, times)
	p := pendingRequest{response: response, frame: frame, memory: in.request, times: times}
	if held := response.Held(); held >= 0 {
		in.free(frame)
		p.frame = nil
		p.memory.keep(held)
	}
	if response.Silent() {
		p.memory.release()
		return nil
	}
	p.memory.markQueued()
	if response.ChangesTopics() {
		c.topicChange = make(chan struct{})
		p.changed = c.topicChange
	}
	if c.pending.Add(1) == 1 && response.Ready() && !in.hasBuffered() {
		// No other response is pending, and waking the writer would cost more than writing here.
		return c.writer.respond(&p, true)
	}
	return c.enqueue(p)
}

// awaitTopics waits until the connection's earlier requests have finished creating or deleting
// topics. A batch is validated in the first stage, and may target a topic that the previous request
// creates.
func (c *conn) awaitTopics() error {
	if !task.IsClosed(c.topicChange) {
		stop := c.watchPeer()
		defer stop()
		select {
		case <-c.topicChange:
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
	c.topicChange = nil
	return nil
}

// enqueue passes a request to the writer goroutine, and starts that goroutine on first use.
func (c *conn) enqueue(p pendingRequest) error {
	if c.queue == nil {
		c.queue, c.written = make(chan *pendingRequest, pendingMax), make(chan struct{})
		// The writer exits when the queue is closed and empty; serve waits for it.
		go c.writeLoop()
	}
	select {
	case c.queue <- &p:
		return nil
	default:
	}
	stop := c.watchPeer()
	defer stop()
	select {
	case c.queue <- &p:
		return nil
	case <-c.ctx.Done():
		p.memory.release()
		return c.ctx.Err()
	}
}

// writeLoop writes the responses in request order.
func (c *conn) writeLoop() {
	defer close(c.written)
	w := &c.writer
	for p := range c.queue {
		if err := w.respond(p, len(c.queue) == 0); err != nil {
			// Keep draining the queue so that the reader never blocks on it.
			w.fail(err)
		}
	}
}

// writer buffers responses and writes them. One goroutine uses it at a time; see conn.writer.
type writer struct {
	c         *conn
	wait      api.Waiter
	memory    responseMemory
	out       []byte
	responses []unsentResponse // the responses buffered in out
	failed    bool
}

func (w *writer) init(c *conn) {
	w.c = c
	w.memory = responseMemory{budget: c.s.responses, outbound: &c.outbound}
	w.wait = api.Waiter{
		Ctx: c.ctx, Drain: c.s.drain, Clock: c.s.o.Clock, Memory: &w.memory, Buffers: &c.s.buffers,
	}
}

// respond encodes the response to p. It flushes if the buffer is full or if last is set, which
// means that no other response is queued.
func (w *writer) respond(p *pendingRequest, last bool) error {
	err := w.c.ctx.Err()
	if err == nil {
		err = w.add(p)
	}
	p.memory.release()
	if p.changed != nil {
		close(p.changed)
	}
	if err == nil && (last || w.full()) {
		err = w.flush()
	}
	return err
}

// add appends the response to p to the buffer. If the response is not ready, add flushes the
// earlier ones before it waits.
func (w *writer) add(p *pendingRequest) error {
	if !p.response.Ready() && len(w.out) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	out := w.out
	if out == nil {
		out = w.c.s.buffers.get(0)
	}
	w.out = nil // After a panic the buffer's owner is unknown, so it must not be reused.
	at, began := len(out), w.c.s.o.Clock.Now()
	err := guard(func() (err error) {
		out, err = p.response.AppendTo(&w.wait, append(out, 0, 0, 0, 0))
		w.out = out
		return err
	})
	if p.frame != nil && err == nil {
		w.c.s.buffers.put(p.frame)
	}
	if err != nil {
		if w.out != nil {
			w.out = w.out[:at] // The earlier responses are complete and must still be sent.
		}
		return errors.Join(&requestError{p.response.Header, err}, w.flush())
	}
	binary.BigEndian.PutUint32(w.out[at:], uint32(len(w.out)-at-lengthBytes+w.wait.UnreadBytes()))
	w.c.throttle(w.wait.TakeThrottle())
	if !p.response.IsOpening() {
		w.c.progress.Store(answered)
	}
	now := w.c.s.o.Clock.Now()
	key := p.response.Key
	w.c.s.metrics.stages.observeEncoded(key, p.times, responseTimes{began, now, w.wait.TakeParked()})
	w.responses = append(w.responses, unsentResponse{key: key, read: p.times.read, at: now})
	return nil
}

func (w *writer) full() bool { return len(w.out) >= coalesceBytes || w.wait.UnreadBytes() > 0 }

// flush writes the buffered responses and releases their memory.
func (w *writer) flush() error {
	if len(w.out) > 0 {
		unread, send := w.wait.UnreadBytes(), w.send
		if unread > 0 {
			send = w.stream
		}
		if err := send(w.out); err != nil {
			return err
		}
		w.wait.RecordSent(len(w.out) + unread)
		now := w.c.s.o.Clock.Now()
		w.c.active.Store(int64(w.c.s.uptime(now)))
		w.c.s.metrics.stages.observeSent(w.responses, now)
	}
	w.release()
	sent := int64(len(w.responses))
	w.responses = w.responses[:0]
	w.c.pending.Add(-sent) // This must come last: from here on, the reader may use the writer.
	return nil
}

// send writes encoded responses. It tolerates a slow client, but fails once the client lags
// responseLagMax behind the minimum rate, so that the memory is released.
func (w *writer) send(out []byte) error {
	c := w.c
	defer c.outbound.pause()
	now, err := w.startWrite(0)
	if err != nil {
		return err
	}
	if len(out) > writePartBytes || c.tls != nil {
		n, err := w.sendLong(out, now)
		return unreadError(err, len(out)-n)
	}
	n, err := c.nc.Write(out)
	c.s.metrics.bytesOut.Add(int64(n))
	return unreadError(err, len(out)-n)
}

// stream is like send, for responses whose records are read from the log while they are sent. The
// client's lag carries over from one part to the next. Time spent reading the log does not count as
// lag.
func (w *writer) stream(out []byte) error {
	c := w.c
	left, lag := len(out)+w.wait.UnreadBytes(), time.Duration(0)
	return w.wait.Stream(out, func(part []byte) error {
		defer c.outbound.pause()
		now, err := w.startWrite(lag)
		if err != nil {
			return err
		}
		n, err := w.sendLong(part, now)
		left, lag = left-n, c.outbound.lag(c.now())
		return unreadError(err, left)
	})
}

// startWrite starts tracking an outbound transfer with an initial lag, and sets the write deadline.
func (w *writer) startWrite(lag time.Duration) (now time.Time, err error) {
	c := w.c
	now = c.s.o.Clock.Now()
	c.outbound.begin(c.s.uptime(now) - lag)
	return now, c.nc.SetWriteDeadline(now.Add(responseLagMax - lag))
}

// unreadError converts a write timeout to errUnread. It returns other errors unchanged.
func unreadError(err error, left int) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: %d bytes are left, %v behind %d KiB/s", errUnread, left,
			responseLagMax, peerBytesPerSecondMin>>10)
	}
	return err
}

// sendLong writes out and extends the deadline according to the client's read rate. checked is when
// the deadline was last set. It returns the number of bytes written.
func (w *writer) sendLong(out []byte, checked time.Time) (sent int, err error) {
	c := w.c
	progress := func(n int) {
		sent += n
		c.s.metrics.bytesOut.Add(int64(n))
		now := c.s.o.Clock.Now()
		c.outbound.advance(n, c.s.uptime(now))
		if now.Sub(checked) >= rateCheckInterval {
			checked = now
			// This fails only on a closed connection, which the next write reports.
			_ = c.nc.SetWriteDeadline(now.Add(responseLagMax - c.outbound.lag(c.s.uptime(now))))
		}
	}
	if c.tls != nil {
		err = c.tls.write(out, progress, c.outbound.queued.Store)
	} else {
		err = writeWithProgress(c.nc, out, progress, c.outbound.queued.Store)
	}
	return sent, err
}

// fail aborts the connection and reports the first error.
func (w *writer) fail(err error) {
	if w.failed {
		return
	}
	w.failed = true
	w.c.resetIfNew() // For example, this broker's metadata is stale, and another one can respond.
	w.c.abort()
	w.c.report(err)
}

// release frees the buffer and memory of responses that were sent, or whose connection has failed.
func (w *writer) release() {
	if w.out != nil {
		w.c.s.buffers.put(w.out)
		w.out = nil
	}
	w.wait.ReleaseReserved()
}
