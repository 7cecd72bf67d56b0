package peer

import (
	"context"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	bulkBytesMax   = 64 << 20 // per queue; an empty queue accepts a frame of any size
	urgentBytesMax = 8 << 20
	queueFramesMax = 16 << 10
	// addressesMax leaves room for a former address of each broker in the largest cluster. Each
	// address has an urgent and a bulk queue.
	addressesMax = 512
	queuesMax    = 2 * addressesMax

	// An idle queue without a connection is removed after idleMax. A connected queue stays until it is
	// evicted, because its connection detects when the peer goes down.
	idleMax = time.Minute

	fastFailMax = time.Second // a dial that fails more slowly does not prove that the peer is down
)

var redialBackoff = task.NewBackoff(50*time.Millisecond, 250*time.Millisecond)

type queueKey struct {
	addr   string
	urgent bool
}

// outgoing is a frame that waits to be written.
type outgoing struct {
	parts   [][]byte
	size    int64
	written func() // may be nil
}

// sendQueue sends either the urgent or the bulk frames for one address. Its goroutine (run) dials,
// writes, and redials with backoff. Queued frames are dropped when a dial fails.
type sendQueue struct {
	queueKey
	n      *Network
	ctx    context.Context
	cancel context.CancelFunc
	wake   task.Signal // signals that the queue has become non-empty

	// Guarded by n.mu.
	queue   []outgoing
	bytes   int64
	writing bool
	used    uint64 // n.sends at the last Send

	// Owned by the queue's goroutine.
	connID     connID
	loggedDown bool          // the peer was last logged as unreachable
	nextProbe  time.Duration // in Clock.Elapsed time
}

// enqueue adds f to the queue for key, which it creates if needed. It returns false if f is
// dropped.
func (n *Network) enqueue(key queueKey, f outgoing) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	l := n.queues[key]
	if l == nil {
		if len(n.queues) >= queuesMax && !n.evictLocked() {
			return false
		}
		l = &sendQueue{queueKey: key, n: n, wake: task.NewSignal()}
		l.ctx, l.cancel = context.WithCancel(n.ctx)
		l.connID = connID{queueID: rand.Uint64(), number: wantsIntroduction}
		n.queues[key] = l
		// The goroutine exits when the queue is idle or evicted, or on Close, which waits for it.
		n.senders.Go(l.run)
	}
	n.sends++
	l.used = n.sends
	limit := int64(bulkBytesMax)
	if key.urgent {
		limit = urgentBytesMax
	}
	if len(l.queue) == 0 {
		l.wake.Notify()
	} else if len(l.queue) >= queueFramesMax || l.bytes+f.size > limit {
		return false
	}
	l.queue = append(l.queue, f)
	l.bytes += f.size
	return true
}

// evictLocked removes the least recently used idle queue, and reports whether there was one.
func (n *Network) evictLocked() bool {
	var oldest *sendQueue
	for _, l := range n.queues {
		if len(l.queue) == 0 && !l.writing && (oldest == nil || l.used < oldest.used) {
			oldest = l
		}
	}
	if oldest == nil {
		return false
	}
	delete(n.queues, oldest.queueKey)
	oldest.cancel()
	return true
}

// takeAll removes and returns all queued frames. It reuses spare as the new backing array.
func (l *sendQueue) takeAll(spare []outgoing) []outgoing {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	frames := l.queue
	l.queue, l.bytes, l.writing = spare[:0], 0, len(frames) > 0
	return frames
}

func (l *sendQueue) dropQueue() {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	l.n.dropped.Add(int64(len(l.queue)))
	l.queue, l.bytes, l.writing = nil, 0, false
}

// hasFrames reports whether frames are queued. If none are and unregister is set, it removes the
// queue from the network under the same lock, so that no frame is added to an exiting queue.
func (l *sendQueue) hasFrames(unregister bool) bool {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if len(l.queue) == 0 && unregister && l.n.queues[l.queueKey] == l {
		delete(l.n.queues, l.queueKey)
	}
	return len(l.queue) > 0
}

// awaitFrames waits for a frame to send. It returns false if the queue's goroutine should exit.
func (l *sendQueue) awaitFrames() bool {
	idle := l.n.o.Clock.NewTimer(idleMax)
	defer idle.Stop()
	for l.ctx.Err() == nil {
		if l.hasFrames(false) {
			return true
		}
		select {
		case <-l.wake:
		case <-l.ctx.Done():
		case <-idle.C():
			return l.hasFrames(true)
		case <-l.n.closing:
			return l.hasFrames(true)
		}
	}
	return false
}

func (l *sendQueue) stopping() bool { return l.ctx.Err() != nil || l.n.isClosing() }

func (l *sendQueue) run() {
	defer l.cancel()
	defer l.dropQueue()
	pause := redialBackoff.Min
frames:
	for l.awaitFrames() {
		k, err := l.dial()
		down := false
		for err == nil {
			pause = redialBackoff.Min
			isWrongBroker := l.serve(k)
			if l.stopping() {
				return
			}
			if isWrongBroker {
				continue frames
			}
			k, down, err = l.probe()
		}
		if l.stopping() {
			return
		}
		l.dropQueue()
		if onDown := l.n.onDown.Load(); down && onDown != nil {
			(*onDown)(l.addr)
		}
		l.loggedDown = l.n.logDialError(l.addr, err) || l.loggedDown
		l.n.pause(l.ctx, pause)
		pause = redialBackoff.Next(pause)
	}
}

func (l *sendQueue) dial() (*link, error) {
	l.connID.number++
	return l.n.dial(l.ctx, l.addr, l.connID)
}

// probe redials after a connection has ended. down is true if the dial fails within fastFailMax.
func (l *sendQueue) probe() (k *link, down bool, err error) {
	clock := l.n.o.Clock
	// Avoid a busy loop if the peer disconnects right after each handshake.
	if early := l.nextProbe - clock.Elapsed(); early > 0 {
		l.n.pause(l.ctx, early)
	}
	began := clock.Elapsed()
	l.nextProbe = began + redialBackoff.Min
	k, err = l.dial()
	return k, err != nil && clock.Elapsed()-began < fastFailMax, err
}

// serve writes frames until the connection ends or turns out to reach the wrong broker. Once Close
// has begun, it returns when the queue is empty.
func (l *sendQueue) serve(k *link) (isWrongBroker bool) {
	defer k.close()
	if l.loggedDown {
		l.loggedDown = false
		l.n.o.Logger.Info("a peer is reachable again", zap.String("peer", l.addr))
	}
	var frames []outgoing
	for {
		last := l.n.isClosing() // Check before takeAll: no frame is queued once Close has begun.
		if frames = l.takeAll(frames); len(frames) > 0 {
			written, bytes := k.frames.write(frames)
			l.n.sent.Add(bytes)
			if written < len(frames) {
				l.n.dropped.Add(int64(len(frames) - written))
				return false
			}
			for _, f := range frames {
				if f.written != nil {
					f.written()
				}
			}
			clear(frames)
			select {
			case <-k.wrongBroker:
				return true
			default:
				continue
			}
		}
		if last {
			return false
		}
		select {
		case <-l.wake:
		case <-l.n.closing:
		case <-k.wrongBroker:
			return true
		case <-k.ended:
			return false
		}
	}
}
