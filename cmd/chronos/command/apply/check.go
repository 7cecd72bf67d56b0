package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// checker compares a file with the server, and changes nothing. Its methods put the faults of
// entries into the plan, and return only an error that would be the same for all entries.
type checker struct {
	*server
	file   *file
	adopts bool
	plan   plan
	// topics has the file's topics. The plan of one is nil if its entry has an error.
	topics map[string]*queue.Part
}

func (c *checker) check(ctx context.Context, prunes bool) error {
	if err := c.checkResources(ctx); err != nil {
		return err
	}
	byTopic := map[string][]*declared{}
	var topics []string
	for _, one := range c.file.records {
		if one.isBroken {
			continue
		}
		if byTopic[one.topic] == nil {
			topics = append(topics, one.topic)
		}
		byTopic[one.topic] = append(byTopic[one.topic], one)
	}
	for _, topic := range topics {
		if err := c.checkRecords(ctx, topic, byTopic[topic]); err != nil {
			return err
		}
	}
	switch {
	case !prunes || len(c.plan.errors) > 0:
		return nil
	case !c.file.listsRecords:
		c.plan.errors.add(0, "--prune would have no effect, because the file has no list of schedules; "+
			`leave it out, or to prune all its recurring records, keep its name and write "schedules: []"`)
		return nil
	default:
		return c.checkPruning(ctx)
	}
}

func isFatal(ctx context.Context, err error) bool {
	return err != nil && (ctx.Err() != nil || errors.Is(err, remote.ErrNoBroker))
}

func (c *checker) checkResources(ctx context.Context) error {
	c.topics = map[string]*queue.Part{}
	groups := map[string]*queue.Plan{}
	for _, s := range c.file.resources {
		c.topics[s.name] = nil
		if s.isBroken {
			continue
		}
		if s.isQueue {
			s.creation.Follow(groups[s.creation.Group()])
		}
		dry, err := c.setUp(ctx, s, true)
		if isFatal(ctx, err) {
			return err
		} else if err != nil {
			c.plan.errors = append(c.plan.errors, s.problemOf(err.Error()))
			continue
		}
		c.plan.addResource(s, dry, c.file)
		c.topics[s.name] = &dry.Topic
		if s.isQueue {
			groups[s.creation.Group()] = dry
		}
	}
	return nil
}

func (c *checker) checkRecords(ctx context.Context, topic string, all []*declared) error {
	planned, isDeclared := c.topics[topic]
	if isDeclared && planned == nil {
		return nil
	}
	to, err := c.destination(ctx, topic, planned)
	if isFatal(ctx, err) {
		return err
	} else if err != nil {
		for _, one := range all {
			c.plan.errors.add(one.lineOf("topic"), "%v", err)
		}
		return nil
	}
	to.ended = func(id string) (*httpapi.EndedRecord, error) {
		return c.ended(ctx, jobID{topic, id})
	}
	to.past = func(id string) past { return c.past(ctx, jobID{topic, id}) }
	for _, one := range all {
		// The request is sent for a new topic too, so that a first run finds a missing permission or an
		// unreachable HTTP API.
		old, err := c.lookUp(ctx, one.jobID)
		refusal, isRefusal := errors.AsType[*httpapi.Problem](err)
		isNew := planned != nil && planned.Action == queue.ActionCreate
		switch {
		case err == nil, isRefusal && isNew && refusal.Status == http.StatusNotFound:
			to.now = c.now()
			c.plan.addRecord(one, old, to, c.adopts)
		case isRefusal, errors.As(err, new(unsettled)):
			c.plan.errors.add(one.lineOf("topic"), "cannot read the pending records of %s: %v", topic, err)
			return nil
		default:
			return err
		}
	}
	return nil
}

func (c *checker) checkPruning(ctx context.Context) error {
	first := len(c.plan.steps)
	err := c.undeclared(ctx, c.file, func(page []*pending) { c.plan.addPruned(c.file.name, page) })
	if err != nil {
		return fmt.Errorf("the list of records to prune is incomplete: %w; try again, or leave out "+
			"--prune", err)
	}
	if len(c.plan.steps) > first && len(c.file.records) > 0 && c.plan.known == 0 {
		c.plan.warnings.add(0, "the file has none of the records that belong to the name %q, and prunes "+
			"them all; if another file has this name too, rename one and apply both with --adopt",
			c.file.name)
	}
	var checked []string
	for _, s := range c.plan.steps[first:] {
		if !slices.Contains(checked, s.pruned.topic) {
			checked = append(checked, s.pruned.topic)
			if err := c.checkPrune(ctx, s.pruned); err != nil {
				c.plan.errors.add(0, "cannot prune in %s: %v", s.pruned.topic, err)
			}
		}
	}
	return nil
}
