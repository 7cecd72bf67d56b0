package runload

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// The workers have these versions, and so have all their workflows.
const (
	OldVersion = 1
	NewVersion = 2
)

const (
	children    = 2
	timerMaxMs  = 600
	attemptsMax = 2
	// paddingMax makes about half of the values too large for the index to have copies of them.
	paddingMax = 512
)

// An order stays open in its last wait unless it gets enough signals. An account never completes.
var workflows = map[string]runoracle.Workflow{
	"order": {Calls: []runoracle.Call{
		{Kind: "step", Name: "reserve", HasUndo: true},
		{Kind: "step", Name: "audit", HasUndo: true, Since: NewVersion},
		{Kind: "wait", Name: "first", IsTimed: true},
		{Kind: "undo", Name: "release"},
		{Kind: "sleep", Name: "nap"},
		{Kind: "step", Name: "charge", Beside: "insure", HasUndo: true},
		{Kind: "map", Name: "items", HasUndo: true},
		{Kind: "wait", Name: "second", IsTimed: true},
		{Kind: "step", Name: "ship"},
		{Kind: "keep"},
		{Kind: "step", Name: "mail", HasUndo: true},
		{Kind: "wait", Name: "forever"},
	}},
	"item": {Calls: []runoracle.Call{
		{Kind: "step", Name: "pack", HasUndo: true},
		{Kind: "sleep", Name: "nap"},
	}},
	"account": {Since: NewVersion, Calls: []runoracle.Call{
		{Kind: "undo", Name: "close"},
		{Kind: "wait", Name: "entry"},
		{Kind: "step", Name: "book", HasUndo: true},
		{Kind: "wait", Name: "more", IsTimed: true},
		{Kind: "restart"},
	}},
}

func chance(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }

// uniqueData returns a JSON string.
func uniqueData(rng *rand.Rand) string {
	return fmt.Sprintf(`"%016x%s"`, rng.Uint64(), strings.Repeat(".", rng.IntN(paddingMax)))
}

// attemptsOf returns the index of a step's next failure, and the number of that attempt.
// A stall gives fresh attempts to all steps.
func attemptsOf(r *runoracle.Run, name string) (index, attempt int) {
	index, attempt = 1, 1
	for _, failure := range r.All("failure") {
		if failure.Name == name {
			index, attempt = index+1, attempt+1
		}
		if failure.Field("stalled") != nil {
			attempt = 1
		}
	}
	return index, attempt
}

// isMischievous is false once the clients have stopped, so that the runs come to rest. Steps
// go on failing, which only delays that.
func (q *Queue) isMischievous(rng *rand.Rand, percent int) bool {
	return chance(rng, percent) && q.isSending.Load()
}

// attempt is the function of every step and undo. It returns the step with its fate. If the
// worker ends before that, endsWorker returns true.
func (q *Queue) attempt(
	rng *rand.Rand, job *runoracle.View, step runoracle.Step, endsWorker func(kind string) bool,
) runoracle.Step {
	stored, kind, failures := &job.Run, "step", 12
	if step.Round != job.Round {
		stored = &runoracle.Run{}
	}
	if workflows[job.Workflow].IsUndo(step.Name) {
		kind, failures = "undo", 30
	}
	var attempt int
	step.Index, attempt = attemptsOf(stored, step.Name)
	// The undo of a child has the many attempts of the queue.
	isLast := attempt >= attemptsMax && !strings.HasPrefix(step.Name, "undo items ")
	step.At, step.Fate = time.Now(), runoracle.Succeeds
	switch {
	case endsWorker(kind):
		step.Fate = ""
	case chance(rng, 2):
		step.Fate = runoracle.Refuses
	case isLast && chance(rng, 50):
		step.Fate = runoracle.Exhausts
	case !isLast && chance(rng, failures):
		step.Fate = runoracle.Fails
	}
	q.locked(func() { job.Steps = append(job.Steps, step) })
	if step.Fate == "" {
		return step
	}
	q.Note(fmt.Sprint(kind, " that ", step.Fate))
	if attempt > 1 {
		q.Note("later attempt")
	}
	if kind == "step" && q.isMischievous(rng, 4) {
		q.send(rng, &runoracle.Request{Op: "cancel", ID: rootOf(job), Sent: time.Now()})
		q.Note("cancellation during a step")
	}
	if q.isMischievous(rng, 10) { // The job lacks this signal.
		q.send(rng, &runoracle.Request{Op: "signal", ID: job.ID, Data: uniqueData(rng), Sent: time.Now()})
		q.Note("signal during a step")
	}
	return step
}

func rootOf(job *runoracle.View) string {
	if job.Parent != "" {
		return job.Parent
	}
	return job.ID
}

// noteCommit adds an attempt to commit to the history.
func (q *Queue) noteCommit(c runoracle.Commit) {
	q.locked(func() { q.history.Commits = append(q.history.Commits, c) })
	if !c.IsAcknowledged {
		return
	}
	q.Note("commit")
	if c.CancelsChildren {
		q.Note("cancellation of children")
	}
	var past []json.RawMessage
	if json.Unmarshal(c.Restart, &past) == nil && len(past) > 0 {
		q.Note("restart")
		q.locked(func() {
			if r, ok := q.keyed[string(past[len(past)-1])]; ok {
				q.forgotten = &r
			}
		})
	}
}

func lacks(job *runoracle.View) bool {
	return workflows[job.Workflow].Since > job.Worker || job.Version > job.Worker
}

// noteJob adds a job to the history.
func (q *Queue) noteJob(job *runoracle.View) {
	job.IsJob, job.Got = true, time.Now()
	late := min(job.Got.Sub(time.UnixMilli(job.DueMs)), 5*lagMax)
	q.locked(func() {
		q.history.Views = append(q.history.Views, job)
		q.lag, q.lastJob = q.lag+(late-q.lag)/8, job.Got
	})
	switch {
	case workflows[job.Workflow].Since > job.Worker:
		q.Note("job of a missing workflow")
	case lacks(job):
		q.Note("job of a missing version")
	case job.Version > 0 && job.Version < job.Worker:
		q.Note("job of an older version")
	}
}
