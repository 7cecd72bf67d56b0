package pending

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Verb is what is to become of a pending record.
type Verb uint8

// The verbs.
const (
	Cancel Verb = iota + 1 // it goes; of a recurring one, all that would have come
	Move                   // it is due at another time; of a recurring one, this time only
	Now                    // it is due now
)

// Result says whether an order has changed anything.
type Result struct {
	Done   bool
	Reason string // a sentence that says why not
}

// steerTriesMax bounds how often an order looks for its record again, because that was moved or
// came to its next occurrence while the order was on its way.
const steerTriesMax = 3

// The reasons for which an order is not done.
const (
	reasonDelivering = "its delivery was on its way already"
	reasonNotPending = "it is not pending: it was delivered, cancelled or replaced, has expired, or" +
		" never was"
	reasonChanged = "it was changed by others again and again meanwhile"
)

// Steer gives an order about one pending record, and waits until it is durable and in force. It is
// idempotent: what is not pending any more is no error. due is for Move; a time in the past is
// now. If ctx ends before, the order may be done or not.
//
// Errors: metadata.ErrUnknownTopic, ErrUnknownPartition, ErrInvalidDue, ErrStorage, ErrClosed,
// *OfflineError, ctx's.
func Steer(
	ctx context.Context, n Node, topic string, index int32, verb Verb, p entry.Position,
	due timer.UnixMs,
) (Result, error) {
	if verb < Cancel || verb > Now {
		return Result{}, fmt.Errorf("replication: there is no verb %d", verb)
	}
	for range steerTriesMax {
		in, e, err := find(n, topic, index, p)
		if errors.Is(err, ErrNotPending) || err == nil && e.Position != p && verb != Cancel {
			return Result{Reason: reasonNotPending}, nil
		}
		if err != nil {
			return Result{}, err
		}
		c, needed, err := order(in, verb, e, due, clock.ToMs(n.Clock().Now()))
		if errors.Is(err, errSettledMeanwhile) {
			continue
		}
		if err != nil || !needed {
			return Result{Done: err == nil}, err
		}
		outcomes, err := in.Command(ctx, []staging.Command{c})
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

// order makes the command; needed is false for what is so already.
func order(
	in *partition.Partition, verb Verb, e entry.Entry, due, now timer.UnixMs,
) (c staging.Command, needed bool, err error) {
	c = staging.Command{Verb: staging.VerbMove, Key: e.Key, Due: max(due, now)}
	switch verb {
	case Cancel:
		c.Verb = staging.VerbCancel
	case Now:
		c.Due = now
		if e.Due <= now {
			return c, false, nil // it is delivered as soon as that can be
		}
	case Move:
		if most := in.MaxDelay(); due.Sub(now) > most {
			return c, false, fmt.Errorf("%w: %d is %d ms from now, %s of topic %s is %d", ErrInvalidDue,
				due, due.Sub(now).Milliseconds(), metadata.ConfigScheduleMaxDelay, in.Topic(),
				most.Milliseconds())
		}
		if c.Due == e.Due {
			return c, false, nil
		}
	}
	r, _, err := read(in, e)
	c.ID = []byte(r.ID)
	return c, true, err
}
