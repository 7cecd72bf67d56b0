package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// retryPause is the time between two attempts.
const retryPause = 100 * time.Millisecond

// Creation is one request for a queue, or for a change of its settings.
type Creation struct {
	// Admit, unless it is nil, may refuse a plan that adds partitions, before anything has changed.
	Admit func() error

	o       *options
	connect func() (service.Cluster, error)
	admin   admin
	// first is the first plan that was applied, in whole or in part. It is nil until then.
	first *Plan
	// isConnected is set if the bootstrap broker has responded in the latest attempt.
	isConnected bool
}

// New adds the settings of a queue to flags. The caller sets them, and then calls Check and Run.
func New(flags *pflag.FlagSet) *Creation {
	c := &Creation{o: newOptions()}
	c.o.register(flags)
	return c
}

// Check validates the queue's name and the combination of the flags.
func (c *Creation) Check(name string) error { return c.o.check(name) }

// Group returns the ID of the queue's share group, after Check.
func (c *Creation) Group() string { return c.o.group }

// Run creates what is missing, and tries again after a transient error until ctx ends. It applies
// nothing of a plan that has conflicts. An error has Kafka's error code if there is one.
func (c *Creation) Run(
	ctx context.Context, clk clock.Clock, connect func() (service.Cluster, error),
) (*Plan, error) {
	c.connect = connect
	p, err := c.attempt(ctx)
	for c.isTransient(err) && task.Sleep(clk, retryPause, ctx.Done()) {
		cause := err
		if p, err = c.attempt(ctx); err != nil && ctx.Err() != nil {
			err = cause // It says more than the timeout.
		}
	}
	switch {
	case errors.Is(err, kerr.InvalidConfig) && strings.Contains(err.Error(), ConfigAttempts):
		return nil, fmt.Errorf("%w; choose --attempts in that range, or change the server's "+
			"--group-share-min-delivery-count-limit or --group-share-max-delivery-count-limit", err)
	case err != nil:
		return nil, err
	case len(p.Conflicts()) > 0:
		return p, nil
	}
	return cmp.Or(c.first, p), nil
}

// HasBegun reports whether Run may have changed something.
func (c *Creation) HasBegun() bool { return c.first != nil }

// Remainder says what a Run may have left behind that has begun and failed.
func (c *Creation) Remainder() string {
	if c.o.isChange {
		return "only some settings may have changed"
	}
	return "the queue may be incomplete"
}

// IsUnreachable reports whether Run has failed with err because no broker responds.
func (c *Creation) IsUnreachable(err error) bool { return isConnectionError(err) && !c.isConnected }

// isTransient reports whether a new plan may succeed. A topic that already exists or has grown, or
// a group that has members, means that another client has acted since the plan was made. If only
// the bootstrap broker is reachable, the cluster is about to replace a leader.
func (c *Creation) isTransient(err error) bool {
	return kerr.IsRetriable(err) || errors.Is(err, kerr.TopicAlreadyExists) ||
		errors.Is(err, errHasGrown) || errors.Is(err, kerr.NonEmptyGroup) ||
		c.isConnected && isConnectionError(err) && !errors.Is(err, service.ErrMisadvertised)
}

// isConnectionError reports whether a request has got no response.
func isConnectionError(err error) bool { return err != nil && !service.IsAnswer(err) }

// attempt plans what is missing, validates it, and applies it unless the plan has conflicts.
func (c *Creation) attempt(ctx context.Context) (*Plan, error) {
	// A new client has no cached brokers, leaders or coordinators that may have failed the last one.
	client, err := c.connect()
	if err != nil {
		return nil, service.Errorf("%v", err)
	}
	defer client.Close()
	c.admin = admin{client}
	id, broker, err := client.AnyBroker(ctx)
	c.isConnected = err == nil
	if err != nil {
		return nil, err
	}
	var p *Plan
	if c.o.isChange {
		p, err = c.admin.planChange(ctx, c.o)
	} else {
		p, err = c.planCreation(ctx, id, broker)
	}
	if err != nil || !p.isDue() {
		return p, err
	}
	if err := c.validate(ctx, p); err != nil || c.o.dryRun {
		return p, err
	}
	createsTopics := p.Topic.Action == ActionCreate || p.DeadLetters.Action == ActionCreate
	if c.Admit != nil && (createsTopics || p.Topic.Grows()) && !c.HasBegun() {
		if err := c.Admit(); err != nil {
			return nil, service.Errorf("%v", err)
		}
	}
	c.first = cmp.Or(c.first, p)
	return p, c.apply(ctx, p)
}

// planCreation reads what exists of the queue, and decides what to add.
func (c *Creation) planCreation(
	ctx context.Context, id int32, broker kmsg.Requestor,
) (*Plan, error) {
	s, err := c.admin.look(ctx, c.o, id, broker)
	if err != nil {
		return nil, err
	}
	if c.o.dryRun && c.o.declared.earlier != nil {
		s.assume(c.o.declared.earlier)
	}
	p := new(makePlan(c.o, &s))
	p.Warnings = slices.Concat(c.admin.planWarnings(ctx, p), c.admin.orderWarnings(ctx, c.o, p))
	group := output.Visible(&c.o.group, nil)
	switch {
	case s.deadLetterTopic == c.o.name:
		return nil, service.Errorf(
			"%s is the dead-letter topic of group %s; choose another ID with --group", c.o.name, group)
	case p.isDue() && p.SetsOffsets && s.members > 0:
		return nil, service.Errorf("group %s has members that do not subscribe to %s, so it cannot "+
			"get start offsets there; stop the members, or subscribe them first", group, c.o.name)
	}
	return p, nil
}

// validate has the server check all steps of a plan.
func (c *Creation) validate(ctx context.Context, p *Plan) error {
	return inOrder(
		func() error { return c.admin.createTopics(ctx, true, &p.Topic, &p.DeadLetters) },
		func() error { return c.admin.setConfigs(ctx, true, p) },
		func() error { return c.admin.validateOffsets(ctx, p) },
		func() error { return c.admin.addPartitions(ctx, true, &p.Topic) },
	)
}

// apply runs the steps of a plan. The group's configs come before a new topic, because workers may
// be waiting for that topic, and would otherwise start with Kafka's defaults.
func (c *Creation) apply(ctx context.Context, p *Plan) error {
	growFirst := func() error { return nil }
	growLast := func() error { return c.admin.addPartitions(ctx, false, &p.Topic) }
	if slices.Contains(p.Topic.Set, metadata.ConfigWorkflowEnable) { // A workflow queue cannot grow.
		growFirst, growLast = growLast, growFirst
	}
	return inOrder(
		growFirst,
		func() error { return c.admin.createTopics(ctx, false, &p.DeadLetters) },
		func() error { return c.admin.setConfigs(ctx, false, p) },
		func() error { return c.admin.createTopics(ctx, false, &p.Topic) },
		func() error { return c.admin.setOffsets(ctx, p) },
		growLast,
	)
}

func inOrder(steps ...func() error) (err error) {
	for i := 0; err == nil && i < len(steps); i++ {
		err = steps[i]()
	}
	return err
}
