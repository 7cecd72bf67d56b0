package quota

import (
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Meter is a Registry with its clock. A server has one, so that a user's requests and the work that
// the server does for that user fill the same buckets.
type Meter struct {
	*Registry
	clock clock.Clock
	began time.Time
}

// NewMeter returns a Meter with empty buckets.
func NewMeter(c clock.Clock) *Meter { return &Meter{NewRegistry(), c, c.Now()} }

// Now returns the time to pass to the Registry.
func (m *Meter) Now() time.Duration { return m.clock.Now().Sub(m.began) }

// ChargeRun calls RecordRun for the owner of a recurring record.
func (m *Meter) ChargeRun(limits Limits, owner staging.Owner, bytes int) time.Duration {
	return m.RecordRun(limits, ClientOf(owner.Principal, owner.ClientID), bytes, m.Now())
}

// ChargeProduced charges bytes to a client's produce quota, and returns the throttle time.
func (m *Meter) ChargeProduced(limits Limits, client Client, bytes int) time.Duration {
	return m.Record(limits, metadata.QuotaProduced, client, float64(bytes), m.Now())
}
