package apply

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// report prints a run. It is also the JSON output.
type report struct {
	Name    string   `json:"name,omitempty"`
	DryRun  bool     `json:"dry_run"`
	Changes []change `json:"changes"` // after a failure, those that have taken effect
	// Changed and Unchanged count entries. A queue is one entry, and has up to three changes.
	Unchanged int      `json:"unchanged"`
	Changed   int      `json:"changed"`
	Warnings  problems `json:"warnings,omitempty"`
	Errors    problems `json:"errors,omitempty"`

	printer *output.Printer
	path    string
}

// newReport prints the warnings and errors of a plan to notices.
func newReport(
	printer *output.Printer, notices io.Writer, path, name string, dryRun bool, p *plan,
) *report {
	r := &report{
		Name: name, DryRun: dryRun, Changes: []change{}, Unchanged: p.unchanged,
		Warnings: p.warnings.sorted(), Errors: p.errors.sorted(), printer: printer, path: path,
	}
	all := slices.Clone(r.Errors)
	for _, w := range r.Warnings {
		all.add(w.Line, "warning: %s", w.Message)
	}
	for _, one := range all.sorted() {
		fmt.Fprintf(notices, "%s: %s\n", r.place(one.Line), output.Graphic(one.Message))
	}
	return r
}

func (r *report) place(line int) string {
	if line == 0 {
		return r.path
	}
	return fmt.Sprintf("%s:%d", r.path, line)
}

func (c *change) subject() string {
	text := c.Kind + " " + output.NameCell(c.Name)
	if c.Kind == kindRecord {
		text += " in " + c.Topic
	}
	return text
}

var pastTense = map[string]string{
	queue.ActionCreate: "created", queue.ActionChange: "changed", actionPrune: "pruned",
}

func (r *report) add(changes []change) error {
	if len(changes) > 0 {
		r.Changed++
	} else { // Another run has made the change since the check.
		r.Unchanged++
	}
	r.Changes = append(r.Changes, changes...)
	if r.printer.JSON {
		return nil
	}
	var text strings.Builder
	for _, c := range changes {
		verb, remark := pastTense[c.Action], ""
		if r.DryRun {
			verb = "would " + c.Action
		}
		switch {
		case c.Ends:
			remark = ", which ends"
		case c.Restarts && c.isEdit:
			remark = ", which gets another timetable"
		case c.Restarts:
			remark = ", which starts a new series"
		case c.Kind == kindRecord && c.Action == queue.ActionChange:
			remark = ", which keeps its next run"
		case c.Kind != kindRecord && c.Topic != "":
			remark = ", starting at the earliest job of " + c.Topic
		}
		fmt.Fprintf(&text, "%s: %s%s\n", verb, c.subject(), remark)
		for _, e := range c.Edits {
			values := e.shown(e.To)
			if c.Action == queue.ActionChange {
				values = e.shown(e.From) + " -> " + values
			}
			fmt.Fprintf(&text, "  %s: %s\n", output.Graphic(cmp.Or(e.Key, e.Name)), values)
		}
		text.WriteString(c.lines())
	}
	_, err := io.WriteString(r.printer.Out, text.String())
	return err
}

func (e *edit) shown(value *string) string {
	if value == nil {
		return "(none)"
	}
	return output.NameCell(queue.Spell(e.Key, e.Name, *value))
}

// finish ends the output, and returns the error of the run.
func (r *report) finish(err error) error {
	switch {
	case r.printer.JSON:
		if err != nil && len(r.Errors) == 0 {
			r.Errors.add(0, "%s", usage.OneLine(err))
		}
		return cmp.Or(err, r.printer.Object(r))
	case err != nil:
		return err
	}
	summary := fmt.Sprintf("%d changed", r.Changed)
	if len(r.Changes) == 0 {
		summary = "no changes"
	}
	summary += fmt.Sprintf(", %d unchanged", r.Unchanged)
	if r.DryRun {
		summary += "\n" + commonflag.NothingChanged
	}
	return r.printer.Result(nil, "%s", summary)
}
