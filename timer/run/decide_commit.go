package run

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// commit stores all of a worker's commit, or nothing. The revision is the fence: a lock can expire
// after it was checked, and two workers could otherwise take different branches.
func (x *decision) commit(d *draft, c *Commit) Result {
	if d.State != Open || d.Turn == (Stamp{}) || d.Revision != c.Revision {
		return d.answer(Lost, "has changed since the worker got it")
	}
	if c.Restart != nil {
		return x.restart(d, c)
	}
	if err := x.checkCommit(d, c); err != nil {
		return Result{Outcome: Invalid, Detail: fmt.Sprintf("run %q: %v", d.ID, err)}
	}
	x.touch(d)
	if c.Failure != "" { // It must not store a version, because the worker may lack the workflow.
		d.Reason = fmt.Sprintf("%s%.*s", turnFailed, failureRunesMax, c.Failure)
		// This response comes too late for the worker's decision, so only its job can have told it.
		d.isCancellationUntold = d.isCancellationUntold && c.Inputs != d.Inputs
		return Result{Outcome: Done, Revision: d.Revision, IsCancelled: d.IsCancelled}
	}
	if strings.HasPrefix(d.Reason, turnFailed) {
		d.Reason = ""
	}
	turn := d.Turn
	d.Revision, d.Version, d.IsDelayed = x.Stamp, cmp.Or(d.Version, c.Version, 1), false
	for i := range c.Values {
		x.add(d, Value{Label: c.Values[i].label(), Data: c.Values[i].Data})
		d.noteAttempt(&c.Values[i])
	}
	if c.Progress != nil {
		d.Progress = c.Progress
	}
	for i := range c.Children {
		x.startChildren(d, &c.Children[i])
	}
	if c.CancelsChildren {
		x.cancelChildren(d)
	}
	if c.End != nil {
		x.end(d, c.End.State, x.resultOf(d, c.End))
	} else if c.Suspend != nil {
		x.suspend(d, c)
	}
	return x.committed(d, turn)
}

// committed stalls a run that a stored commit of a turn has filled, and returns the result.
func (x *decision) committed(d *draft, turn Stamp) Result {
	r := done
	d.isCancellationUntold = false
	if d.State == Open && d.isOverfull() {
		x.stallIfOverfull(d, d.added[len(d.added)-1].Label)
		r = d.answer(Full, "is stalled: %s", d.Reason)
	}
	r.Revision, r.IsCancelled, r.EndsTurn = d.Revision, d.IsCancelled, d.Turn != turn
	return r
}

const (
	turnFailed = "the last turn has failed: "
	// turnLeft begins the failure of a worker that lacks the run's workflow or version.
	turnLeft = "the run is left to another worker: "
)

// ShownReason returns the reason that users see. The stored one marks each run that is blocked in
// the same way, which all releases know.
func (h *Head) ShownReason() string {
	if strings.HasPrefix(h.Reason, turnFailed+turnLeft) {
		return h.Reason[len(turnFailed):]
	}
	return h.Reason
}

// resultOf gives a cancelled run the reason for that, unless it has a result of its own.
func (x *decision) resultOf(d *draft, e *End) json.RawMessage {
	if e.State != Cancelled || len(e.Data) > 0 {
		return e.Data
	}
	cancellation, _ := x.find(d, Label{Kind: KindCancellation})
	return cancellation.Data
}

// noteAttempt makes a step's latest failure the run's reason, until that step has its outcome, or
// the undos begin, after which it gets no further attempt.
func (d *draft) noteAttempt(v *NewValue) {
	if v.Call != CallStep || v.Kind != KindFailure && d.Reason == "" {
		return
	}
	prefix := StepFailed(v.Name)
	if v.Kind == KindOutcome && strings.HasPrefix(d.Reason, prefix) || v.Name == EndName {
		d.Reason = ""
	} else if v.Kind == KindFailure {
		if text := errorOf(v.Data); text != "" {
			d.Reason = prefix + text
		}
	}
}

// StepFailed returns the beginning of a run's reason while one of its steps is retried.
func StepFailed(name string) string { return fmt.Sprintf("step %q has failed: ", name) }

// errorOf returns the beginning of the error in a failure or a result, or "" if it has none.
func errorOf(data json.RawMessage) string {
	var failure struct {
		Error string `json:"error"`
	}
	_ = json.Unmarshal(data, &failure) // A worker may store any JSON.
	return fmt.Sprintf("%.*s", failureRunesMax, failure.Error)
}

// failureRunesMax keeps a head small. The value has the whole error.
const failureRunesMax = 500

func (x *decision) checkCommit(d *draft, c *Commit) error {
	isListed := map[Label]bool{}
	for _, l := range c.labels() {
		if _, isStored := x.find(d, l); isStored || isListed[l] {
			return fmt.Errorf("%s already has that value; give each call a name of its own", l.describe())
		}
		isListed[l] = true
	}
	if n := int(d.OpenChildren) + c.childCount(); n > OpenChildrenMax {
		return fmt.Errorf("%s would make %d children open, and the limit is %d; start them in parts",
			c.Children[0].label().describe(), n, OpenChildrenMax)
	}
	for _, t := range c.timers() {
		if t.AfterMs <= x.MaxDelayMs {
			continue
		}
		if _, isStored := x.find(d, t.label()); !isStored {
			return fmt.Errorf("%s would wait for %d ms, and chronos.schedule.max.delay.ms is %d",
				t.label().describe(), t.AfterMs, x.MaxDelayMs)
		}
	}
	return x.checkChildren(d, c)
}

// checkChildren refuses groups that overlap. A child that has ended may have expired since, but its
// parent has its result.
func (x *decision) checkChildren(d *draft, c *Commit) error {
	if len(c.Children) == 0 {
		return nil
	}
	prefix, isListed := childPrefix(&d.Head, x.Partition), map[Label]bool{}
	for _, group := range c.Children {
		for i := range int32(len(group.Data)) {
			l := Label{Kind: KindChild, Call: CallMap, Name: group.Name, Index: group.Index + i}
			_, hasEnded := x.find(d, l)
			if hasEnded || isListed[l] || x.load(childID(prefix, d.ID, l.Name, l.Index)).exists() {
				return fmt.Errorf("%s has already started its child %d", l.describe(), l.Index)
			}
			isListed[l] = true
		}
	}
	return nil
}

func (x *decision) startChildren(d *draft, group *Children) {
	x.add(d, Value{Label: group.label(), Data: strconv.AppendInt(nil, int64(len(group.Data)), 10)})
	prefix := childPrefix(&d.Head, x.Partition)
	for i, data := range group.Data {
		index := group.Index + int32(i)
		child := x.load(childID(prefix, d.ID, group.Name, index))
		child.Parent, child.Call, child.Index = d.ID, group.Name, index
		x.begin(child, group.Workflow, data, x.Now)
		d.OpenChildren++
	}
}

// suspend stores each deadline once, so that no replay moves it.
func (x *decision) suspend(d *draft, c *Commit) {
	due := entry.Never
	for _, t := range c.Suspend.Timers {
		deadline := int64(x.Now) + t.AfterMs
		if v, isStored := x.find(d, t.label()); isStored {
			var err error
			deadline, err = strconv.ParseInt(string(v.Data), 10, 64)
			x.err = cmp.Or(x.err, err)
		} else {
			x.add(d, Value{Label: t.label(), Data: strconv.AppendInt(nil, deadline, 10)})
		}
		due = min(due, UnixMs(deadline))
	}
	if d.Inputs != c.Inputs { // The worker has not seen them all.
		due = x.Now
	}
	x.setTurn(d, due)
}
