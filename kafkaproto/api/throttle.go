package api

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A client that is beyond a quota is answered at once, is told how long to keep silent, and is not
// read for that long, as in Kafka since KIP-219.

// errThrottled is Kafka's answer to a request that is not begun, because the client is beyond its
// quota of changes.
var errThrottled = refuse(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")

// take books what a client has taken of a quota, and returns how long it has to wait.
func (s *Service) take(name, clientID string, amount float64) time.Duration {
	all := s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return 0
	}
	return s.quotas.Take(all, name, clientID, amount, s.running())
}

// running is how long there has been this service.
func (s *Service) running() time.Duration { return s.o.Clock.Now().Sub(s.began) }

// Connected books a connection from an address, and returns for how long no other one may come from
// there. Until then this one is not served.
func (s *Service) Connected(address string) time.Duration {
	all := s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return 0
	}
	return s.quotas.Connect(all, address, s.running())
}

// Charge books a request with a frame of so many bytes, whose first stage took that long. It
// returns how long the connection is not to be read, which the answer says as well.
func (s *Service) Charge(a *Answer, frameBytes int, took time.Duration) time.Duration {
	a.throttle = s.take(metadata.QuotaWork, a.ClientID, 100*took.Seconds())
	if a.Key == produceKey {
		a.throttle = max(a.throttle, s.take(metadata.QuotaProduced, a.ClientID, float64(frameBytes)))
	}
	return a.throttle
}

// Throttle has the answer that is being made say that the client is to keep silent for that long.
func (w *Waiter) Throttle(d time.Duration) { w.throttle = max(w.throttle, d) }

// TakeThrottle returns how long the client of the answer that was made last is to keep silent.
func (w *Waiter) TakeThrottle() time.Duration {
	d := w.throttle
	w.throttle = 0
	return d
}

// tellThrottle writes it into an answer that has a field for it.
func (w *Waiter) tellThrottle(r kmsg.Response) {
	if w.throttle == 0 {
		return
	}
	if to, ok := r.(kmsg.SetThrottleResponse); ok {
		to.SetThrottle(throttleMs(w.throttle))
	}
}

// throttleMs rounds up, so that who waits that long has waited long enough.
func throttleMs(d time.Duration) int32 {
	return int32(min((d+time.Millisecond-1)/time.Millisecond, math.MaxInt32))
}

// bound makes a fetch ask for no more than its client may have at once.
func (f *fetchReply) bound() {
	all := f.s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return
	}
	if most, found := quota.Most(all, metadata.QuotaFetched, f.call.ClientID); found {
		f.maxBytes = int(min(float64(f.maxBytes), most))
		f.minBytes = min(f.minBytes, f.maxBytes)
	}
}

// paid books an answer that begins at start, and the time since began that it took to read it. It
// has it say how long the client is to keep silent.
func (f *fetchReply) paid(w *Waiter, dst []byte, start int, began time.Time) []byte {
	worked := w.Clock.Now().Sub(began) - w.parked + w.unpaid
	w.unpaid = 0
	w.Throttle(f.s.take(metadata.QuotaWork, f.call.ClientID, 100*worked.Seconds()))
	bytes := len(dst) - start + w.UnreadBytes()
	w.Throttle(f.s.take(metadata.QuotaFetched, f.call.ClientID, float64(bytes)))
	binary.BigEndian.PutUint32(dst[start:], uint32(throttleMs(w.throttle))) // its first field
	return dst
}

// mutations counts the partitions that a request makes or removes.
type mutations struct {
	c *call
	w *Waiter
	// since is the first version in which a client knows THROTTLING_QUOTA_EXCEEDED. An older one gets
	// what it asks for, and waits afterwards.
	since int16
}

// take books partitions, or refuses them because the client is beyond its quota already.
func (m mutations) take(partitions int) error {
	owed := m.c.s.take(metadata.QuotaMutations, m.c.ClientID, 0)
	if owed > 0 && m.c.Version >= m.since {
		m.w.Throttle(owed)
		return errThrottled
	}
	m.w.Throttle(m.c.s.take(metadata.QuotaMutations, m.c.ClientID, float64(partitions)))
	return nil
}
