package runload

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// Of the workers, rolledWorkers change their version now and then.
const workers, rolledWorkers = 8, 3

// Job is a job as a poll returns it.
type Job struct {
	Receipt string
	Offset  int64
	Run     runoracle.Run
}

type worker struct {
	*Queue
	rng      *rand.Rand
	version  int
	isRolled bool
}

// work takes one turn, if there is a job.
func (w *worker) work(ctx context.Context) {
	w.turns.RLock()
	defer w.turns.RUnlock()
	if w.isRolled && w.isMischievous(w.rng, 3) {
		w.version = OldVersion + NewVersion - w.version
		w.Note("deploy")
	}
	var got struct{ Jobs []Job }
	var asked time.Time
	_ = harness.Eventually(requestMax, func() error { // The caller tries again.
		asked = time.Now()
		poll := object{"runs": true, "wait": "200ms"}
		err := w.Call(ctx, w.anyBroker(w.rng), "POST /shares/{}/receive", poll, &got)
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	for _, j := range got.Jobs {
		view := &runoracle.View{Run: j.Run, Asked: asked, Offset: j.Offset, Worker: w.version}
		w.noteJob(view)
		thaw := func() {}
		w.locked(func() {
			if late := w.frozen[view.ID]; late != nil {
				thaw = late
				delete(w.frozen, view.ID)
			}
		})
		// Before this worker's first commit, only the lock can refuse the late one.
		if chance(w.rng, 50) {
			thaw()
			thaw = func() {}
		}
		if lacks(view) {
			w.refuse(ctx, &j)
		} else {
			j.Run.Version = cmp.Or(j.Run.Version, w.version)
			for w.advance(ctx, &j, view) {
			}
		}
		thaw()
	}
}

// settle leaves the job to its lock if the request fails.
func (w *worker) settle(ctx context.Context, route string, body object) {
	_ = w.Call(ctx, w.anyBroker(w.rng), "POST /shares/{}/"+route, body, nil)
}

func (w *worker) refuse(ctx context.Context, j *Job) {
	w.settle(ctx, "commit", object{"commits": []object{{
		"receipt": j.Receipt, "id": j.Run.ID, "revision": j.Run.Revision, "inputs": j.Run.Inputs,
		"failure": "this worker is too old",
	}}})
	w.settle(ctx, "defer", object{"receipt": j.Receipt, "in": "20ms"})
}

func (w *worker) stall(ctx context.Context, j *Job) {
	w.record(runoracle.Unknown, &runoracle.Request{Op: "fail", ID: j.Run.ID, Sent: time.Now()})
	w.settle(ctx, "fail", object{"receipt": j.Receipt, "final": true})
}

// advance makes one commit, and reports whether the turn goes on.
func (w *worker) advance(ctx context.Context, j *Job, view *runoracle.View) bool {
	if w.isMischievous(w.rng, 1) { // The workflow has a bug.
		w.stall(ctx, j)
		return false
	}
	c := nextCommit(w.rng, &j.Run)
	if c.step != nil {
		step := w.attempt(w.rng, view, *c.step, func(string) bool { return false })
		c = commitOf(w.rng, step, workflows[view.Workflow].IsUndo(step.Name))
	}
	if c.Suspends && w.isMischievous(w.rng, 5) { // The job lacks this signal.
		signal := &runoracle.Request{Op: "signal", ID: view.ID, Data: uniqueData(w.rng), Sent: time.Now()}
		w.send(w.rng, signal)
		w.Note("signal before a suspension")
	}
	if w.HasFaults && w.isMischievous(w.rng, 2) {
		w.freeze(ctx, j, view, c)
		return false
	}
	before := *j
	_ = harness.Eventually(requestMax, func() error { // The lock expires if this fails.
		if err := w.commit(ctx, w.anyBroker(w.rng), j, view, c); ctx.Err() == nil {
			return err
		}
		return nil
	})
	switch {
	case j.Run.Revision == before.Run.Revision:
		w.settle(ctx, "defer", object{"receipt": j.Receipt, "in": "1ms"})
		return false
	case c.stalls:
		w.stall(ctx, j)
		return false
	case c.Suspends || c.End != "":
		return false
	}
	if w.isMischievous(w.rng, 5) { // Like a commit whose lock was checked before it expired.
		other := stored("outcome", "step", "other branch", "{}")
		_ = w.commit(ctx, w.anyBroker(w.rng), &before, view, other)
		w.Note("commit of an old revision")
	}
	c.apply(&j.Run)
	if j.Run.IsCancelled && !before.Run.IsCancelled && c.declares() { // Its step will never begin.
		unneeded := stored("outcome", "step", c.Values[0].Name, `{"cancelled":true}`)
		revision := j.Run.Revision
		if w.commit(ctx, w.anyBroker(w.rng), j, view, unneeded) != nil || j.Run.Revision == revision {
			return false // The lock expires.
		}
		unneeded.apply(&j.Run)
	}
	return true
}

func (c *commit) declares() bool {
	return len(c.Values) > 0 && c.Values[0].Kind == "waiting" &&
		strings.HasPrefix(c.Values[0].Name, "undo ")
}

// freeze leaves a commit to the next worker that gets the run.
func (w *worker) freeze(ctx context.Context, j *Job, view *runoracle.View, c commit) {
	addr := w.anyBroker(w.rng)
	w.locked(func() {
		w.frozen[view.ID] = func() {
			if w.commit(ctx, addr, j, view, c) == nil {
				w.Note("late commit")
			}
		}
	})
}

// commit changes the job's revision if the commit is stored.
func (q *Queue) commit(
	ctx context.Context, addr string, j *Job, view *runoracle.View, c commit,
) error {
	fields := object{
		"receipt": j.Receipt, "id": j.Run.ID, "revision": j.Run.Revision, "inputs": j.Run.Inputs,
		"version": j.Run.Version, "values": c.Values, "cancel_children": c.CancelsChildren,
	}
	maps.Copy(fields, c.fields)
	if c.Suspends {
		fields["suspend"] = object{"timers": c.Timers}
	} else if c.End != "" {
		fields["end"] = object{"state": c.End, "data": j.Run.Find("data", "").Data}
	}
	seen := c.Commit
	seen.Job, seen.Round, seen.Revision, seen.Sent = view, j.Run.Round, j.Run.Revision, time.Now()
	var got Results
	err := q.Call(ctx, addr, "POST /shares/{}/commit", object{"commits": []object{fields}}, &got)
	seen.Answered = time.Now()
	if err == nil {
		q.noteResult(&seen, got.Results[0])
	}
	if seen.IsAcknowledged {
		j.Run.Revision, j.Run.IsCancelled = seen.NewRevision, seen.ReportsCancellation
	}
	q.noteCommit(seen)
	return err
}

func (q *Queue) noteResult(c *runoracle.Commit, r Result) {
	switch r.Result {
	case "done":
		c.IsAcknowledged, c.NewRevision, c.ReportsCancellation = true, r.Revision, r.Cancelled
	case "lost":
		q.Note("lost commit")
	default:
		q.t.Errorf("a commit of run %s has got %+v", c.Job.ID, r)
	}
}
