package peer

import (
	"context"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"
)

const (
	bulkBytesMax   = 64 << 20 // in a queue; an empty one takes a frame of any size
	urgentBytesMax = 8 << 20
	laneFramesMax  = 16 << 10
	addressesMax   = 256 // with both of their lanes
	lanesMax       = 2 * addressesMax

	// A lane without a connection is forgotten after idleMax. One that has a connection stays until
	// its place is needed, because it is what notices the end of the peer.
	idleMax = time.Minute

	redialMin = 50 * time.Millisecond
	redialMax = 250 * time.Millisecond
	atOnce    = time.Second // a dial that takes longer to fail does not show that the peer is gone
)

type laneKey struct {
	addr   string
	urgent bool
}

// outgoing is a frame that waits to be written.
type outgoing struct {
	parts   [][]byte
	size    int64
	written func() // may be nil
}

// lane is the way to one address for one kind of frames.
type lane struct {
	laneKey
	n      *Network
	ctx    context.Context
	cancel context.CancelFunc
	wake   chan struct{} // holds a token when the queue has ceased to be empty

	// Owned by n.mu.
	queue   []outgoing
	bytes   int64
	writing bool
	used    uint64 // n.sends at the last Send

	// Owned by the goroutine of the lane.
	ticket     ticket
	complained bool          // the log says that the peer cannot be reached
	nextProbe  time.Duration // by Clock.Elapsed
}

// enqueue reports whether there was room for the frame.
func (n *Network) enqueue(key laneKey, f outgoing) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	l := n.lanes[key]
	if l == nil {
		if len(n.lanes) >= lanesMax && !n.evictLocked() {
			return false
		}
		l = &lane{laneKey: key, n: n, wake: make(chan struct{}, 1)}
		l.ctx, l.cancel = context.WithCancel(n.ctx)
		l.ticket = ticket{lane: rand.Uint64(), number: wantsIntroduction}
		n.lanes[key] = l
		// It ends when it is idle or evicted, or Close stops it and waits for it.
		n.senders.Go(l.run)
	}
	n.sends++
	l.used = n.sends
	limit := int64(bulkBytesMax)
	if key.urgent {
		limit = urgentBytesMax
	}
	if len(l.queue) == 0 {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	} else if len(l.queue) >= laneFramesMax || l.bytes+f.size > limit {
		return false
	}
	l.queue = append(l.queue, f)
	l.bytes += f.size
	return true
}

// evictLocked ends the lane that has been idle the longest, and reports whether there was one.
func (n *Network) evictLocked() bool {
	var oldest *lane
	for _, l := range n.lanes {
		if len(l.queue) == 0 && !l.writing && (oldest == nil || l.used < oldest.used) {
			oldest = l
		}
	}
	if oldest == nil {
		return false
	}
	delete(n.lanes, oldest.laneKey)
	oldest.cancel()
	return true
}

// take empties the queue. The memory of spare becomes the next one.
func (l *lane) take(spare []outgoing) []outgoing {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	frames := l.queue
	l.queue, l.bytes, l.writing = spare[:0], 0, len(frames) > 0
	return frames
}

func (l *lane) dropQueue() {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	l.n.dropped.Add(int64(len(l.queue)))
	l.queue, l.bytes, l.writing = nil, 0, false
}

// hasFrames reports whether frames are queued. If none are and leave is set, the lane leaves the
// table in the same step, so that no frame is queued behind its back.
func (l *lane) hasFrames(leave bool) bool {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if len(l.queue) == 0 && leave && l.n.lanes[l.laneKey] == l {
		delete(l.n.lanes, l.laneKey)
	}
	return len(l.queue) > 0
}

// awaitFrames reports whether there is a reason to dial. If not, the lane is over.
func (l *lane) awaitFrames() bool {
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

func (l *lane) stopping() bool { return l.ctx.Err() != nil || l.n.isClosing() }

func (l *lane) run() {
	defer l.cancel()
	defer l.dropQueue()
	pause := redialMin
frames:
	for l.awaitFrames() {
		k, err := l.dial()
		gone := false
		for err == nil {
			pause = redialMin
			isAstray := l.serve(k)
			if l.stopping() {
				return
			}
			if isAstray {
				continue frames
			}
			k, gone, err = l.probe()
		}
		if l.stopping() {
			return
		}
		l.dropQueue()
		if tell := l.n.gone.Load(); gone && tell != nil {
			(*tell)(l.addr)
		}
		l.complained = l.n.complainOfDial(l.addr, err) || l.complained
		l.n.pause(l.ctx, pause)
		pause = min(2*pause, redialMax)
	}
}

func (l *lane) dial() (*link, error) {
	l.ticket.number++
	return l.n.dial(l.ctx, l.addr, l.ticket)
}

// probe dials after the end of a connection, to learn whether the peer is still there.
func (l *lane) probe() (k *link, gone bool, err error) {
	clock := l.n.o.Clock
	// A peer that greets and hangs up must not make the lane spin.
	if early := l.nextProbe - clock.Elapsed(); early > 0 {
		l.n.pause(l.ctx, early)
	}
	began := clock.Elapsed()
	l.nextProbe = began + redialMin
	k, err = l.dial()
	return k, err != nil && clock.Elapsed()-began < atOnce, err
}

// serve writes frames until the connection ends, or Close has begun and the queue is empty, or the
// connection turns out to be astray.
func (l *lane) serve(k *link) (isAstray bool) {
	defer k.close()
	if l.complained {
		l.complained = false
		l.n.o.Logger.Info("a peer is reachable again", zap.String("peer", l.addr))
	}
	var frames []outgoing
	for {
		last := l.n.isClosing() // asked first: after that, nothing is added to the queue
		if frames = l.take(frames); len(frames) > 0 {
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
			case <-k.astray:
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
		case <-k.astray:
			return true
		case <-k.ended:
			return false
		}
	}
}
