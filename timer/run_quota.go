package timer

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file charges the runs of recurring records to their producers' quotas. The request pays for
// the first run. Each later run is paid for when the leader chooses its due time.

// skipLogInterval is the minimum time between a schedule's log lines about skipped runs.
const skipLogInterval = time.Minute

// skipBytes is about what a skipped run of a paused record writes, apart from its ID.
const skipBytes = 64

// runQuota is the state of this file. The step lock guards it.
type runQuota struct {
	lastOwner staging.Owner // see staging.StoredOwner.Copy
	logFrom   time.Duration // a Clock.Elapsed value
	// lateLogFrom is like logFrom, for the runs that are too late.
	lateLogFrom time.Duration
}

// charge charges the command of a deferred record to its owner, and sets e.allowedAt.
func (s *Schedule) charge(e *deferredEntry, bytes int, now UnixMs) {
	// The command is built again if its append fails.
	if e.owner.IsZero() || s.o.ChargeRun == nil || e.isCharged {
		return
	}
	e.isCharged = true
	if wait := s.o.ChargeRun(e.owner, bytes); wait > 0 {
		e.allowedAt = now.Add(wait)
	}
}

// chargeRun charges the run that c schedules. If the owner's quota does not allow the run by its
// due time, c gets the first occurrence that it does allow, as after an outage.
func (s *Schedule) chargeRun(e *deferredEntry, c *staging.Command, now UnixMs) {
	s.charge(e, int(e.Length), now)
	if c.Due >= e.allowedAt {
		return
	}
	due, ok, _ := e.recur.Next(e.Occurrence+1, e.scheduled, e.allowedAt) // An error ends the record.
	c.Due, c.Cause = due, staging.CauseOverQuota
	if !ok {
		c.Op = staging.OpEnd
	}
	if q, elapsed := &s.step.runQuota, s.o.Clock.Elapsed(); elapsed >= q.logFrom {
		q.logFrom = elapsed + skipLogInterval
		s.logger.Warn("a recurring record skips runs, because its producer is over the quota "+
			"producer_byte_rate", zap.String("principal", e.owner.Principal),
			zap.String("client_id", e.owner.ClientID), zap.Stringer("position", e.Position),
			zap.Duration("wait", e.allowedAt.Sub(now)))
	}
}
