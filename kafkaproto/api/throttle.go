package api

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A client that exceeds a quota gets its response immediately, with a throttle time. The server
// reads no further request from that connection until the time has passed, as Kafka has done since
// KIP-219.

// errThrottled is Kafka's error for an operation that is rejected because the client has exceeded
// its controller mutation quota.
var errThrottled = refuse(kerr.ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")

// chargeQuota charges amount to a client's quota with the given name and returns the throttle time.
func (s *Service) chargeQuota(name string, client quota.Client, amount float64) time.Duration {
	all := s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return 0
	}
	return s.quotas.Record(all, name, client, amount, s.uptime())
}

func (c *call) quotaClient() quota.Client { return quota.ClientOf(c.client.Principal, c.ClientID) }

// owner returns the client as the owner of the recurring records that it produces.
func (c *call) owner() staging.Owner {
	return staging.Owner{Principal: c.client.Principal, ClientID: c.ClientID}
}

func (c *call) chargeQuota(name string, amount float64) time.Duration {
	return c.s.chargeQuota(name, c.quotaClient(), amount)
}

// uptime returns the time since the server's start.
func (s *Service) uptime() time.Duration { return s.quotas.Now() }

// Connected charges a new connection to the connection rate quota of its address and returns the
// throttle time. The connection is not served until that time has passed.
func (s *Service) Connected(address string) time.Duration {
	all := s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return 0
	}
	return s.quotas.Connect(all, address, s.uptime())
}

// Charge charges a request's frame size and first-stage processing time to the client's quotas. It
// returns how long the connection must not be read. The response reports the same throttle time.
func (s *Service) Charge(
	session *Session, a *Response, frameBytes int, took time.Duration,
) time.Duration {
	if s.o.Listeners[session.Listener].Protocol.UsesSASL() &&
		(session.Identity() == nil || a.Key == saslAuthenticateKey) {
		return 0 // Otherwise all logins would share the quota of ANONYMOUS, and pay for their delays.
	}
	client := quota.ClientOf(session.Client.Principal, a.ClientID)
	took += session.origin.TakeWork() // Pipelined appends are charged with a later request.
	a.throttle = s.chargeQuota(metadata.QuotaRequestPercentage, client, 100*took.Seconds())
	if a.Key == produceKey {
		a.throttle = max(a.throttle,
			s.chargeQuota(metadata.QuotaProduced, client, float64(frameBytes)))
	}
	return a.throttle
}

// Throttle raises the throttle time of the current response to at least d.
func (w *Waiter) Throttle(d time.Duration) { w.throttle = max(w.throttle, d) }

// TakeThrottle returns the throttle time of the latest response, and resets it.
func (w *Waiter) TakeThrottle() time.Duration {
	d := w.throttle
	w.throttle = 0
	return d
}

// setThrottleTime stores the throttle time in r, if r has such a field.
func (w *Waiter) setThrottleTime(r kmsg.Response) {
	if w.throttle == 0 {
		return
	}
	if to, ok := r.(kmsg.SetThrottleResponse); ok {
		to.SetThrottle(throttleMs(w.throttle))
	}
}

// throttleMs converts d to milliseconds. It rounds up so that the client waits long enough.
func throttleMs(d time.Duration) int32 {
	return int32(min((d+time.Millisecond-1)/time.Millisecond, math.MaxInt32))
}

// limitToQuota lowers the fetch's byte limits to the largest burst that the client's quota allows.
func (f *fetchReply) limitToQuota() {
	all := f.s.o.Replicas.Image().Quotas()
	if len(all) == 0 {
		return
	}
	if limit, found := quota.Burst(all, metadata.QuotaFetched, f.call.quotaClient()); found {
		f.maxBytes = int(min(float64(f.maxBytes), limit))
		f.minBytes = min(f.minBytes, f.maxBytes)
	}
}

// chargeQuotas charges the response in dst[start:], and the time spent building it since began, to
// the client's quotas. It writes the resulting throttle time into the response.
func (f *fetchReply) chargeQuotas(w *Waiter, dst []byte, start int, began time.Time) []byte {
	worked := w.Clock.Now().Sub(began) - w.parked + w.uncharged
	w.uncharged = 0
	w.Throttle(f.call.chargeQuota(metadata.QuotaRequestPercentage, 100*worked.Seconds()))
	bytes := len(dst) - start + w.UnreadBytes()
	w.Throttle(f.call.chargeQuota(metadata.QuotaFetched, float64(bytes)))
	binary.BigEndian.PutUint32(dst[start:], uint32(throttleMs(w.throttle))) // the first field
	return dst
}

// mutationQuota charges the partitions that a request creates or deletes to the client's quota.
type mutationQuota struct {
	c *call
	w *Waiter
	// since is the first version that supports THROTTLING_QUOTA_EXCEEDED. An older request is
	// executed, and the client is throttled afterwards.
	since int16
}

// charge counts partitions against the quota, or returns errThrottled if it is already exceeded.
func (m mutationQuota) charge(partitions int) error {
	throttle := m.c.chargeQuota(metadata.QuotaMutations, 0)
	if throttle > 0 && m.c.Version >= m.since {
		m.w.Throttle(throttle)
		return errThrottled
	}
	m.w.Throttle(m.c.chargeQuota(metadata.QuotaMutations, float64(partitions)))
	return nil
}
