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

// link is a connection that was dialled and has passed its preface.
type link struct {
	raw    net.Conn // closed in place of conn, because the goodbye of TLS can block
	conn   net.Conn
	frames frameWriter
	// steps is odd during a write. It is looked at now and then, so that a write needs no timer.
	steps    atomic.Uint64
	ended    chan struct{}
	watchers sync.WaitGroup

	introduction atomic.Pointer[[]byte]
	astray       chan struct{} // gets a token when the lane should close it after its next write
}

// newLink watches the connection until it is closed, which the end of ctx also does.
func (n *Network) newLink(ctx context.Context, addr string, raw, conn net.Conn) *link {
	k := &link{raw: raw, conn: conn, ended: make(chan struct{}), astray: make(chan struct{}, 1)}
	k.frames.out = k.write
	// Both end with the connection, and close waits for them.
	k.watchers.Go(k.awaitEnd)
	k.watchers.Go(func() {
		stalled := n.awaitStall(ctx, addr, k)
		_ = raw.Close()
		if stalled && n.complaints.due(addr, "stall") {
			n.o.Logger.Info("a peer has stopped reading; its connection is closed",
				zap.String("peer", addr), zap.Duration("after", stallMax))
		}
	})
	return k
}

func (k *link) write(buffers *net.Buffers) error {
	k.steps.Add(1)
	_, err := buffers.WriteTo(k.conn)
	k.steps.Add(1)
	return err
}

// awaitEnd takes a byte for the end too: the other side has nothing to say after its
// introduction.
func (k *link) awaitEnd() {
	if text, ok := readIntroduction(k.conn); ok {
		k.introduction.Store(&text)
		_, _ = k.conn.Read(make([]byte, 1))
	}
	close(k.ended)
}

// awaitStall returns true when a write is stuck, and false when the link is over otherwise.
// Meanwhile it checks that the link leads to the right broker.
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
		if len(k.astray) == 0 && n.isAstray(addr, k) {
			k.astray <- struct{}{}
		}
		if steps := k.steps.Load(); steps == seen && steps%2 == 1 {
			stuck += stallCheck
		} else {
			seen, stuck = steps, 0
		}
	}
	return true
}

func (k *link) close() {
	_ = k.raw.Close()
	k.watchers.Wait()
}
