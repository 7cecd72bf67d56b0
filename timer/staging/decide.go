package staging

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// This file derives decisions from control headers. Control headers are the chronos-* record
// headers that the server acts on. A decision is the header in which the leader stores a staged
// record's action, due time and options.

// ParseControl is like batch.ParseControl, but also resolves local times.
func ParseControl(rec batch.Record, names batch.ControlNames) (batch.Control, error) {
	c, _, err := batch.ParseControl(rec, names)
	if err != nil {
		return c, err
	}
	if err := c.ResolveLocal(recur.AtLocal); err != nil {
		return batch.Control{}, ruleError(batch.HeaderScheduleTz, err)
	}
	return c, nil
}

// decide validates the control headers of one record of src, and determines its action, due time
// and schedule options. It may set info's warnings. The decision is valid until the next call.
// decide also normalizes the record's headers, which are stored and parsed again.
func decide(rec *batch.Record, src batch.Batch, p *Plan, info *Info) (Decision, error) {
	d := Decision{
		Action:    ActionDeliver,
		Codec:     src.Codec(),
		Appended:  p.Now,
		Due:       p.Now,
		Timestamp: src.Timestamp(*rec),
		owner:     p.Owner,
	}
	control, err := ParseControl(*rec, p.Names)
	if err == nil {
		err = control.CheckNewIDs()
	}
	if err != nil {
		return d, err
	}
	rec.Headers = control.Normalize(rec.Headers, p.Names)
	if p.IsDuplicate == nil {
		control.MessageID = nil
	}
	switch {
	case control.Schedules(), p.AsRequests:
		d.Flags |= FlagControl
	case p.LogAppendTime:
		d.Timestamp = p.Now
	}
	if control.MessageID != nil && p.IsDuplicate(control.MessageID) {
		// Drop a duplicate before validating its times, which may have passed by the time of a retry.
		d.Action = ActionDrop
		if control.Schedules() && control.Cancel == nil && p.ExtraRun == nil {
			info.DropsScheduled = true
		}
		return d, nil
	}
	d.isOrphan, err = p.isOrphan(&control)
	if err != nil || d.isOrphan {
		d.Action, err = ActionDrop, cmp.Or(err, d.setOptions(onlyMessageID(control.MessageID)))
		return d, err
	}
	if marksQuotedIDs(&control, p) {
		d.Flags |= FlagQuotedIDs
	}
	options := optionsFrom(&control, p.FindSuperseded)
	if control.Cancel != nil {
		d.Action = ActionCancel
		options.findVoids(p.FindVoids)
		p.noteCancellation(control.Cancel)
		p.series.note(control.Cancel, &d, &options, &Running{}, false)
		return d, d.setOptions(options)
	}
	if p.Names.Ts != "" && control.HasTs {
		options.TimeHeader = []byte(p.Names.Ts)
	}
	err = d.schedule(rec, &control, &options, p, &info.Effects)
	if p.AsRequests {
		d.Action, d.Flags = ActionRequest, FlagControl
	}
	if p.Relayed != nil && control.HasTs && !control.Recurs() {
		d.keepReplaceable()
	}
	return d, err
}

// schedule sets the due time and the options of a record that is not a cancellation.
func (d *Decision) schedule(
	rec *batch.Record, c *batch.Control, options *ScheduleOptions, p *Plan, effects *Effects,
) (err error) {
	jitter := drawJitter(c.Jitter, rec, p)
	if c.Recurs() {
		options.Recur.Jitter = jitter // A single record needs only its due time.
	} else if r := p.ExtraRun; r != nil && len(r.ID) > 0 && c.Schedules() && c.ID == nil {
		options.ExtraRunOf, options.Recur.Overlap = r.ID, r.Overlap
	}
	if !c.Recurs() { // The next run of a recurring record does not stand in for earlier ones.
		options.findVoids(p.FindVoids)
	}
	job, continues := p.series.next(rec, options)
	if continues && !job.Ends {
		c.HasDelay = false // A delay sets only the first run of a new series.
	}
	if job.Ends && job.HasEnded && job.Memory != nil {
		c.HasUntil = false // A series that stays ended needs no run before its end time.
	}
	if !continues || job.IsRetimed || job.Ends && !job.IsSame { // An invalid rule must not end a job.
		err = d.start(c, options, jitter, p)
	}
	if continues && err == nil {
		err = d.continueJob(job, options)
	}
	if err != nil {
		return err
	}
	effects.add(c.ID, d, &job)
	job.storeMemory(rec)
	d.inheritPause(&job, options)
	p.series.note(c.ID, d, options, &job, d.Flags&FlagDueNow != 0)
	return nil
}

