package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file has the routes that change the runs of a workflow queue.

// Runs is the backend for workflow queues. *queues.Node implements it and documents the methods.
type Runs interface {
	IsWorkflowQueue(name string) bool
	StepRules(queue string) (attempts int16, backoff ledger.Backoff)
	ChangeRuns(ctx context.Context, queue string, requests []run.Request) ([]run.Result, error)
	CommitRuns(ctx context.Context, queue string, all []queues.RunCommit) ([]run.Result, error)
	GetRun(ctx context.Context, queue string, l run.Lookup) (*run.Run, error)
	AwaitRuns(
		ctx context.Context, queue string, lookups []run.Lookup, wait time.Duration,
	) ([]*run.Run, error)
	ListRuns(ctx context.Context, queue string, first int32, q run.Query) (queues.RunPage, error)
	CountRuns(ctx context.Context, queue string) (run.Counts, error)
}

// RunRequests is the body of a request that changes runs.
type RunRequests struct {
	Requests []RunRequest `json:"requests"`
}

// RunRequest asks for a change of one run.
type RunRequest struct {
	Op       run.Op          `json:"op"`
	ID       *string         `json:"id,omitempty"`
	Workflow string          `json:"workflow,omitempty"`
	Name     string          `json:"name,omitempty"` // of a signal
	Data     json.RawMessage `json:"data,omitempty"`
	Key      string          `json:"idempotency_key,omitempty"`
	Reason   string          `json:"reason,omitempty"`
	Delay    *span           `json:"delay,omitempty"`
	At       *timestamp      `json:"at,omitempty"`
}

// RunResults has a result for each request or commit, in their order.
type RunResults struct {
	Results []RunResult `json:"results"`
}

// RunResult says what a request or a commit has done.
type RunResult struct {
	ID string `json:"id"`
	run.Result
}

// fieldsOfOps has the fields that each operation obeys, besides op and id.
var fieldsOfOps = map[run.Op][]string{
	run.OpStart: {"workflow", "data", "delay", "at"}, run.OpSignal: {"name", "data", "idempotency_key"},
	run.OpCancel: {"reason"}, run.OpTerminate: {"reason"}, run.OpRetry: {}, run.OpDelete: {},
}

func (q *RunRequest) check(index int) error {
	fields, isKnown := fieldsOfOps[q.Op]
	if !isKnown {
		return invalidf("request %d has the op %.40q; want start, signal, cancel, retry, terminate or "+
			"delete", index, q.Op)
	}
	for _, f := range []struct {
		name  string
		isSet bool
	}{
		{"workflow", q.Workflow != ""},
		{"name", q.Name != ""},
		{"data", q.Data != nil},
		{"idempotency_key", q.Key != ""},
		{"reason", q.Reason != ""},
		{"delay", q.Delay != nil},
		{"at", q.At != nil},
	} {
		if f.isSet && !slices.Contains(fields, f.name) {
			return invalidf("request %d has %s, which does not apply to %s", index, f.name, q.Op)
		}
	}
	switch {
	case q.Delay != nil && q.At != nil:
		return invalidf("request %d has both delay and at; give one of them", index)
	case q.ID == nil && q.Op != run.OpStart:
		return invalidf("request %d has no id", index)
	}
	return nil
}

// isUnnamed reports whether no earlier request of a client can have had the effect.
func (q *RunRequest) isUnnamed() bool { return q.ID == nil || q.Op == run.OpSignal && q.Key == "" }

// request fills in the ID and the key, with which the broker can repeat the request safely.
func (q *RunRequest) request() run.Request {
	r := run.Request{Op: q.Op, Name: cmp.Or(q.Workflow, q.Name), Data: q.Data, Reason: q.Reason}
	if q.ID == nil {
		r.ID = rand.Text()
	} else {
		r.ID, r.Key = *q.ID, q.Key
	}
	if q.Op == run.OpSignal && r.Key == "" {
		r.Key = rand.Text()
	}
	if q.Delay != nil {
		r.DelayMs = (time.Duration(*q.Delay) + time.Millisecond - 1).Milliseconds()
	}
	if q.At != nil {
		r.At = run.UnixMs(*q.At)
	}
	return r
}

// readRunBody decodes a body like that of records. The caller must release memory.
func (c *call) readRunBody(memory *reservation, into any) error {
	if c.Runs == nil {
		return errNoRuns
	}
	text, err := c.readProduced(memory)
	if err == nil {
		text, err = textOf(text)
	}
	if err != nil {
		return err
	}
	return decodeBody(text, into)
}

var errNoRuns = problemf(kindUnavailable, "this server does not serve workflow queues")

func changeRuns(c *call) (any, error) {
	memory := &reservation{budget: c.api.producing, user: c.caller.Principal}
	defer memory.release()
	var body RunRequests
	if err := c.readRunBody(memory, &body); err != nil {
		return nil, err
	}
	if n := len(body.Requests); n == 0 || n > run.EntriesMax {
		return nil, invalidf("requests has %d elements; send 1 to %d", n, run.EntriesMax)
	}
	queue, requests := c.request.PathValue("topic"), make([]run.Request, len(body.Requests))
	operated := map[run.Op]int{}
	for i := range requests {
		if err := body.Requests[i].check(i); err != nil {
			return nil, err
		}
		requests[i] = body.Requests[i].request()
		if op := requests[i].Op; op == run.OpRetry || op == run.OpTerminate || op == run.OpDelete {
			operated[op]++
		}
	}
	if len(operated) > 0 {
		if err := c.require(acl.OfTopic(queue), changesRecords...); err != nil {
			return nil, err
		}
		defer c.audit("runs changed", zap.String("topic", queue), zap.Any("requests", operated))
	}
	if err := checkRepeatable(requests); err != nil {
		return nil, err
	}
	results, err := c.Runs.ChangeRuns(c.ctx, queue, requests)
	if err != nil {
		return nil, err
	}
	out := RunResults{make([]RunResult, len(results))}
	for i, r := range results {
		if r.Outcome == run.Duplicate && body.Requests[i].isUnnamed() { // This broker has repeated it.
			r.Outcome = run.Done
		}
		out.Results[i] = c.resultOf(requests[i].ID, r)
	}
	return out, nil
}

