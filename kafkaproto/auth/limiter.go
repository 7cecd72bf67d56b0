package auth

import (
	"net/netip"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// An address is throttled while more than failureBurst of its failures are remembered. One
	// failure is forgotten in each failureInterval.
	failureBurst    = 20
	failureInterval = 500 * time.Millisecond
	// rememberedFailuresMax ends the throttling ten seconds after a flood stops.
	rememberedFailuresMax = 2 * failureBurst
	addressesMax          = 16384
	// ipv6HostBits is the prefix length that counts as one address, because one machine can use a
	// whole IPv6 subnet.
	ipv6HostBits = 64
)

// limiter counts recent failures by address.
type limiter struct {
	mu lockorder.Mutex[lockorder.Leaf]
	// forgottenAt is the time at which all failures of an address will have been forgotten.
	forgottenAt map[netip.Addr]time.Duration
}

func limiterKey(addr netip.Addr) netip.Addr {
	if addr = addr.Unmap(); addr.Is6() {
		return netip.PrefixFrom(addr, ipv6HostBits).Masked().Addr()
	}
	return addr
}

func (l *limiter) isThrottled(addr netip.Addr, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.forgottenAt[limiterKey(addr)]
	return ok && at-now > failureBurst*failureInterval
}

func (l *limiter) addFailure(addr netip.Addr, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forgottenAt == nil {
		l.forgottenAt = make(map[netip.Addr]time.Duration)
	}
	key := limiterKey(addr)
	at, ok := l.forgottenAt[key]
	if !ok {
		at = now
		for victim := range l.forgottenAt { // A full map drops a random address.
			if len(l.forgottenAt) < addressesMax {
				break
			}
			delete(l.forgottenAt, victim)
		}
	}
	l.forgottenAt[key] = min(max(at, now)+failureInterval, now+rememberedFailuresMax*failureInterval)
}
