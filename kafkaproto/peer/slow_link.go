package peer

import (
	"maps"
	"slices"
	"time"
)

// slowBytesPerSecond is the rate above which a saturated link counts as busy instead of slow.
const slowBytesPerSecond = 8 << 20

// traffic is the kernel's account of the sending side of a connection.
type traffic struct {
	at           time.Duration
	acknowledged uint64 // bytes
	// inTransit is the time with bytes under way, without that in which the peer's buffer was full.
	inTransit  time.Duration
	hasBacklog bool // some bytes have not been sent yet
}

// isSlowSince reports whether the network has held bytes back ever since an earlier sample. A busy
// process at either end does not have that effect, and a dead link acknowledges nothing.
func (t traffic) isSlowSince(earlier traffic) bool {
	elapsed, bytes := (t.at - earlier.at).Seconds(), float64(t.acknowledged-earlier.acknowledged)
	isSaturated := earlier.hasBacklog && t.hasBacklog &&
		(t.inTransit-earlier.inTransit).Seconds() >= 0.8*elapsed
	return isSaturated && bytes > 0 && bytes < slowBytesPerSecond*elapsed
}

// sampleTraffic records whether a link has been slow since its previous sample.
func (n *Network) sampleTraffic(addr string, k *link) {
	now := readTraffic(k.raw)
	now.at = n.o.Clock.Elapsed()
	n.setSlow(addr, k, now.isSlowSince(k.traffic))
	k.traffic = now
}

func (n *Network) setSlow(addr string, k *link, isSlow bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if isSlow {
		n.slow[k] = addr
	} else {
		delete(n.slow, k)
	}
}

// SlowAddrs returns the addresses to which the network was too slow in the last second. Only Linux
// can tell.
func (n *Network) SlowAddrs() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Values(n.slow))
}
