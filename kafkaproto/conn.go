package kafkaproto

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
)

const (
	// pendingMax bounds the requests of one connection that are in work. Beyond it the connection
	// is not read: clients have at most five produce requests in flight, and wait for the rest.
	pendingMax = 64
	// coalesceBytes is how much answer the writer collects before it writes.
	coalesceBytes = 64 << 10
)

// conn is one connection.
type conn struct {
	s        *Server
	nc       net.Conn
	host     string          // of the peer
	loopback bool            // whether that is this machine
	ctx      context.Context // ends when the connection is given up
	cancel   context.CancelFunc
	session  *api.Session // the reader's

	// queue is from reader to writer, in the order of the requests. It is the reader's, who makes it
	// for the first answer that it does not write itself, and closes it: most connections never need
	// a second goroutine.
	queue   chan *pending
	written chan struct{} // closed when the writer has come to the end of the queue
	pending atomic.Int64  // requests read and not yet answered
	writer  writer        // the writer goroutine's while requests are pending, else the reader's
	// changing is closed when the last request that changes topics has; nil before the first. It
	// is the reader's.
	changing chan struct{}

	// sending and taking are how the peer keeps up with frames and with answers.
	sending, taking transfer
	share           share // of memory
	// active is when something was read or written last, since the server's start.
	active atomic.Int64
	// working is not 0 while a request is in its first stage, or the server keeps the peer waiting.
	working atomic.Int64
	// silent is until when the peer is to keep silent for what it has taken, since the server's start.
	silent    atomic.Int64
	clientID  atomic.Pointer[string] // of the first request
	cut       atomic.Bool            // off, for the good of others
	closeOnce sync.Once
}

// pending is a request in work.
type pending struct {
	answer api.Answer
	frame  []byte // given back once the answer is encoded; nil if that is done
	memory claim
	times  requestTimes
	// changed is closed once the answer is made, if that changes topics.
	changed chan struct{}
}

func newConn(s *Server, nc net.Conn) *conn {
	host, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		host = nc.RemoteAddr().String()
	}
	ip := net.ParseIP(host)
	ctx, cancel := context.WithCancel(s.ctx)
	c := &conn{
		s:        s,
		nc:       nc,
		host:     host,
		loopback: ip != nil && ip.IsLoopback(),
		ctx:      ctx,
		cancel:   cancel,
		session:  api.NewSession(host),
		share:    share{freed: make(chan struct{}, 1)},
	}
	c.sending.rest()
	c.taking.rest()
	c.writer.begin(c)
	return c
}

// serve reads and answers until the connection ends.
func (c *conn) serve() {
	err := c.readLoop()
	if keepsAnswers(err) {
		stop := c.watchPeer() // The reader would have noticed if it goes.
		defer stop()
	} else {
		// The peer is gone or not to be trusted: what it waits for is not waited for any more.
		c.abort()
	}
	if c.queue != nil {
		close(c.queue)
		<-c.written
	}
	c.writer.finish()
	c.abort()
	c.report(err)
}

// abort ends the connection now. It may be called by any goroutine, any number of times.
func (c *conn) abort() {
	c.closeOnce.Do(func() {
		c.cancel()
		_ = c.nc.Close() // Nothing is to be done about a socket that cannot be closed.
	})
}

// cutOff ends the connection for the good of others, and has the log say so. It never blocks.
func (c *conn) cutOff(cause error) {
	if !c.cut.Swap(true) {
		c.tellClosed(zapcore.WarnLevel, cause)
		c.abort()
	}
}

// keepsAnswers reports whether the requests read before are still answered.
func keepsAnswers(err error) bool {
	return errors.Is(err, api.ErrRefused) || errors.Is(err, api.ErrMalformed) ||
		errors.Is(err, errStopping)
}

// errUnread means that the peer does not read its answers.
var errUnread = errors.New("answers are not read")

// errStopping ends the reader when the server drains.
var errStopping = errors.New("server is going down")

// report logs why a connection ended, if somebody should know.
func (c *conn) report(err error) {
	peer := zap.Stringer("peer", c.nc.RemoteAddr())
	switch {
	case err == nil, c.cut.Load(), c.s.stopping(), errors.Is(err, io.EOF),
		errors.Is(err, errStopping), errors.Is(err, errIdle), errors.Is(err, net.ErrClosed):
		c.s.log.Debug("connection closed", peer, zap.Error(err))
	case errors.Is(err, errPanic):
		c.s.metrics.panics.Add(1)
		c.s.log.Error("request handling failed; connection closed", peer, zap.Error(err))
	case errors.Is(err, errFrame), errors.Is(err, errUnread), errors.Is(err, api.ErrMalformed),
		errors.Is(err, api.ErrRefused):
		c.s.metrics.refusedRequests.Add(1)
		c.tellClosed(zapcore.InfoLevel, err)
	case errors.Is(err, api.ErrUnfinished):
		c.tellClosed(zapcore.WarnLevel, err)
	default:
		c.s.log.Debug("connection lost", peer, zap.Error(err))
	}
}

