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

// Order is what an operator wants of one pending record.
type Order struct {
	Verb      Verb           `json:"Verb"`
	Topic     string         `json:"Topic"`
	Partition int32          `json:"Partition"`
	Position  entry.Position `json:"Position"`
	Due       timer.UnixMs   `json:"Due"` // of a Move; a time in the past is now
}

// Result says whether an order has changed anything.
type Result struct {
	Done   bool   `json:"Done"`
	WhyNot string `json:"WhyNot"` // a sentence that says why not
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
// idempotent: what is not pending any more is no error. If ctx ends before, the order may be done
// or not.
//
// Errors: ErrInvalidDue, metadata.ErrUnknownTopic, ctx's, and of package partition
// ErrUnknownPartition, ErrStorage, ErrClosed and *OfflineError.
func Steer(ctx context.Context, n Node, o Order) (Result, error) {
	if o.Verb < Cancel || o.Verb > Now {
		return Result{}, fmt.Errorf("replication: there is no verb %d", o.Verb)
	}
	for range steerTriesMax {
		in, e, err := find(n, o.Topic, o.Partition, o.Position)
		if errors.Is(err, ErrNotPending) || err == nil && e.Position != o.Position && o.Verb != Cancel {
			return Result{WhyNot: reasonNotPending}, nil
		}
		if err != nil {
			return Result{}, err
		}
		c, needed, err := o.command(in, e, clock.ToMs(n.Clock().Now()))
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
			return Result{WhyNot: reasonDelivering}, nil
		}
	}
	return Result{WhyNot: reasonChanged}, nil
}

// command makes what is written of an order; needed is false for what is so already.
func (o Order) command(
	in *partition.Partition, e entry.Entry, now timer.UnixMs,
) (c staging.Command, needed bool, err error) {
	c = staging.Command{Verb: staging.VerbMove, Key: e.Key, Due: max(o.Due, now)}
	switch o.Verb {
	case Cancel:
		c.Verb = staging.VerbCancel
	case Now:
		c.Due = now
		if e.Due <= now {
			return c, false, nil // it is delivered as soon as that can be
		}
	case Move:
		if most := in.MaxDelay(); o.Due.Sub(now) > most {
			return c, false, fmt.Errorf("%w: %d is %d ms from now, %s of topic %s is %d", ErrInvalidDue,
				o.Due, o.Due.Sub(now).Milliseconds(), metadata.ConfigScheduleMaxDelay, in.Topic(),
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
