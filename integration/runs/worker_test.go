package runs

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

const (
	workers     = 8
	children    = 2
	timerMaxMs  = 600
	attemptsMax = 3
	// paddingMax makes about half of the values too large for the index to have copies of them.
	paddingMax = 512
)

var null = json.RawMessage("null")

// uniqueData returns a JSON string.
func uniqueData(rng *rand.Rand) string {
	return fmt.Sprintf(`"%016x%s"`, rng.Uint64(), strings.Repeat(".", rng.IntN(paddingMax)))
}

type call struct{ kind, name string }

// An order stays open in its last wait unless it gets enough signals.
var workflows = map[string][]call{
	"order": {
		{"step", "reserve"},
		{"wait", "first"},
		{"sleep", "nap"},
		{"step", "charge"},
		{"map", "items"},
		{"wait", "second"},
		{"step", "ship"},
		{"wait", "forever"},
	},
	"item": {{"step", "pack"}, {"sleep", "nap"}},
}

// commit is the next thing that a workflow stores.
type commit struct {
	fields object
	values []runoracle.Value
	timers []runoracle.Timer
	step   *runoracle.Step
}

func (c commit) endsTurn() bool { return c.fields["suspend"] != nil || c.fields["end"] != nil }

func outcome(c call, data json.RawMessage) commit {
	values := []runoracle.Value{{Kind: "outcome", Call: c.kind, Name: c.name, Data: data}}
	return commit{fields: object{"values": values}, values: values}
}

func suspension(timers ...runoracle.Timer) commit {
	return commit{fields: object{"suspend": object{"timers": timers}}, timers: timers}
}

func step(rng *rand.Rand, s runoracle.Step) commit {
	c := outcome(call{"step", s.Name}, json.RawMessage(uniqueData(rng)))
	c.step = &s
	return c
}

// attempt runs a step, which may fail, or sleeps through its backoff.
func attempt(rng *rand.Rand, r *runoracle.Run, name string) commit {
	index := 1
	for r.FindAt("failure", name, index) != nil {
		index++
	}
	backoff := runoracle.Timer{Call: "step", Name: name, Index: index, AfterMs: 1 + rng.Int64N(timerMaxMs)}
	if last := r.FindAt("deadline", name, index-1); last != nil && last.Int() > r.DueMs {
		backoff.Index--
		return suspension(backoff)
	}
	c := step(rng, runoracle.Step{Name: name, Index: index})
	if index < attemptsMax && chance(rng, 15) {
		c.values[0].Kind, c.values[0].Index, c.timers = "failure", index, []runoracle.Timer{backoff}
		c.fields["suspend"] = object{"timers": c.timers}
	}
	return c
}

// replay is the code of all workflows.
func replay(rng *rand.Rand, r *runoracle.Run) commit {
	end := func(state string) commit {
		return commit{fields: object{"end": object{"state": state, "data": r.Find("data", "").Data}}}
	}
	switch {
	case r.IsCancelled && r.OpenChildren > 0 && chance(rng, 50): // Otherwise the end cancels them.
		join := suspension()
		join.fields["cancel_children"] = true
		return join
	case r.IsCancelled && r.Find("outcome", "undo") == nil:
		return step(rng, runoracle.Step{Name: "undo", IsCompensation: true})
	case r.IsCancelled:
		return end("cancelled")
	}
	for _, c := range workflows[r.Workflow] {
		if r.Find("outcome", c.name) == nil {
			return perform(rng, r, c)
		}
	}
	return end("completed")
}

func perform(rng *rand.Rand, r *runoracle.Run, c call) commit {
	signals, deadline := r.All("signal"), r.Find("deadline", c.name)
	switch {
	case c.kind == "step":
		return attempt(rng, r, c.name)
	case c.kind == "map" && r.Find("children", c.name) == nil:
		var data []json.RawMessage
		for range children {
			data = append(data, json.RawMessage(uniqueData(rng)))
		}
		next := suspension()
		next.fields["children"] = []object{{"name": c.name, "workflow": "item", "data": data}}
		next.fields["cancel_children"] = chance(rng, 20)
		return next
	case c.kind == "map" && r.OpenChildren == 0:
		return outcome(c, null)
	case c.kind == "wait" && r.Consumed() < len(signals):
		return outcome(c, signals[r.Consumed()].Data)
	case c.kind == "map" || c.name == "forever":
		return suspension()
	case deadline != nil && deadline.Int() <= r.DueMs:
		return outcome(c, null)
	}
	// Each replay asks for another duration, and only the first may count.
	return suspension(runoracle.Timer{Call: c.kind, Name: c.name, AfterMs: 1 + rng.Int64N(timerMaxMs)})
}

type job struct {
	Receipt string
	Offset  int64
	Run     runoracle.Run
}

