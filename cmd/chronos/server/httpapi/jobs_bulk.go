package httpapi

import (
	"cmp"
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
	Cursor string `json:"cursor,omitempty"`
	Confirmation
}

// JobsChanged is the response to a JobSelection. See shares.BulkResult.
type JobsChanged struct {
	Matched    int    `json:"matched"`
	Changed    int    `json:"changed"`
	Running    int    `json:"running"`
	Redriven   int    `json:"redriven,omitempty"`    // the dead jobs among Changed, in a retry
	NextCursor string `json:"next_cursor,omitempty"` // absent after the last step
	Preview    string `json:"preview,omitempty"`     // ends a dry run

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
	b.Drops, b.DryRun = drops, s.DryRun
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
	bound, err := c.bindJobs(&body, &b)
	if err != nil {
		return nil, c.refusalOf(err)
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
	if b.DryRun {
		bound.Matched += int64(r.Matched)
		bound.Jobs.Add(r.Reach)
		a.NextCursor, a.Preview = bound.next(r.Next)
	}
	if r.Matched == 0 && r.Next == "" && a.Note == "" {
		a.Note = c.noteOnJob(b.ScheduleID, b.Topic)
	}
	return a, nil
}

// bindJobs gives a step its cursor, and keeps a confirmed one to the jobs of its preview. If the
// token only covers them coarsely, the first step checks that no more jobs have come to match.
func (c *call) bindJobs(body *JobSelection, step *jobs.Bulk) (binding, error) {
	b, err := c.bind(body.Confirmation, body.Cursor, []any{body.JobFilter, step.States})
	step.Cursor = b.cursor
	if err != nil || !b.isConfirmed {
		return b, err
	}
	step.Reach = &b.Jobs
	if !b.Jobs.IsCoarse || b.cursor != "" {
		return b, nil
	}
	matched, err := c.countJobs(*step)
	if err != nil || matched <= b.Matched {
		return b, err
	}
	step.Reach = nil
	matched, err = c.countJobs(*step)
	return b, cmp.Or(err, b.staleCount("job", matched))
}

// countJobs runs all steps of a dry run. The request's timeout bounds them.
func (c *call) countJobs(step jobs.Bulk) (matched int64, _ error) {
	for step.DryRun, step.Counted = true, nil; ; {
		r, err := c.Shares.ChangeJobs(c.ctx, c.group(), step)
		matched, step.Cursor = matched+int64(r.Matched), r.Next
		if err != nil || r.Next == "" {
			return matched, err
		}
	}
}