// checkRepeatable refuses a list that would start a run twice if a failover repeated it.
func checkRepeatable(requests []run.Request) error {
	isDeleted := map[string]bool{}
	for i := range requests {
		isDeleted[requests[i].ID] = isDeleted[requests[i].ID] || requests[i].Op == run.OpDelete
	}
	for i := range requests {
		if r := &requests[i]; isDeleted[r.ID] && (r.Op == run.OpStart || r.Op == run.OpSignal) {
			return invalidf("request %d is for run %.255q, which the list also deletes; send it in "+
				"another list", i, r.ID)
		}
	}
	return nil
}

// resultOf also logs a refusal of bad input, as a response with an error would.
func (c *call) resultOf(id string, r run.Result) RunResult {
	if r.Outcome == run.Invalid || r.Outcome == run.Full {
		_ = c.atLimit(problemf(kindInvalid, "a request for a run has got the result %s", r.Outcome))
	}
	return RunResult{id, r}
}

// RunCommits is the body of a request with commits.
type RunCommits struct {
	Commits []RunCommit `json:"commits"`
}

// RunCommit is what a worker stores for the run of its job.
type RunCommit struct {
	Receipt string `json:"receipt"`
	ID      string `json:"id"`
	run.Commit
}

// onCommits requires a worker's permissions, and Write because a commit can start children.
func onCommits(c *call) error {
	if err := onGroup(acl.Read)(c); err != nil {
		return err
	}
	return c.require(acl.OfTopic(c.group()), acl.Read, acl.Write)
}

func commitRuns(c *call) (any, error) {
	memory := &reservation{budget: c.api.producing, user: c.caller.Principal}
	defer memory.release()
	var body RunCommits
	if err := c.readRunBody(memory, &body); err != nil {
		return nil, err
	}
	if n := len(body.Commits); n == 0 || n > run.EntriesMax {
		return nil, invalidf("commits has %d elements; send 1 to %d", n, run.EntriesMax)
	}
	receipts, commits := pull.ReceiptsOf(c.group()), make([]queues.RunCommit, len(body.Commits))
	for i := range commits {
		one := &body.Commits[i]
		receipt, err := receipts.Parse(one.Receipt)
		if err != nil {
			return nil, problemf(kindInvalidReceipt, "commit %d: %v", i, err)
		}
		commits[i] = queues.RunCommit{Receipt: receipt, ID: one.ID, Commit: &one.Commit}
	}
	results, err := c.Runs.CommitRuns(c.ctx, c.group(), commits)
	if err != nil {
		return nil, err
	}
	out := RunResults{make([]RunResult, len(results))}
	for i, r := range results {
		out.Results[i] = c.resultOf(commits[i].ID, r)
	}
	return out, nil
}

// StepRetry has the retry settings of a workflow queue, which are the defaults of its steps.
type StepRetry struct {
	Attempts  int16   `json:"attempts"`
	BackoffMs int64   `json:"backoff_ms"`
	Factor    float64 `json:"backoff_factor"`
	MaxMs     int64   `json:"backoff_max_ms"`
	Jitter    float64 `json:"backoff_jitter"`
}

var errCompletesRun = problemf(kindRefused,
	"the job of a run cannot be completed; send a commit that suspends or ends the run")

func (c *call) isWorkflowQueue() bool { return c.Runs != nil && c.Runs.IsWorkflowQueue(c.group()) }

// checkWorkerKind keeps a worker for jobs from the runs of workflows, and the reverse. Only a
// caller that may read the topic learns what it is.
func (c *call) checkWorkerKind(wantsRuns, completes bool) error {
	switch holdsRuns := c.isWorkflowQueue(); {
	case !holdsRuns && !wantsRuns:
		return nil
	case holdsRuns && wantsRuns && !completes:
		return onCommits(c) // A worker that cannot commit would run steps in vain, and use up attempts.
	case !c.worker().MayRead(c.group()):
		return c.caller.Deny("not authorized: the request needs Read on the group and on its topic")
	case holdsRuns && wantsRuns:
		return errCompletesRun
	case holdsRuns:
		return problemf(kindRefused, "%s is a workflow queue; run its workflows with a client "+
			"library, or send runs: true", c.group())
	}
	return problemf(kindRefused, "%.255s is not a workflow queue; declare it first, or create it with "+
		"chronos queue create --workflows", c.group())
}

// addRuns adds to a response what the workers of workflows need.
func (c *call) addRuns(out *Received, jobs []pull.Job) {
	for i := range jobs {
		if r := jobs[i].Run; r != nil {
			out.Jobs[i].Run = new(runOf(r, r.Head.Due, true))
		}
	}
	if len(jobs) > 0 && jobs[0].Run != nil {
		attempts, b := c.Runs.StepRules(c.group())
		out.Retry = &StepRetry{attempts, b.FirstMs, b.Factor, b.MaxMs, b.Jitter}
	}
}
