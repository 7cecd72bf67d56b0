package pending

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Op is an operation on a pending record.
type Op uint8

// These are the operations. Their values are sent between brokers.
const (
	Cancel Op = iota + 1 // removes the record, with all future occurrences
	Move                 // changes the due time of the next occurrence only
	Now                  // makes the record due immediately
	// PauseRecord makes a recurring record skip its runs until ResumeRecord.
	PauseRecord
	ResumeRecord
)

// Command is an operator's request to change one pending record.
type Command struct {
	Op        Op             `json:"Verb"`
	Topic     string         `json:"Topic"`
	Partition int32          `json:"Partition"`
	Position  entry.Position `json:"Position"`
	Due       timer.UnixMs   `json:"Due"` // for Move; a time in the past means now
	// Listed is the due time that a list has shown, or 0. It only finds the record faster.
	Listed timer.UnixMs `json:"Listed,omitempty"`
}

// Result reports whether a command has taken effect.
type Result struct {
	Done   bool   `json:"Done"`
	Reason string `json:"WhyNot"` // the explanation if Done is false
	// IsRefused means that the record is still pending, and keeps its time.
	IsRefused bool `json:"refused,omitempty"`
}

// executeTriesMax bounds the retries of a command whose record was concurrently moved, or advanced
// to its next occurrence.
const executeTriesMax = 3

// These are the values of Result.Reason.
const (
	reasonDelivering = "its delivery had already started"
	reasonNotPending = "it is not pending: it was delivered, cancelled or replaced, has expired, or " +
		"never existed"
	reasonChanged = "it was repeatedly changed by concurrent requests"
	reasonPaused  = "it is paused, so it would skip the run; resume it, or trigger an extra run"
)

const reasonWakeUp = "it wakes a run of a workflow; signal, cancel or terminate the run instead"

// Execute applies a command to one pending record, and waits until it is durable and in effect. It
// is idempotent: a record that is no longer pending is not an error. If ctx ends first, the outcome
// is unknown.
//
// The error is ErrInvalidDue, ErrUnavailable, metadata.ErrUnknownTopic, ctx.Err(), or
// ErrUnknownPartition, ErrStorage, ErrClosed or *OfflineError of package partition.
func Execute(ctx context.Context, n Node, o Command) (Result, error) {
	if o.Op < Cancel || o.Op > ResumeRecord {
		return Result{}, fmt.Errorf("unknown operation %d on a pending record", o.Op)
	}
	if err := awaitRecovery(ctx, n, o.Topic, o.Partition); err != nil {
		return Result{}, err
	}
	if o.Op >= PauseRecord {
		return setPaused(ctx, n, o)
	}
	for range executeTriesMax {
		part, e, err := find(n, o)
		if errors.Is(err, ErrNotPending) || err == nil && e.Position != o.Position && o.Op != Cancel {
			return Result{Reason: reasonNotPending}, nil
		}
		if err != nil {
			return Result{}, err
		}
		if part.Config().HoldsRuns {
			return Result{Reason: reasonWakeUp, IsRefused: true}, nil
		}
		r, _, err := read(part, e)
		if errors.Is(err, errNoLongerPending) {
			continue
		}
		if err == nil {
			err = checkHome(ctx, part, &r)
		}
		if err != nil {
			return Result{}, err
		}
		now := clock.ToMs(n.Clock().Now())
		c, needed, err := o.toStaging(part, &r, now)
		if reason := r.WhyNotDue(c.Due, now); o.Op != Cancel && err == nil && reason != "" {
			return Result{Reason: reason, IsRefused: true}, nil
		}
		if err != nil || !needed {
			return Result{Done: err == nil}, err
		}
		apply := part.Command
		if c.Op == staging.OpMove && r.Recurs() && r.ID != "" {
			apply = part.MoveRun
		}
		outcomes, err := apply(ctx, []staging.Command{c})
		switch {
		case err != nil:
			return Result{}, err
		case outcomes[0] == timer.OutcomeDone:
			return Result{Done: true}, nil
		case outcomes[0] == timer.OutcomeDelivering:
			return Result{Reason: reasonDelivering}, nil
		}
	}
	return Result{Reason: reasonChanged}, nil
}

// WhyNotDue returns why the record cannot be moved to due, or "". It would be dropped or skipped
// then, and not delivered.
func (r *Record) WhyNotDue(due, now timer.UnixMs) string {
	return whyNotDue(r.Paused, r.Expire, due, now)
}

func whyNotDue(isPaused bool, expire, due, now timer.UnixMs) string {
	switch {
	case isPaused && due <= now:
		return reasonPaused
	case expire != 0 && max(due, now) >= expire:
		return "it expires at " + time.UnixMilli(int64(expire)).UTC().Format(time.RFC3339Nano) +
			", so it would be dropped; give an earlier time, or add it again with a later expiry"
	}
	return ""
}

// toStaging converts the command to its form in the staging log. needed is false if it would change
// nothing.
func (o Command) toStaging(
	part *partition.Partition, r *Record, now timer.UnixMs,
) (c staging.Command, needed bool, err error) {
	c = staging.Command{
		Op: staging.OpMove, Key: entry.Key{Due: r.Due, Position: r.Position}, Due: max(o.Due, now),
		ID: []byte(r.ID),
	}
	switch o.Op {
	case Cancel:
		c.Op = staging.OpCancel
	case Now:
		c.Due = now
		if r.Due <= now {
			return c, false, nil // The record is already due.
		}
	case Move:
		if err := checkDue(part, o.Due, now); err != nil {
			return c, false, err
		}
		if c.Due == r.Due {
			return c, false, nil
		}
	case PauseRecord, ResumeRecord: // setPaused builds these commands.
	}
	return c, true, nil
}

// checkDue refuses the target of a move if it is further ahead than the topic allows.
func checkDue(part *partition.Partition, due, now timer.UnixMs) error {
	if maxDelay := part.MaxDelay(); due.Sub(now) > maxDelay {
		return fmt.Errorf("%w: %d is %d ms from now, %s of topic %s is %d", ErrInvalidDue, due,
			due.Sub(now).Milliseconds(), metadata.ConfigScheduleMaxDelay, part.Topic(),
			maxDelay.Milliseconds())
	}
	return nil
}
