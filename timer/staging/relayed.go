package staging

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A relay may copy a record long after another cluster has accepted it. This file decides such a
// record as of that time, so that the relay's lag does not change the schedule.

// Relayed describes a transactional batch of a relay for which the topic waits.
type Relayed struct {
	// HasAppendTimes is set if the records' timestamps come from the source's brokers.
	HasAppendTimes bool
	// Margin is the most by which their clocks may be behind without making a delivery early.
	Margin time.Duration
	// NotBefore is a time at which the source had not acknowledged the records, or 0.
	NotBefore UnixMs
}

// acceptedAt returns the time from which a record's delay or cron counts.
func (r *Relayed) acceptedAt(timestamp, now UnixMs) UnixMs {
	if !r.HasAppendTimes {
		return now
	}
	return min(now, max(timestamp.Add(r.Margin), r.NotBefore))
}

// decide says what becomes of a record. A relayed one is judged at the time of its acceptance.
func (p *Plan) decide(rec *batch.Record, src batch.Batch, info *Info) (Decision, error) {
	if p.Relayed != nil {
		return p.decideRelayed(rec, src, info)
	}
	d, err := decide(rec, src, p, info)
	if d.Flags&FlagDueNow != 0 {
		d.Appended = max(d.Appended, p.DueFrom)
	}
	return d, err
}

func (p *Plan) decideRelayed(rec *batch.Record, src batch.Batch, info *Info) (Decision, error) {
	now, clockEpoch, timestamp := p.Now, p.ClockEpoch, src.Timestamp(*rec)
	defer func() { p.Now, p.ClockEpoch = now, clockEpoch }()
	p.Now = p.Relayed.acceptedAt(timestamp, now)
	if p.Now < now {
		p.ClockEpoch = 0 // The time does not come from this server's clock.
	}
	return decide(rec, src, p, info)
}

// keepReplaceable is called for a single record with a due time. If that has passed only on the
// way, the record is no job yet, so its successor still replaces it. See Release.
func (d *Decision) keepReplaceable() {
	if d.Timestamp < d.Due {
		d.Appended = min(d.Appended, d.Due-1)
	}
}
