package peer

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// closeGrace is how long Close lets queued frames go out.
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
	// Logger is told about peers that cannot be reached and about strangers. Nil logs nothing.
	Logger *zap.Logger
}

// Stats counts since New. Bytes are those of whole frames, without headers.
type Stats struct {
	SentBytes          int64 // handed to the operating system
	ReceivedBytes      int64 // handed to receive
	DroppedFrames      int64 // known to be lost; a connection that breaks may lose more
	RefusedConnections int64 // accepted, and closed before the end of their preface
}

// Network sends frames to other brokers and receives theirs. Its methods may be called from any
// goroutine.
type Network struct {
	o          Options
	identity   Identity // may be nil
	complaints complaints
	gone       atomic.Pointer[func(addr string)] // lanes may run before Start

	sent, received, dropped, refused atomic.Int64

	closing   chan struct{}   // closed when Close begins
	ctx       context.Context // ends when the grace of Close is over
	cancel    context.CancelFunc
	closeOnce sync.Once
	senders   sync.WaitGroup
	receivers sync.WaitGroup

	mu       lockorder.Mutex[lockorder.Leaf] // also owns the queues of the lanes
	closed   bool
	lanes    map[laneKey]*lane
	sends    uint64              // counts calls of Send, to tell which lane was used last
	accepted int                 // connections that are read
	greeting []net.Conn          // those of them that are in their preface, oldest first
	readings map[uint64]*reading // those that are past it, by ticket.lane
}

// New returns a Network that can send at once, and receives after Start.
func New(o Options) *Network {
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	n := &Network{o: o, closing: make(chan struct{}), lanes: make(map[laneKey]*lane)}
	n.readings = make(map[uint64]*reading)
	n.complaints.clock = o.Clock
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Start begins to accept. It is called once.
//
// receive owns each frame. It is called from the goroutine of the connection and must not block;
// an error from it is logged and closes that connection.
//
// gone is called when an established connection to addr has ended and a new dial fails at once,
// also while nothing is sent. Each of the two lanes to an address tells it for itself. A peer that
// is merely silent is not gone.
//
// Neither is called under a lock or after Close has returned. Both may call Send, but not Close.
func (n *Network) Start(receive func(frame []byte) error, gone func(addr string)) {
	if gone != nil {
		n.gone.Store(&gone)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		// Close stops it by closing the listener, and waits for it.
		n.receivers.Go(func() { n.accept(receive) })
	}
	if !n.closed && n.o.TLS != nil {
		// Close stops it, and does not wait for it: a read of the files may hang.
		go n.reloadCertificates()
	}
}

// Send queues the concatenation of parts as one frame, or drops it. It never blocks. Nobody may
// change parts or their bytes afterwards. Frames with the same addr and urgent arrive in order;
// urgent ones have a queue and a connection of their own.
//
// written, if not nil, is called when the parts are needed no more; for a lost frame perhaps never.
func (n *Network) Send(addr string, urgent bool, parts [][]byte, written func()) {
	f := outgoing{parts: parts, written: written}
	for _, part := range parts {
		f.size += int64(len(part))
	}
	if f.size > frameBytesMax || !n.enqueue(laneKey{addr, urgent}, f) {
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

// Close gives queued frames up to 200 ms to go out, then ends all goroutines and waits for them.
// It may be called again.
func (n *Network) Close() {
	n.closeOnce.Do(func() {
		n.mu.Lock()
		n.closed = true
		n.mu.Unlock()
		close(n.closing)
		// The listener goes first: a peer whose connection ends must find the port closed.
		_ = n.o.Listener.Close()
		// Real time, because nobody advances a manual clock while waiting for Close.
		grace := clock.Real().AfterFunc(closeGrace, n.cancel)
		n.senders.Wait()
		grace.Stop()
		n.cancel()
		n.receivers.Wait()
	})
}

func (n *Network) isClosing() bool {
	select {
	case <-n.closing:
		return true
	default:
		return false
	}
}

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
