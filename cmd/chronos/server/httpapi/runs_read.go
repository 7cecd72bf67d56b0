package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file has the routes that read the runs of a workflow queue.

// Run is one execution of a workflow.
type Run struct {
	ID           string     `json:"id"`
	Workflow     string     `json:"workflow,omitempty"`
	Version      int32      `json:"version,omitempty"`
	Round        int64      `json:"round,omitempty"`
	State        run.State  `json:"state"`
	Parent       string     `json:"parent,omitempty"`
	OpenChildren int32      `json:"open_children,omitempty"`
	StartedMs    run.UnixMs `json:"started_ms,omitempty"`
	ChangedMs    run.UnixMs `json:"changed_ms"`
	DueMs        run.UnixMs `json:"due_ms,omitempty"`
	ExpiresMs    run.UnixMs `json:"expires_ms,omitempty"`
	IsCancelled  bool       `json:"cancelled,omitempty"`
	Reason       string     `json:"reason,omitempty"` // for a stall, a retry or a failure
	// StalledChildren is only in the response of showRun.
	StalledChildren int `json:"stalled_children,omitempty"`

	Progress json.RawMessage `json:"progress,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"` // not in a list
	// Cancellation is the reason given for it. It is not in a list.
	Cancellation json.RawMessage `json:"cancellation,omitempty"`
	// A worker's commits repeat these two.
	Revision run.Stamp `json:"revision"`
	Inputs   int64     `json:"inputs"`

	Values []run.Value `json:"values,omitempty"`
	IsCut  bool        `json:"values_cut,omitempty"`
}

func runOf(r *run.Run, now run.UnixMs, hasValues bool) Run {
	h := &r.Head
	out := Run{
		ID: h.ID, Workflow: h.Workflow, Version: h.Version, State: h.StateAt(now), Parent: h.Parent,
		OpenChildren: h.OpenChildren, StartedMs: h.StartedAt, ChangedMs: h.ChangedAt,
		IsCancelled: h.IsCancelled, Reason: h.ShownReason(), Progress: h.Progress,
		Revision: h.Revision,
		Inputs:   h.Inputs, Round: h.Round, IsCut: r.IsCut,
	}
	switch {
	case h.Due == entry.Never:
	case h.State == run.Open:
		out.DueMs = h.Due
	default:
		out.ExpiresMs = h.Due
	}
	for i := range r.Values {
		if v := &r.Values[i]; v.Kind == run.KindResult {
			out.Result = v.Data
		} else if v.Kind == run.KindCancellation {
			out.Cancellation = v.Data
		}
	}
	if hasValues {
		out.Values = r.Values
	}
	return out
}

// runLookup reads the query of showRun.
func (q query) runLookup() (l run.Lookup, wait time.Duration, err error) {
	id, waitText, values := q.param("id", false, &err), q.param("wait", false, &err),
		q.param("values", false, &err)
	switch {
	case err != nil:
		return l, 0, err
	case id == nil || len(*id) > run.NameBytesMax:
		return l, 0, invalidf("id is required, and has at most %d bytes", run.NameBytesMax)
	case values != nil && *values != "true" && *values != "false":
		return l, 0, invalidf("values is %.40q; want true or false", *values)
	case waitText != nil:
		if wait, err = timetext.ParseDelay(*waitText); err != nil {
			return l, 0, invalidf("wait %v", err)
		}
	}
	return run.Lookup{ID: *id, WantsAll: values != nil && *values == "true"}, min(wait, waitMax), nil
}

func showRun(c *call) (any, error) {
	l, wait, err := c.query.runLookup()
	if err != nil {
		return nil, err
	}
	if c.Runs == nil {
		return nil, errNoRuns
	}
	if wait > 0 {
		ended, err := c.awaitRuns([]run.Lookup{l}, wait)
		if err != nil {
			return nil, err
		}
		if len(ended) > 0 {
			return c.shownRun(ended[0], l)
		}
	}
	r, err := c.Runs.GetRun(c.ctx, c.request.PathValue("topic"), l)
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, problemf(kindUnknownRun, "the queue has no run %q; it has not started, or has "+
			"expired", l.ID)
	}
	return c.shownRun(r, l)
}

// shownRun counts the stalled children at the read, so that no stall has to change a parent.
func (c *call) shownRun(r *run.Run, l run.Lookup) (any, error) {
	out := runOf(r, c.now(), l.WantsAll)
	q := run.Query{Parent: l.ID, State: run.Stalled, Limit: run.EntriesMax}
	for isLast := out.OpenChildren == 0; !isLast; {
		page, err := c.Runs.ListRuns(c.ctx, c.request.PathValue("topic"), 0, q)
		if err != nil {
			return nil, err
		}
		out.StalledChildren += len(page.Heads)
		q.From, isLast = page.From, page.IsLast
	}
	return out, nil
}

