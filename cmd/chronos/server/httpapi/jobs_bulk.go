package httpapi

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// JobSelection is a request for one step of a retry or a drop of many jobs.
type JobSelection struct {
	States []string `json:"state,omitempty" empty:"kept"`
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
	Redriven   int    `json:"redriven,omitempty"`    // the dead jobs among Changed, in a retry
	NextCursor string `json:"next_cursor,omitempty"` // absent after the last step

	LeftOut LeftOut `json:"left_out,omitzero"`
	// Note says why dead jobs are left out, or why a request by ID has matched nothing.
	Note string `json:"note,omitempty"`
}

// LeftOut counts the jobs that match a filter, and that a request without states does not change.
type LeftOut struct {
	Running int `json:"running,omitempty"`
	Blocked int `json:"blocked,omitempty"`
	Dead    int `json:"dead,omitempty"`
}

func (s *JobSelection) bulk(drops bool) (b jobs.Bulk, err error) {
	b.Drops, b.DryRun, b.Cursor = drops, s.DryRun, s.Cursor
	b.Filter, err = s.filter()
	if err != nil {
		return b, err
	}
	if s.States != nil && len(s.States) == 0 { // Generated clients and faulty scripts send it.
		if drops && !s.All && b.ScheduleID == nil {
			return b, invalidf("state is empty; list the states to drop, or leave it out to select all unfinished jobs")
		}
		s.States = nil
	}
	b.States, err = parseStates(s.States)
	retried := []ledger.JobState{ledger.JobWaiting}
	if b.ScheduleID != nil { // An ID names a job, as its place does.
		retried = append(retried, ledger.JobDead)
	}
	isRefused := func(state ledger.JobState) bool { return !slices.Contains(retried, state) }
	switch {
	case err != nil:
		return b, err
	case s.States == nil && b.IsEmpty() && !s.All:
		return b, invalidf("give a filter, or set all to true")
	case !drops && slices.ContainsFunc(b.States, isRefused):
		return b, invalidf("only the state retrying has a backoff to end; redrive dead jobs instead")
	case s.States != nil:
	case !drops:
		// Counting the ready jobs would read the whole backlog, and they need no retry.
		b.States = retried
		b.Counted = []ledger.JobState{ledger.JobAcquired, ledger.JobBlocked, ledger.JobDead}
	default:
		b.States = []ledger.JobState{
			ledger.JobReady, ledger.JobAcquired, ledger.JobWaiting, ledger.JobBlocked,
		}
		if !s.All {
			b.Counted = []ledger.JobState{ledger.JobDead}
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
	b.Sees = c.seesTopic
	if b.Topic != "" && !c.mayUseTopic(acl.Read, b.Topic) {
		return nil, c.caller.Deny("not authorized: the request needs Read on " +
			nameOf(acl.OfTopic(b.Topic)))
	}
	if !drops && !b.DryRun && slices.Contains(b.States, ledger.JobDead) {
		if err := c.checkProduceQuota(); err != nil {
			return nil, err
		}
	}
	b.Redrive = jobs.Redrive{
		May: c.mayUseTopic, Charge: c.chargeProduced, OwnTopicsOnly: c.authorizer().Mode() != authz.Off,
	}
	r, err := c.Shares.ChangeJobs(c.ctx, c.group(), b)
	if !b.DryRun && r.Changed+r.Running > 0 {
		c.audit(message, zap.String("group", c.group()), zap.String("topic", b.Topic),
			zap.Int("jobs", r.Changed), zap.Int("running", r.Running))
	}
	if err != nil {
		return nil, c.refusalOf(err)
	}
	a := JobsChanged{
		Matched: r.Matched, Changed: r.Changed, Running: r.Running, Redriven: r.Redriven,
		NextCursor: r.Next, Note: r.Obstacle, LeftOut: LeftOut{
			r.LeftOut[ledger.JobAcquired], r.LeftOut[ledger.JobBlocked], r.LeftOut[ledger.JobDead],
		},
	}
	if r.Matched == 0 && r.Next == "" && a.Note == "" {
		a.Note = c.noteOnJob(b.ScheduleID, b.Topic)
	}
	return a, nil
}
