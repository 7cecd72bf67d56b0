package ids

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// This file connects a simulated process to its surroundings. Nothing leaves a process that has died.

const (
	kafkaPorts, httpPorts, peerPorts = 1000, 2000, 3000
	// linkFramesMax bounds the frames on their way from one broker to another. Further ones are lost.
	linkFramesMax = 4096
	// raftFrame is the second byte of a Raft message. See replication/cluster/FORMAT.md.
	raftFrame = 1
	// slowdown is how much longer the timers of a deposed broker take.
	slowdown = 10
)

// addrOf returns an address that only the simulation resolves.
func addrOf(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

type frame struct {
	bytes []byte
	sent  time.Time
}

// Send implements cluster.Network.
func (p *process) Send(addr string, _ bool, parts [][]byte, written func()) {
	f := frame{bytes.Join(parts, nil), time.Now()}
	if written != nil {
		written()
	}
	if p.life.Err() == nil {
		select {
		case p.machine.links[addr] <- f:
		default:
		}
	}
}

// carry delivers the frames of one link in their order, until the simulation ends.
func (s *simulation) carry(rng *rand.Rand, from, to *machine) {
	for {
		select {
		case <-s.ctx.Done():
			return
		case f := <-from.links[addrOf(peerPorts+to.id).String()]:
			time.Sleep(time.Until(f.sent.Add(between(rng, 0, s.latencyMax))))
			if p := to.process.Load(); p != nil && from.passes(f) && to.passes(f) && p.broker.Load() != nil {
				_ = p.broker.Load().Receive(f.bytes) // A refused frame is lost.
			}
		}
	}
}

func (m *machine) passes(f frame) bool {
	return !m.isIsolated.Load() && (f.bytes[1] != raftFrame || !m.isDeposed.Load())
}

func (s *simulation) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	found, ok := s.listeners.Load(addr)
	if !ok {
		return nil, net.ErrClosed
	}
	l := found.(*listener)
	if l.process.life.Err() != nil || l.process.replicas.Load() == nil {
		return nil, net.ErrClosed
	}
	near, far := net.Pipe()
	forget := context.AfterFunc(l.process.life, func() { _ = far.Close() })
	select {
	case l.conns <- serverConn{far, l, forget}:
		return near, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	process *process
	addr    net.Addr
	conns   chan net.Conn
	open    context.Context
	close   context.CancelFunc
}

func (s *simulation) listen(p *process, ports int) net.Listener {
	l := &listener{process: p, addr: addrOf(ports + p.machine.id), conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(context.Background())
	s.listeners.Store(l.addr.String(), l)
	return l
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Close() error {
	l.close()
	return nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// serverConn is the server's end of a connection from its own machine.
type serverConn struct {
	net.Conn
	listener *listener
	forget   func() bool
}

func (c serverConn) LocalAddr() net.Addr  { return c.listener.addr }
func (c serverConn) RemoteAddr() net.Addr { return c.listener.addr }

func (c serverConn) Write(p []byte) (int, error) {
	if c.listener.process.life.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c serverConn) Close() error {
	c.forget()
	return c.Conn.Close()
}

// storeClient is the store as one process sees it.
type storeClient struct {
	objectstore.Store
	life context.Context
}

func (c storeClient) Put(ctx context.Context, key string, data []byte) error {
	if c.life.Err() != nil {
		return tiertest.ErrDown
	}
	return c.Store.Put(ctx, key, data)
}

func (c storeClient) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	if c.life.Err() != nil {
		return tiertest.ErrDown
	}
	return c.Store.PutIfAbsent(ctx, key, data)
}

func (c storeClient) Delete(ctx context.Context, key string) error {
	if c.life.Err() != nil {
		return tiertest.ErrDown
	}
	return c.Store.Delete(ctx, key)
}

// machineClock is the system's clock with an offset. While the machine is deposed, its timers are slow, as in a
// virtual machine that is starved. It thus goes on leading after the others have elected a successor.
type machineClock struct {
	clock.Clock
	offset time.Duration
	isSlow *atomic.Bool
}

func (c machineClock) Now() time.Time { return c.Clock.Now().Add(c.offset) }

func (c machineClock) NowFor(keep time.Duration) clock.UnixMs {
	return c.Clock.NowFor(keep) + clock.UnixMs(c.offset.Milliseconds())
}

func (c machineClock) Read() (time.Time, time.Duration) {
	now, running := c.Clock.Read()
	return now.Add(c.offset), running
}

func (c machineClock) NewTimer(d time.Duration) clock.Timer {
	return slowTimer{c.Clock.NewTimer(c.stretch(d)), c}
}

func (c machineClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return slowTimer{c.Clock.AfterFunc(c.stretch(d), f), c}
}

func (c machineClock) stretch(d time.Duration) time.Duration {
	if c.isSlow.Load() && d < time.Second {
		return d * slowdown
	}
	return d
}

type slowTimer struct {
	clock.Timer
	clock machineClock
}

func (t slowTimer) Reset(d time.Duration) { t.Timer.Reset(t.clock.stretch(d)) }