func (c *call) awaitRuns(lookups []run.Lookup, wait time.Duration) (ended []*run.Run, _ error) {
	// The server's write timeout began with the request. A test's recorder has no deadlines.
	deadline := clock.Real().Now().Add(wait + requestTimeout + sendTimeout)
	_ = http.NewResponseController(c.writer).SetWriteDeadline(deadline)
	err := c.Workers.AsPoll(c.ctx, c.caller.Principal, func(ctx context.Context) (err error) {
		ended, err = c.Runs.AwaitRuns(ctx, c.request.PathValue("topic"), lookups, wait)
		return err
	})
	return ended, c.pullProblem(err)
}

// RunWait is the body of a request that waits for the first of some runs to end.
type RunWait struct {
	IDs  []string `json:"ids"`
	Wait span     `json:"wait"`
}

// awaitedMax is small, because a client names the other runs again after each result.
const awaitedMax = 100

func waitForRuns(c *call) (any, error) {
	if c.Runs == nil {
		return nil, errNoRuns
	}
	var body RunWait
	if err := c.readPullBody(&body); err != nil {
		return nil, err
	}
	if n := len(body.IDs); n == 0 || n > awaitedMax {
		return nil, invalidf("ids has %d elements; send 1 to %d", n, awaitedMax)
	}
	var lookups []run.Lookup
	for _, id := range slices.Compact(slices.Sorted(slices.Values(body.IDs))) {
		if id == "" || len(id) > run.NameBytesMax {
			return nil, invalidf("the ID %.40q has %d bytes; want 1 to %d", id, len(id), run.NameBytesMax)
		}
		lookups = append(lookups, run.Lookup{ID: id})
	}
	ended, err := c.awaitRuns(lookups, min(time.Duration(body.Wait), waitMax))
	out, now := RunList{Runs: make([]Run, len(ended))}, c.now()
	for i, r := range ended {
		out.Runs[i] = runOf(r, now, false)
	}
	return out, err
}

// RunList is a page of runs.
type RunList struct {
	Runs []Run `json:"runs"`
	// Next is the cursor of the following page. Even an empty page may have one.
	Next string `json:"next_cursor,omitempty"`
}

var runsQuery = []string{"state", "workflow", "version", "parent", "id_prefix", "limit", "cursor"}

const runsPerPage = 100

// runs reads the query of listRuns. A cursor is a partition (4 bytes), and run.Query.From.
func (q query) runs() (first int32, out run.Query, err error) {
	text := func(name string) string {
		if p := q.param(name, false, &err); p != nil {
			return *p
		}
		return ""
	}
	number := func(name string, fallback, limit int) int {
		given := text(name)
		n, parseErr := strconv.Atoi(given)
		if given == "" {
			return fallback
		} else if err == nil && (parseErr != nil || n < 1 || n > limit) {
			err = invalidf("%s is %.40q; want 1 to %d", name, given, limit)
		}
		return n
	}
	out = run.Query{
		State: run.State(text("state")), Workflow: text("workflow"), Parent: text("parent"),
		Prefix: text("id_prefix"), Version: int32(number("version", 0, 1<<31-1)),
		Limit: number("limit", runsPerPage, run.EntriesMax),
	}
	cursor, cursorErr := base64.RawURLEncoding.DecodeString(text("cursor"))
	switch {
	case err != nil:
	case out.State != "" && !out.State.IsShown():
		err = invalidf("state is %.40q; want unstarted, waiting, active, stalled, completed, failed, "+
			"cancelled or terminated", out.State)
	case cursorErr != nil || len(cursor) > 0 && (len(cursor) <= 4 || cursor[0] >= 0x80):
		err = invalidf("the cursor is invalid; send next_cursor as it was received")
	case len(cursor) > 0:
		first, out.From = int32(binary.BigEndian.Uint32(cursor)), cursor[4:]
	}
	return first, out, err
}

func listRuns(c *call) (any, error) {
	first, q, err := c.query.runs()
	if err != nil {
		return nil, err
	}
	if c.Runs == nil {
		return nil, errNoRuns
	}
	page, err := c.Runs.ListRuns(c.ctx, c.request.PathValue("topic"), first, q)
	if err != nil {
		return nil, err
	}
	out, now := RunList{Runs: make([]Run, len(page.Heads))}, c.now()
	for i := range page.Heads {
		out.Runs[i] = runOf(&run.Run{Head: page.Heads[i]}, now, false)
	}
	if !page.IsLast {
		cursor := binary.BigEndian.AppendUint32(nil, uint32(page.Partition))
		out.Next = base64.RawURLEncoding.EncodeToString(append(cursor, page.From...))
	}
	return out, nil
}

// RunCounts has the number of a queue's runs by state. Waiting and active runs count as open.
type RunCounts struct {
	Counts map[run.State]int64 `json:"counts"`
}

func countRuns(c *call) (any, error) {
	if c.Runs == nil {
		return nil, errNoRuns
	}
	counts, err := c.Runs.CountRuns(c.ctx, c.request.PathValue("topic"))
	out := RunCounts{map[run.State]int64{}}
	for _, state := range run.States {
		out.Counts[state] = counts.Of(state)
	}
	return out, err
}
