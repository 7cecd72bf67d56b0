package staging

import (
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// decide makes the decision about one record of src.
func decide(rec batch.Record, src batch.Batch, p *Plan) (Decision, error) {
	d := Decision{
		Action:    ActionDeliver,
		Codec:     src.Codec(),
		Appended:  p.Now,
		Due:       p.Now,
		Timestamp: src.Timestamp(rec),
	}
	control, _, err := batch.ParseControl(rec, p.Names)
	if err != nil {
		return d, err
	}
	if p.IsDuplicate == nil {
		control.MessageID = nil
	}
	switch {
	case control.Schedules():
		d.Flags |= FlagControl
	case p.LogAppendTime:
		d.Timestamp = p.Now
	}
	if control.MessageID != nil && p.IsDuplicate(control.MessageID) {
		// Before its times are judged: they may be over when a record is sent again.
		d.Action = ActionDrop
		return d, nil
	}
	if marksQuotedIDs(&control, p) {
		d.Flags |= FlagQuotedIDs
	}
	if control.Cancel != nil {
		d.Action = ActionCancel
		return d, d.setTerms(termsFrom(&control, p.Elsewhere))
	}
	terms := termsFrom(&control, p.Elsewhere)
	if p.Names.Ts != "" && control.HasTs {
		terms.TimeHeader = []byte(p.Names.Ts)
	}
	if job, ok := p.Running[string(control.ID)]; ok {
		return d, d.continueJob(job, &terms)
	}
	if err := control.Check(p.Now); err != nil {
		return d, err
	}
	if d.Due, err = firstDue(&control, &terms.Recur, p.Now); err != nil {
		return d, err
	}
	if p.MaxDelay > 0 && d.Due.Sub(p.Now) > p.MaxDelay {
		return d, tooFar(control, d.Due, p)
	}
	if d.Due <= p.Now {
		d.Flags |= FlagDueNow
	} else if isCounted(&control) {
		d.countedOn(p.Line)
	}
	return d, d.setTerms(terms)
}

// firstDue returns when a record is due for the first time.
func firstDue(c *batch.Control, r *Recurrence, now UnixMs) (UnixMs, error) {
	timed := c.HasTs || c.HasDelay
	if r.Every > 0 && r.Tz != "" {
		if err := r.byCalendar(c, now); err != nil {
			return 0, refuseRule(batch.HeaderScheduleEvery, err)
		}
	}
	if r.Cron == "" || timed {
		return c.DueAt(now), nil
	}
	cron, err := recur.Parse(r.Cron, r.Tz)
	if err != nil {
		return 0, refuseRule(batch.HeaderScheduleCron, err)
	}
	due, ok := cron.Next(now)
	if !ok {
		return 0, refuse(batch.HeaderScheduleCron, "has no time after now; write one that has")
	}
	if c.HasUntil && c.Until < due {
		return 0, refuse(batch.HeaderScheduleUntil, fmt.Sprintf("%d is before the first time of the"+
			" cron, %d; write a later one, or leave it out", c.Until, due))
	}
	return due, nil
}

// byCalendar makes an interval of days beside a zone a rule for the clock on the wall there: from
// now on nothing but the terms says what it was. Without a first time it begins with now, which is
// no occurrence.
func (r *Recurrence) byCalendar(c *batch.Control, now UnixMs) (err error) {
	first := now
	if c.HasTs || c.HasDelay {
		first = c.DueAt(now)
	}
	r.Cron, err = recur.EveryDays(int(r.Every/(24*time.Hour)), first, r.Tz)
	r.Every = 0
	return err
}

// refuseRule is the refusal of a rule or its zone; header is where the rule came.
func refuseRule(header string, err error) error {
	var mistake *recur.Error
	if !errors.As(err, &mistake) {
		return err
	}
	if mistake.Zone {
		header = batch.HeaderScheduleTz
	}
	return refuse(header, mistake.Reason)
}

// refuse says why a control header is not taken.
func refuse(header, reason string) error {
	return &batch.ControlError{Header: header, Reason: reason}
}

// tooFar is the refusal of a due time beyond the topic's limit.
func tooFar(c batch.Control, due UnixMs, p *Plan) error {
	header := batch.HeaderScheduleTs
	switch {
	case c.HasTs:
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

// marksQuotedIDs says whether a decision about control headers is one about such an id.
func marksQuotedIDs(c *batch.Control, p *Plan) bool {
	return p.QuotedIDs && (c.ID != nil || c.Cancel != nil)
}