// tellClosed says that the connection was closed in place of an answer, and on whose request.
func (c *conn) tellClosed(level zapcore.Level, err error) {
	e := clientlog.Event{
		Level: level, What: "connection closed", Place: clientlog.Nowhere,
		Client: clientlog.Client{Address: c.host}, Cause: err.Error(),
	}
	if id := c.clientID.Load(); id != nil {
		e.ID = *id
	}
	var of *requestError
	if errors.As(err, &of) {
		e.ID, e.API = of.ClientID, c.s.metrics.names[of.Key]
	}
	c.s.clients.Tell(e)
}

// requestError is an error with the header of the request that it came from.
type requestError struct {
	api.Header
	err error
}

// Error says what went wrong.
func (e *requestError) Error() string { return e.err.Error() }

// Unwrap returns what went wrong.
func (e *requestError) Unwrap() error { return e.err }

// readLoop reads requests and runs their first stage, in order.
func (c *conn) readLoop() error {
	in := newFrameReader(c)
	defer in.close()
	c.session.Decode = func(frameBytes int, bytes int64) error {
		return in.decode(c.ctx, frameBytes, bytes)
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
	}
}

// awaitRequest waits for the next request. An idle connection is closed only if no request is in
// work: a consumer may wait for its data longer than that.
func (c *conn) awaitRequest(in *frameReader, idle time.Duration) error {
	for {
		err := in.awaitByte(idle)
		if c.s.stopping() {
			return errStopping
		}
		if !errors.Is(err, errIdle) || c.pending.Load() == 0 {
			return err
		}
	}
}

// start runs the first stage of a request that was read at a time, and queues its answer.
func (c *conn) start(in *frameReader, frame []byte, read time.Time) error {
	c.active.Store(int64(c.s.running(read)))
	c.working.Add(1)
	defer c.working.Add(-1)
	times := requestTimes{read: read, began: read}
	if c.changing != nil {
		if err := c.awaitTopics(); err != nil {
			in.request.release()
			return err
		}
		times.began = c.s.o.Clock.Now()
	}
	var answer api.Answer
	err := guard(func() (err error) {
		answer, err = c.s.api.Start(c.ctx, c.session, frame)
		return err
	})
	if err != nil {
		in.request.release()
		// The buffer is not reused: whoever failed may still have a part of it.
		return &requestError{answer.Header, err}
	}
	times.appended = c.s.o.Clock.Now()
	c.silence(c.s.api.Charge(&answer, len(frame), times.appended.Sub(times.began)))
	if c.clientID.Load() == nil {
		id := answer.ClientID
		c.clientID.Store(&id)
	}
	c.s.metrics.request(answer.Key)
	c.s.metrics.stages.begun(answer.Key, times)
	p := pending{answer: answer, frame: frame, memory: in.request, times: times}
	if held := answer.Held(); held >= 0 {
		in.free(frame)
		p.frame = nil
		p.memory.keep(held)
	}
	if answer.Silent() {
		p.memory.release()
		return nil
	}
	p.memory.queue()
	if answer.ChangesTopics() {
		c.changing = make(chan struct{})
		p.changed = c.changing
	}
	if c.pending.Add(1) == 1 && answer.Ready() && !in.ahead() {
		// Nothing else is to be written, and to wake another goroutine costs more than the answer.
		return c.writer.take(&p, true)
	}
	return c.enqueue(p)
}

// awaitTopics waits until the topics are as the connection's earlier requests make them: a batch
// is judged in its first stage, and may be for a topic that the request before it creates.
func (c *conn) awaitTopics() error {
	select {
	case <-c.changing:
	default:
		stop := c.watchPeer()
		defer stop()
		select {
		case <-c.changing:
		case <-c.ctx.Done():
			return c.ctx.Err()
		}
	}
	c.changing = nil
	return nil
}

