package peer

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// closeGrace is how long Close waits for queued frames to be sent.
const closeGrace = 200 * time.Millisecond

// Options configures a Network.
type Options struct {
	// Listener is where the other brokers connect. It is required, and Close closes it.
	Listener net.Listener
	// TLS comes from LoadCertificates. If it is nil, frames travel in plain text.
	TLS *Certificates
	// AllowPlaintext lets a Network without TLS accept from, and dial to, addresses that are not
	// loopback.
	AllowPlaintext bool
	// Resolver resolves host names. The default is net.DefaultResolver.
	Resolver *net.Resolver
	// Clock times dials, pauses and writes. The default is clock.Real().
	Clock clock.Clock
	// Logger records unreachable peers and rejected connections. Nil disables logging.
	Logger *zap.Logger
}

// Stats holds counters since New. Byte counts cover complete frames, without headers.
type Stats struct {
	SentBytes          int64 // handed to the operating system
	ReceivedBytes      int64 // handed to receive
	DroppedFrames      int64 // known to be lost; a connection that breaks may lose more
	RefusedConnections int64 // accepted, but closed before the handshake completed
}

// Network sends frames to other brokers and receives theirs. Its methods may be called from any
// goroutine.
type Network struct {
	o          Options
	identity   Identity // may be nil
	logLimiter logLimiter
	onDown     atomic.Pointer[func(addr string)] // atomic because queues may run before Start

	sent, received, dropped, refused atomic.Int64

	closing   chan struct{}   // closed when Close begins
	ctx       context.Context // cancelled when Close's grace period ends
	cancel    context.CancelFunc
	closeOnce sync.Once
	senders   sync.WaitGroup
	receivers sync.WaitGroup

	mu          lockorder.Mutex[lockorder.Leaf] // also guards the frames of each sendQueue
	closed      bool
	queues      map[queueKey]*sendQueue
	sends       uint64                  // counts calls of Send, for LRU eviction of queues
	accepted    int                     // number of open inbound connections
	handshaking []net.Conn              // inbound connections in their handshake, oldest first
	inbound     map[uint64]*inboundConn // established inbound connections, by connID.queueID
	slow        map[*link]string        // the addresses of the open links that are slow
}

// New returns a Network that can send at once, and receives after Start.
func New(o Options) *Network {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	n := &Network{o: o, closing: make(chan struct{}), queues: make(map[queueKey]*sendQueue)}
	n.inbound, n.slow = make(map[uint64]*inboundConn), make(map[*link]string)
	n.logLimiter.clock = o.Clock
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Start begins accepting connections. It must be called only once.
//
// receive takes ownership of each frame. It runs on the connection's goroutine and must not block.
// If it returns an error, the error is logged and the connection is closed.
//
// onDown is called when an established connection to addr has ended and a new dial fails quickly,
// even if no frames are being sent. The two queues of an address report this independently. An
// unresponsive peer is not reported.
//
// Neither callback runs under a lock or after Close has returned. Both may call Send, but not
// Close.
func (n *Network) Start(receive func(frame []byte) error, onDown func(addr string)) {
	if onDown != nil {
		n.onDown.Store(&onDown)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		// Close stops this goroutine by closing the listener, and waits for it.
		n.receivers.Go(func() { n.accept(receive) })
	}
	if !n.closed && n.o.TLS != nil {
		// Close stops this goroutine but does not wait for it, because reading the files may hang.
		go n.reloadCertificates()
	}
}

// Send queues the concatenation of parts as one frame, or drops it. It never blocks. The caller
// must not modify parts or their bytes afterwards. Frames with the same addr and urgent arrive in
// order. Urgent frames have their own queue and connection.
//
// written, if not nil, is called when the parts are no longer needed. It may never be called for a
// lost frame.
func (n *Network) Send(addr string, urgent bool, parts [][]byte, written func()) {
	f := outgoing{parts: parts, written: written}
	for _, part := range parts {
		f.size += int64(len(part))
	}
	if f.size > frameBytesMax || !n.enqueue(queueKey{addr, urgent}, f) {
		n.dropped.Add(1)
	}
}

// Certificates returns the state of the certificates; nil without TLS.
func (n *Network) Certificates() *CertificateState { return n.o.TLS.State() }

// Stats returns the counters.
func (n *Network) Stats() Stats {
	return Stats{
		SentBytes:          n.sent.Load(),
		ReceivedBytes:      n.received.Load(),
		DroppedFrames:      n.dropped.Load(),
		RefusedConnections: n.refused.Load(),
	}
}

// Close waits up to 200 ms for queued frames to be sent, then stops the goroutines and waits for
// them. It is idempotent.
func (n *Network) Close() {
	n.closeOnce.Do(func() {
		n.mu.Lock()
		n.closed = true
		n.mu.Unlock()
		close(n.closing)
		// Close the listener first, so that a peer that redials after a disconnect finds the port closed.
		_ = n.o.Listener.Close()
		// Use real time, because a test does not advance its manual clock while it waits for Close.
		grace := clock.Real().AfterFunc(closeGrace, n.cancel)
		n.senders.Wait()
		grace.Stop()
		n.cancel()
		n.receivers.Wait()
	})
}

func (n *Network) isClosing() bool { return task.IsClosed(n.closing) }

// pause waits for d, or until Close begins or ctx ends.
func (n *Network) pause(ctx context.Context, d time.Duration) {
	t := n.o.Clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
	case <-n.closing:
	case <-ctx.Done():
	}
}
