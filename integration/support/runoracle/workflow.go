package runoracle

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// EndStep is the name under which a worker stores the end before its first undo.
const EndStep = "~end"

// Workflow is a function that makes its calls in order, and catches nothing.
type Workflow struct {
	Since int    `json:"since"` // the first version of the workers that has it
	Calls []Call `json:"calls"`
}

// Call has the kind step, sleep, wait, map, undo, keep or restart.
type Call struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Beside  string `json:"beside"`   // a second step, which runs at the same time
	Since   int    `json:"since"`    // the first version of a run that makes the call
	HasUndo bool   `json:"has_undo"` // of a step or a map
	IsTimed bool   `json:"is_timed"` // of a wait
}

// Names returns the call's name, and that of the step beside it.
func (c Call) Names() []string { return strings.Fields(c.Name + " " + c.Beside) }

// CallsOf returns the calls of a run with a version.
func (w Workflow) CallsOf(version int) []Call {
	return slices.DeleteFunc(slices.Clone(w.Calls), func(c Call) bool { return c.Since > version })
}

// IsUndo reports whether a step is an undo.
func (w Workflow) IsUndo(step string) bool {
	return strings.HasPrefix(step, "undo ") ||
		slices.ContainsFunc(w.Calls, func(c Call) bool { return c.Kind == "undo" && c.Name == step })
}

func (w Workflow) isConcurrent(step string) bool {
	return slices.ContainsFunc(w.Calls,
		func(c Call) bool { return c.Beside != "" && slices.Contains(c.Names(), step) })
}

// isPassed reports whether the function goes on after the call.
func (c Call) isPassed(r *Run) bool {
	switch c.Kind {
	case "undo", "keep":
		return true
	case "restart":
		return false
	case "map":
		return r.hasSucceeded(c.Name) && !r.hasLostChild()
	}
	return !slices.ContainsFunc(c.Names(), func(name string) bool { return !r.hasSucceeded(name) })
}

func (r *Run) hasLostChild() bool {
	return slices.ContainsFunc(r.All("child"), func(v Value) bool { return v.State != "completed" })
}

// reached returns the calls up to the first that the function does not pass.
func (w Workflow) reached(r *Run) []Call {
	calls := w.CallsOf(r.Version)
	if i := slices.IndexFunc(calls, func(c Call) bool { return !c.isPassed(r) }); i >= 0 {
		return calls[:i+1]
	}
	return calls
}

// undo is an undo that the function has reached.
type undo struct {
	name     string
	step     string // empty unless it belongs to one
	place    int    // of its call. The undos of one call have no order.
	argument json.RawMessage
	// isDue means that the run's values prove an effect. A step may have begun without that.
	isDue, isKept bool
}

// undos returns the undos that follow from a run's outcomes, whatever its workers have declared.
func (w Workflow) undos(r *Run) (all []undo) {
	for place, c := range w.reached(r) {
		switch {
		case c.Kind == "keep":
			for i := range all {
				all[i].isKept = true
			}
		case c.Kind == "undo":
			all = append(all, undo{name: c.Name, place: place, isDue: true})
		case c.Kind == "step" && c.HasUndo:
			for _, name := range c.Names() {
				outcome := r.Find("outcome", name)
				all = append(all, undo{
					name: "undo " + name, step: name, place: place, argument: outcome.Field("value"),
					isDue: r.hasSucceeded(name) || r.FindAt("failure", name, 1) != nil,
				})
			}
		case c.Kind == "map" && c.HasUndo:
			for _, child := range r.All("child") {
				if child.State == "completed" {
					name := fmt.Sprint("undo ", c.Name, " ", child.Index)
					all = append(all, undo{name: name, place: place, argument: child.Data, isDue: true})
				}
			}
		}
	}
	return all
}
