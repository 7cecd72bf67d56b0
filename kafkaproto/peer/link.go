package peer

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

const (
	stallMax   = 5 * time.Second // for a write of at most writeBytesMax
	stallCheck = time.Second
)

// link is a dialed connection that has completed its handshake.
type link struct {
	raw    net.Conn // closed instead of conn, because TLS close_notify can block
	conn   net.Conn
	frames frameWriter
	// writeSeq is incremented before and after each write, so it is odd during one. awaitStall samples
	// it, which avoids a timer per write.
	writeSeq atomic.Uint64
	ended    chan struct{}
	watchers sync.WaitGroup
	traffic  traffic // the last sample of awaitStall

	introduction atomic.Pointer[[]byte]
	wrongBroker  chan struct{} // tells the queue to close the link between writes
}

// newLink starts the goroutines that watch the connection. They close it when ctx ends.
func (n *Network) newLink(ctx context.Context, addr string, raw, conn net.Conn) *link {
	k := &link{raw: raw, conn: conn, ended: make(chan struct{}), wrongBroker: make(chan struct{}, 1)}
	k.frames.out = k.write
	forget := n.watch(raw, conn)
	// Both goroutines end with the connection, and close waits for them.
	k.watchers.Go(k.awaitEnd)
	k.watchers.Go(func() {
		defer forget()
		stalled := n.awaitStall(ctx, addr, k)
		_ = raw.Close()
		n.setSlow(addr, k, false)
		if stalled && n.logLimiter.allow(addr, "stall") {
			n.o.Logger.Info("write timeout: a peer has stopped reading; closing its connection",
				zap.String("peer", addr), zap.Duration("after", stallMax))
		}
	})
	return k
}

func (k *link) write(buffers *net.Buffers) error {
	k.writeSeq.Add(1)
	_, err := buffers.WriteTo(k.conn)
	k.writeSeq.Add(1)
	return err
}

// awaitEnd reads the introduction and then waits for the connection to end. The acceptor sends
// nothing more, so any further byte also counts as the end.
func (k *link) awaitEnd() {
	if text, ok := readIntroduction(k.conn); ok {
		k.introduction.Store(&text)
		_, _ = k.conn.Read(make([]byte, 1))
	}
	close(k.ended)
}

// awaitStall returns true when a write has been blocked for stallMax, and false when the link ends
// for another reason. It also checks periodically that the link reaches the expected broker,
// and whether it is slow.
func (n *Network) awaitStall(ctx context.Context, addr string, k *link) bool {
	t := n.o.Clock.NewTimer(stallCheck)
	defer t.Stop()
	var seen uint64
	for stuck := time.Duration(0); stuck < stallMax; t.Reset(stallCheck) {
		select {
		case <-t.C():
		case <-k.ended:
			return false
		case <-ctx.Done():
			return false
		}
		n.sampleTraffic(addr, k)
		if len(k.wrongBroker) == 0 && n.isWrongBroker(addr, k) {
			k.wrongBroker <- struct{}{}
		}
		if writeSeq := k.writeSeq.Load(); writeSeq == seen && writeSeq%2 == 1 {
			stuck += stallCheck
		} else {
			seen, stuck = writeSeq, 0
		}
	}
	return true
}

func (k *link) close() {
	_ = k.raw.Close()
	k.watchers.Wait()
}
