package httpapi

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// JobSelection is a request for one step of a retry or a drop of many jobs.
type JobSelection struct {
	States []string `json:"state,omitempty"`
	JobFilter
	// All is required without a filter, so that a forgotten filter does not empty a queue.
	All    bool   `json:"all,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
	Cursor string `json:"cursor,omitempty"`
}

// JobsChanged is the response to a JobSelection. See shares.BulkResult.
type JobsChanged struct {
	Matched    int    `json:"matched"`
	Changed    int    `json:"changed"`
	Running    int    `json:"running"`
	NextCursor string `json:"next_cursor,omitempty"` // absent after the last step
}

func (s *JobSelection) bulk(drops bool) (b jobs.Bulk, err error) {
	b.Drops, b.DryRun, b.Cursor = drops, s.DryRun, s.Cursor
	if b.Filter, err = s.filter(); err != nil {
		return b, err
	}
	b.States, err = parseStates(s.States)
	isRetried := func(state ledger.JobState) bool { return state == ledger.JobWaiting }
	switch {
	case err != nil:
		return b, err
	case s.States != nil && len(s.States) == 0:
		return b, invalidf("state is empty; leave it out to select all unfinished jobs")
	case s.States == nil && b.IsEmpty() && !s.All:
		return b, invalidf("give a filter, or set all to true")
	case !drops && len(slices.DeleteFunc(b.States, isRetried)) > 0:
		return b, invalidf("only the state retrying has a backoff to end; redrive dead jobs instead")
	case !drops:
		b.States = []ledger.JobState{ledger.JobWaiting}
	case s.States == nil:
		b.States = []ledger.JobState{
			ledger.JobReady, ledger.JobAcquired, ledger.JobWaiting, ledger.JobBlocked,
		}
	}
	return b, nil
}

func retryJobs(c *call) (any, error) { return c.changeJobs("jobs retried", false) }

func dropJobs(c *call) (any, error) { return c.changeJobs("jobs dropped", true) }

func (c *call) changeJobs(message string, drops bool) (any, error) {
	var body JobSelection
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	b, err := body.bulk(drops)
	if err != nil {
		return nil, err
	}
	if b.Sees = c.seesTopic; b.Topic != "" && !c.mayUseTopic(acl.Read, b.Topic) {
		return nil, c.caller.Deny("not authorized: the request needs Read on " +
			nameOf(acl.OfTopic(b.Topic)))
	}
	r, err := c.Shares.ChangeJobs(c.ctx, c.group(), b)
	if !b.DryRun && r.Changed+r.Running > 0 {
		c.audit(message, zap.String("group", c.group()), zap.String("topic", b.Topic),
			zap.Int("jobs", r.Changed), zap.Int("running", r.Running))
	}
	if err != nil {
		return nil, c.refusalOf(err)
	}
	return JobsChanged{r.Matched, r.Changed, r.Running, r.Next}, nil
}