// start sets the first due time and the options of a record that continues no job.
func (d *Decision) start(c *batch.Control, options *ScheduleOptions, jitter Jitter, p *Plan) error {
	if err := c.Check(p.Now); err != nil {
		return err
	}
	if options.Recur.Cron != "" && (!p.MayContinue || c.ID == nil) {
		if err := recur.CheckNew(options.Recur.Cron); err != nil {
			return ruleError(batch.HeaderScheduleCron, err)
		}
	}
	due, err := firstDue(c, &options.Recur, p.Now)
	if err != nil {
		return err
	}
	// The limit applies to the end of the window, so that a refusal does not depend on chance.
	if p.MaxDelay > 0 && due.Add(jitter.Window).Sub(p.Now) > p.MaxDelay {
		return tooFar(c, due, p)
	}
	d.Due = due.Add(jitter.Offset)
	if d.Due <= p.Now {
		d.Flags |= FlagDueNow
	} else if isRelative(c) {
		d.setClockEpoch(p.ClockEpoch)
	}
	if err = d.setOptionsIn(p.scratch, options); d.options != nil {
		p.scratch = d.options
	}
	return err
}

// FirstDue returns the first due time of a new record that a leader appends at now. With jitter,
// the result is the start of the window, and the record is due before that time plus c.Jitter.
func FirstDue(c *batch.Control, now UnixMs) (UnixMs, error) {
	options := optionsFrom(c, nil)
	return firstDue(c, &options.Recur, now)
}

// firstDue returns when a record is due for the first time.
func firstDue(c *batch.Control, r *Recurrence, now UnixMs) (UnixMs, error) {
	timed := c.HasTs || c.HasDelay
	if r.Every > 0 && r.Tz != "" {
		if err := r.byCalendar(c, now); err != nil {
			return 0, ruleError(batch.HeaderScheduleEvery, err)
		}
	}
	if r.Cron == "" || timed {
		return c.DueAt(now), nil
	}
	cron, err := recur.Parse(r.Cron, r.Tz)
	if err != nil {
		return 0, ruleError(batch.HeaderScheduleCron, err)
	}
	due, ok := cron.Next(max(now, c.Start-1))
	if !ok {
		return 0, headerError(batch.HeaderScheduleCron,
			"has no future occurrence; write a cron expression that has one")
	}
	isOver := c.ID != nil && c.Until < now // Such a declaration is late, and not invalid.
	if c.HasUntil && c.Until < due && !isOver {
		return 0, headerError(batch.HeaderScheduleUntil,
			fmt.Sprintf("%d is before the first occurrence of "+
				"the cron expression, %d; write a later time, or omit the header", c.Until, due))
	}
	return due, nil
}

// byCalendar converts an interval of whole days with a time zone into a calendar rule in r.Cron, so
// that occurrences keep their local time of day. Without an explicit first time, the rule is
// anchored at now, which is not itself an occurrence.
func (r *Recurrence) byCalendar(c *batch.Control, now UnixMs) (err error) {
	first, zone := now, r.Tz
	if c.LocalDue != 0 {
		first, zone = c.LocalDue, "" // The later runs keep this time even if a gap shifts the first.
	} else if c.HasTs || c.HasDelay {
		first = c.DueAt(now)
	}
	r.Cron, err = recur.EveryDays(int(r.Every/(24*time.Hour)), first, zone)
	r.Every = 0
	return err
}

// ruleError converts a recur.Error into an error about the given header, or about the time zone
// header if the zone is invalid.
func ruleError(header string, err error) error {
	var ruleErr *recur.Error
	if !errors.As(err, &ruleErr) {
		return err
	}
	if ruleErr.Zone {
		header = batch.HeaderScheduleTz
	}
	return headerError(header, ruleErr.Reason)
}

// headerError returns the error that rejects a control header.
func headerError(header, reason string) error {
	return &batch.ControlError{Header: header, Reason: reason}
}

// tooFar returns the error for a due time, or the end of its jitter window, beyond the topic's
// maximum delay.
func tooFar(c *batch.Control, due UnixMs, p *Plan) error {
	header := batch.HeaderScheduleTs
	switch {
	case due.Sub(p.Now) <= p.MaxDelay:
		header, due = batch.HeaderScheduleJitter, due.Add(c.Jitter)
	case c.HasTs:
	case c.Start > p.Now:
		header = batch.HeaderScheduleStart
	case c.HasDelay:
		header = batch.HeaderScheduleDelay
	case c.Every > 0:
		header = batch.HeaderScheduleEvery
	default:
		header = batch.HeaderScheduleCron
	}
	return &batch.ControlError{Header: header, Reason: fmt.Sprintf(
		"asks for %d, which is %d ms from now (%d); the topic's limit is"+
			" chronos.schedule.max.delay.ms=%d: write a time within it",
		due, due.Sub(p.Now).Milliseconds(), p.Now, p.MaxDelay.Milliseconds())}
}

// marksQuotedIDs reports whether the record's decision needs FlagQuotedIDs.
func marksQuotedIDs(c *batch.Control, p *Plan) bool {
	return p.QuotedIDs && (c.ID != nil || c.Cancel != nil)
}
