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

// runQuota is the state of this file. The step lock guards it.
type runQuota struct {
	lastOwner staging.Owner // see staging.StoredOwner.Copy
	logFrom   time.Duration // a Clock.Elapsed value
	// lateLogFrom is like logFrom, for the runs that are too late.
	lateLogFrom time.Duration
}

// chargeRun charges the run that c schedules. If the owner's quota does not allow the run by its
// due time, c gets the first occurrence that it does allow, as after an outage.
func (s *Schedule) chargeRun(e *deferredEntry, c *staging.Command, now UnixMs) {
	if e.owner.IsZero() || s.o.ChargeRun == nil {
		return
	}
	if !e.isCharged { // The command is built again if its append fails.
		e.isCharged = true
		if wait := s.o.ChargeRun(e.owner, int(e.Length)); wait > 0 {
			e.allowedAt = now.Add(wait)
		}
	}
	if c.Due >= e.allowedAt {
		return
	}
	due, ok, _ := e.recur.Next(e.Occurrence+1, e.scheduled, e.allowedAt) // An error ends the record.
	if c.Due, c.Cause = due, staging.CauseOverQuota; !ok {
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
