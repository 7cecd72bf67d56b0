package runload

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// commit is the next thing that a worker does.
type commit struct {
	runoracle.Commit
	fields object // those that Commit lacks
	// step is to run first. Its fate decides what is stored.
	step *runoracle.Step
	// stalls means that the job then fails.
	stalls bool
}

func stored(kind, call, name, data string) commit {
	v := runoracle.Value{Kind: kind, Call: call, Name: name, Data: json.RawMessage(data)}
	return commit{Values: []runoracle.Value{v}}
}

func suspension(timers ...runoracle.Timer) commit { return commit{Suspends: true, Timers: timers} }

// replay is one call of a workflow's function, with the rules of a client library. It runs
// concurrent steps one after the other.
type replay struct {
	*runoracle.Run
	rng   *rand.Rand
	undos []runoracle.Step // in the order of their declarations
	// end is the state in which the function has ended.
	end string
}

func nextCommit(rng *rand.Rand, r *runoracle.Run) commit {
	p := &replay{Run: r, rng: rng}
	for _, c := range workflows[r.Workflow].CallsOf(r.Version) {
		if next, isNeeded := p.call(c); isNeeded {
			return next
		}
		if p.end != "" {
			return p.undo()
		}
	}
	return commit{End: "completed"}
}

func (p *replay) call(c runoracle.Call) (next commit, isNeeded bool) {
	switch c.Kind {
	case "undo":
		p.undos = append(p.undos, runoracle.Step{Name: c.Name})
	case "keep":
		p.undos = nil
	case "restart":
		return p.restart(), true
	case "map":
		return p.join(c)
	case "step":
		for _, name := range c.Names() {
			if p.end == "" && !isNeeded {
				next, isNeeded = p.step(name, c.HasUndo)
			}
		}
	default:
		return p.wait(c)
	}
	return next, isNeeded
}

func (p *replay) step(name string, hasUndo bool) (next commit, isNeeded bool) {
	outcome, isDeclared := p.Find("outcome", name), p.Find("waiting", "undo "+name) != nil
	if isDeclared {
		p.undos = append(p.undos, runoracle.Step{Name: "undo " + name, Argument: outcome.Field("value")})
	}
	switch {
	case outcome.Field("error") != nil:
		p.end = "failed"
	case outcome != nil:
	case p.IsCancelled:
		p.end = "cancelled"
	case hasUndo && !isDeclared:
		return stored("waiting", "step", "undo "+name, "null"), true
	default:
		return p.attempt(runoracle.Step{Name: name}), true
	}
	return next, false
}

// attempt runs a step, or sleeps through its backoff.
func (p *replay) attempt(step runoracle.Step) commit {
	index, _ := attemptsOf(p.Run, step.Name)
	if last := p.FindAt("deadline", step.Name, index-1); last != nil && last.Int() > p.DueMs {
		return suspension(timer(p.rng, "step", step.Name, index-1))
	}
	step.Round = p.Round
	return commit{step: &step}
}

// timer has another duration in each replay, and only the first may count.
func timer(rng *rand.Rand, call, name string, index int) runoracle.Timer {
	return runoracle.Timer{Call: call, Name: name, Index: index, AfterMs: 1 + rng.Int64N(timerMaxMs)}
}

// commitOf returns what follows an attempt.
func commitOf(rng *rand.Rand, step runoracle.Step, isUndo bool) (c commit) {
	switch {
	case step.Fate == runoracle.Succeeds:
		return stored("outcome", "step", step.Name, `{"value":`+uniqueData(rng)+`}`)
	case step.Fate == runoracle.Fails:
		c = stored("failure", "step", step.Name, `{"error":"no"}`)
		c.Suspends, c.Timers = true, []runoracle.Timer{timer(rng, "step", step.Name, step.Index)}
	case isUndo:
		return commit{stalls: true}
	case step.Fate == runoracle.Refuses:
		return stored("outcome", "step", step.Name, `{"error":"never"}`)
	default:
		c = stored("failure", "step", step.Name, `{"error":"no","stalled":true}`)
		c.stalls = true
	}
	c.Values[0].Index = step.Index
	return c
}

// wait is also a sleep.
func (p *replay) wait(c runoracle.Call) (next commit, isNeeded bool) {
	if p.Find("outcome", c.Name) != nil {
		return next, false
	}
	stop := p.Find("cancellation", "")
	if left := p.All("signal")[p.Consumed():]; c.Kind == "wait" && len(left) > 0 {
		if stop == nil || left[0].Sequence < stop.Sequence {
			return stored("outcome", c.Kind, c.Name, fmt.Sprintf(`{"signal":%d}`, left[0].Sequence)), true
		}
	}
	switch deadline := p.Find("deadline", c.Name); {
	case p.IsCancelled && stop == nil && c.Kind == "wait": // The job may lack an earlier signal too.
		return suspension(), true
	case p.IsCancelled:
		p.end = "cancelled"
		return next, false
	case c.Kind == "wait" && !c.IsTimed:
		return suspension(), true
	case deadline != nil && deadline.Int() <= p.DueMs:
		return stored("outcome", c.Kind, c.Name, "{}"), true
	}
	return suspension(timer(p.rng, c.Kind, c.Name, 0)), true
}

func (p *replay) join(c runoracle.Call) (next commit, isNeeded bool) {
	next, isJoined := suspension(), p.Find("outcome", c.Name) != nil
	switch {
	case p.OpenChildren > 0:
		next.CancelsChildren = p.IsCancelled
		return next, true
	case p.IsCancelled && !isJoined:
		p.end = "cancelled"
	case p.Find("children", c.Name) == nil:
		var data []json.RawMessage
		for range children {
			data = append(data, json.RawMessage(uniqueData(p.rng)))
		}
		next.fields = object{"children": []object{{"name": c.Name, "workflow": "item", "data": data}}}
		next.CancelsChildren = chance(p.rng, 10)
		return next, true
	case !isJoined:
		return stored("outcome", c.Kind, c.Name, "{}"), true
	}
	for _, child := range p.All("child") {
		if child.State != "completed" {
			p.end = cmp.Or(p.end, "failed")
		} else if c.HasUndo {
			name := fmt.Sprint("undo ", c.Name, " ", child.Index)
			p.undos = append(p.undos, runoracle.Step{Name: name, Argument: child.Data})
		}
	}
	return next, false
}

func (p *replay) undo() commit {
	for _, u := range slices.Backward(p.undos) {
		switch {
		case p.Find("outcome", u.Name) != nil:
		case p.Find("waiting", runoracle.EndStep) == nil:
			return stored("waiting", "step", runoracle.EndStep, fmt.Sprintf(`{"state":%q}`, p.end))
		default:
			return p.attempt(u)
		}
	}
	return commit{End: p.end}
}

func (p *replay) restart() commit {
	past, consumed := p.Past(), []object{}
	for _, v := range p.All("signal")[:p.Consumed()] {
		past, consumed = append(past, v.Data), append(consumed, object{"name": v.Name, "key": v.Key})
	}
	data, _ := json.Marshal(past) // The server has accepted each element.
	restart := object{"data": json.RawMessage(data), "consumed": consumed}
	return commit{Restart: data, fields: object{"restart": restart}}
}

// apply changes a worker's copy of its run as a stored commit has changed the run.
func (c *commit) apply(r *runoracle.Run) {
	r.Values = slices.Concat(r.Values, c.Values)
	if c.Restart != nil {
		data := []runoracle.Value{{Kind: "data", Data: c.Restart}}
		r.Values = slices.Concat(r.All("signal")[r.Consumed():], r.All("cancellation"), data)
		r.Round++
	}
}