// enqueue hands a request over to the writer.
func (c *conn) enqueue(p pending) error {
	if c.queue == nil {
		c.queue, c.written = make(chan *pending, pendingMax), make(chan struct{})
		// It stops when the queue is closed and empty; serve waits for it.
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

// writeLoop writes the answers in order.
func (c *conn) writeLoop() {
	defer close(c.written)
	w := &c.writer
	for p := range c.queue {
		if err := w.take(p, len(c.queue) == 0); err != nil {
			// The queue is still emptied, so that the reader never blocks on it.
			w.fail(err)
		}
	}
}

// writer collects answers and writes them. It is used by one goroutine at a time: see conn.writer.
type writer struct {
	c       *conn
	wait    api.Waiter
	memory  answerMemory
	out     []byte
	answers []made // in out
	failed  bool
}

func (w *writer) begin(c *conn) {
	w.c = c
	w.memory = answerMemory{budget: c.s.answers, taking: &c.taking}
	w.wait = api.Waiter{
		Ctx: c.ctx, Drain: c.s.drain, Clock: c.s.o.Clock, Memory: &w.memory, Buffers: &c.s.buffers,
	}
}

// take makes one answer, and sends what is collected if no other answer follows.
func (w *writer) take(p *pending, last bool) error {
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

// add appends one answer. It sends what was collected before it waits for one that is not ready.
func (w *writer) add(p *pending) error {
	if !p.answer.Ready() && len(w.out) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	out := w.out
	if out == nil {
		out = w.c.s.buffers.get(0)
	}
	w.out = nil // After a panic nobody knows who has the buffer, so it is not used again.
	at, began := len(out), w.c.s.o.Clock.Now()
	err := guard(func() (err error) {
		out, err = p.answer.AppendTo(&w.wait, append(out, 0, 0, 0, 0))
		w.out = out
		return err
	})
	if p.frame != nil && err == nil {
		w.c.s.buffers.put(p.frame)
	}
	if err != nil {
		if w.out != nil {
			w.out = w.out[:at] // What was collected before is whole, and still due.
		}
		return errors.Join(&requestError{p.answer.Header, err}, w.flush())
	}
	binary.BigEndian.PutUint32(w.out[at:], uint32(len(w.out)-at-lengthBytes+w.wait.UnreadBytes()))
	w.c.silence(w.wait.TakeThrottle())
	now := w.c.s.o.Clock.Now()
	key := p.answer.Key
	w.c.s.metrics.stages.answered(key, p.times, turn{began, now, w.wait.TakeParked()})
	w.answers = append(w.answers, made{key: key, read: p.times.read, at: now})
	return nil
}

func (w *writer) full() bool { return len(w.out) >= coalesceBytes || w.wait.UnreadBytes() > 0 }

// flush writes what is collected.
func (w *writer) flush() error {
	if len(w.out) > 0 {
		unread, send := w.wait.UnreadBytes(), w.send
		if unread > 0 {
			send = w.stream
		}
		if err := send(w.out); err != nil {
			return err
		}
		w.wait.Taken(len(w.out) + unread)
		now := w.c.s.o.Clock.Now()
		w.c.active.Store(int64(w.c.s.running(now)))
		w.c.s.metrics.stages.sent(w.answers, now)
	}
	if w.out != nil {
		w.c.s.buffers.put(w.out)
		w.out = nil
	}
	w.wait.ReleaseReserved()
	sent := int64(len(w.answers))
	w.answers = w.answers[:0]
	w.c.pending.Add(-sent) // Last, as the reader may use the writer from here on.
	return nil
}

// send writes answers. A peer that reads slowly is served; one that reads next to nothing does not
// hold their memory for long.
func (w *writer) send(out []byte) error {
	c := w.c
	defer c.taking.rest()
	now, err := w.expect(0)
	if err != nil {
		return err
	}
	if len(out) > writePartBytes {
		n, err := w.sendLong(out, now)
		return unreadError(err, len(out)-n)
	}
	n, err := c.nc.Write(out)
	c.s.metrics.bytesOut.Add(int64(n))
	return unreadError(err, len(out)-n)
}

// stream is send for answers whose records are read on the way. What the peer is behind with one
// part it still is with the next; the time of reading is not held against it.
func (w *writer) stream(out []byte) error {
	c := w.c
	left, behind := len(out)+w.wait.UnreadBytes(), time.Duration(0)
	return w.wait.Stream(out, func(part []byte) error {
		defer c.taking.rest()
		now, err := w.expect(behind)
		if err != nil {
			return err
		}
		n, err := w.sendLong(part, now)
		left, behind = left-n, c.taking.behind(c.now())
		return unreadError(err, left)
	})
}

// expect says that the peer, which is so far behind, has bytes to take from now on.
func (w *writer) expect(behind time.Duration) (now time.Time, err error) {
	c := w.c
	now = c.s.o.Clock.Now()
	c.taking.begin(c.s.running(now) - behind)
	return now, c.nc.SetWriteDeadline(now.Add(answerBehindMax - behind))
}

// unreadError tells a write that has run out of time from others.
func unreadError(err error, left int) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: %d bytes are left, %v behind %d KiB/s", errUnread, left,
			answerBehindMax, peerBytesPerSecondMin>>10)
	}
	return err
}

// sendLong judges the peer by its rate while it reads. It returns how many bytes have gone.
func (w *writer) sendLong(out []byte, judged time.Time) (sent int, err error) {
	c := w.c
	err = writeWatched(c.nc, out, func(n int) {
		sent += n
		c.s.metrics.bytesOut.Add(int64(n))
		now := c.s.o.Clock.Now()
		c.taking.moved(n, c.s.running(now))
		if now.Sub(judged) >= judgePause {
			judged = now
			// It fails only on a connection that is closed, which the next write reports.
			_ = c.nc.SetWriteDeadline(now.Add(answerBehindMax - c.taking.behind(c.s.running(now))))
		}
	}, c.taking.queued.Store)
	return sent, err
}

// fail gives the connection up.
func (w *writer) fail(err error) {
	if w.failed {
		return
	}
	w.failed = true
	w.c.abort()
	w.c.report(err)
}

// finish gives back what a failed connection left.
func (w *writer) finish() {
	if w.out != nil {
		w.c.s.buffers.put(w.out)
		w.out = nil
	}
	w.wait.ReleaseReserved()
}