// work takes one turn, if there is a job.
func (q *queue) work(ctx context.Context, rng *rand.Rand) {
	q.turns.RLock()
	defer q.turns.RUnlock()
	var got struct{ Jobs []job }
	var asked time.Time
	_ = harness.Eventually(requestMax, func() error { // The caller tries again.
		asked = time.Now()
		err := q.call(ctx, q.anyBroker(rng), "POST /shares/{}/receive", object{"runs": true, "wait": "200ms"}, &got)
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	for _, j := range got.Jobs {
		view := &runoracle.View{Run: j.Run, Asked: asked, Got: time.Now(), IsJob: true, Offset: j.Offset}
		thaw := func() {}
		q.locked(func() {
			q.history.Views = append(q.history.Views, view)
			if late := q.frozen[view.ID]; late != nil {
				thaw = late
				delete(q.frozen, view.ID)
			}
		})
		// Before this worker's first commit, only the lock can refuse the late one.
		if chance(rng, 50) {
			thaw()
			thaw = func() {}
		}
		q.takeTurn(ctx, rng, j, view)
		thaw()
	}
}

func (q *queue) takeTurn(ctx context.Context, rng *rand.Rand, j job, view *runoracle.View) {
	j.Run.Values = slices.Clone(j.Run.Values)
	for {
		if q.isMischievous(rng, 1) {
			q.fail(ctx, rng, &j)
			return
		}
		c := replay(rng, &j.Run)
		if c.step != nil {
			q.locked(func() { view.Steps = append(view.Steps, *c.step) })
		}
		if q.isMischievous(rng, 5) { // The job lacks this signal.
			q.send(rng, &runoracle.Request{Op: "signal", ID: view.ID, Data: uniqueData(rng), Sent: time.Now()})
			q.note("signal during a turn")
		}
		if q.history.HasFaults && q.isMischievous(rng, 2) {
			s := q.anyBroker(rng)
			q.locked(func() {
				q.frozen[view.ID] = func() {
					if q.commit(ctx, s, &j, view, c) == nil {
						q.note("late commit")
					}
				}
			})
			return
		}
		before := j
		_ = harness.Eventually(requestMax, func() error { // The lock expires if this fails.
			if err := q.commit(ctx, q.anyBroker(rng), &j, view, c); ctx.Err() == nil {
				return err
			}
			return nil
		})
		if j.Run.Revision == before.Run.Revision { // The deferral fails if the lock is lost too.
			_ = q.call(ctx, q.anyBroker(rng), "POST /shares/{}/defer", object{"receipt": j.Receipt, "in": "1ms"}, nil)
			return
		}
		if c.endsTurn() {
			return
		}
		if q.isMischievous(rng, 5) { // Like a commit whose lock was checked before it expired.
			_ = q.commit(ctx, q.anyBroker(rng), &before, view, outcome(call{"step", "other branch"}, null))
			q.note("commit of an old revision")
		}
		j.Run.Values = append(j.Run.Values, c.values...)
	}
}

// isMischievous is false once the load has ended, so that the runs come to rest.
func (q *queue) isMischievous(rng *rand.Rand, percent int) bool {
	return chance(rng, percent) && q.load.sending.Err() == nil
}

// fail stalls the run. The job returns if the request is lost.
func (q *queue) fail(ctx context.Context, rng *rand.Rand, j *job) {
	q.record(runoracle.Unknown, &runoracle.Request{Op: "fail", ID: j.Run.ID, Sent: time.Now()})
	_ = q.call(ctx, q.anyBroker(rng), "POST /shares/{}/fail", object{"receipt": j.Receipt, "final": true}, nil)
}

// commit changes the job's revision if the commit is stored.
func (q *queue) commit(ctx context.Context, s *harness.Server, j *job, view *runoracle.View, c commit) error {
	c.fields["receipt"], c.fields["id"] = j.Receipt, j.Run.ID
	c.fields["revision"], c.fields["inputs"] = j.Run.Revision, j.Run.Inputs
	seen := runoracle.Commit{
		Job: view, Values: c.values, Timers: c.timers, Revision: j.Run.Revision, Sent: time.Now(),
		Suspends: c.fields["suspend"] != nil, CancelsChildren: c.fields["cancel_children"] == true,
	}
	var got results
	err := q.call(ctx, s, "POST /shares/{}/commit", object{"commits": []object{c.fields}}, &got)
	seen.Answered = time.Now()
	if err == nil {
		switch r := got.Results[0]; r.Result {
		case "done":
			seen.IsAcknowledged, seen.NewRevision, j.Run.Revision = true, r.Revision, r.Revision
			q.note("commit")
			if seen.CancelsChildren {
				q.note("cancellation of children")
			}
			if c.step != nil && c.step.Index > 1 {
				q.note("later attempt")
			}
		case "lost":
			q.note("lost commit")
		default:
			q.t.Errorf("a commit of run %s has got %+v", view.ID, r)
		}
	}
	q.locked(func() { q.history.Commits = append(q.history.Commits, seen) })
	return err
}
