package schedule

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const historyHelp = `Show what has happened to the records with a schedule ID.

The first sentence gives the fate: that of an unfinished job, or else of the latest record. The
newest 100 events follow in order, and then each queue's failed attempts and outcome. --cursor
continues with older events. Without --topic, the command searches every topic that you may read.

The topic config chronos.schedule.history.ms sets how far history reaches back. Pending records, and
the jobs that a queue lists, are found also if they are older.

Exit codes: 0 if the answer is complete, also for an unknown ID; 1 if a part of the history is
unavailable, or the request has failed; 2 if the command line is invalid.`

func (s *scheduleCommand) newHistory() *cobra.Command {
	var f selection
	cursor := ""
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "history --id ID",
		Short: "Show what has happened to a schedule ID",
		Long:  historyHelp,
		Example: "  chronos schedule history --topic reminders --id invoice-7\n" +
			"  chronos schedule history --id invoice-7 -o json | jq -r '.topics[].fate'",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 || f.id == "" {
				return usage.Errorf("%s requires --id and takes no arguments, such as: "+
					"--topic reminders --id invoice-7", cmd.CommandPath())
			}
			if cursor != "" && f.topic == "" {
				return usage.Errorf("--cursor requires the --topic for which it was printed")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			var h httpapi.History
			client, p, params := s.Client(), s.Printer(cmd), f.params()
			if cursor != "" {
				params["cursor"] = cursor
			}
			err := client.Call(cmd.Context(), "GET", query(httpapi.HistoryPath, params), nil, &h)
			if err != nil {
				return err
			}
			p.Now = client.ServerTime(p.Now)
			if p.JSON {
				err = p.Object(h)
			} else {
				err = printHistory(p, &h)
			}
			return cmp.Or(err, incompleteness(&h))
		},
	})
	f.flags = cmd.Flags()
	f.flags.StringVarP(&f.topic, "topic", "t", "", "search only this topic")
	f.flags.StringVar(&f.id, "id", "", "the schedule ID (required)")
	f.flags.StringVar(&cursor, "cursor", "",
		"show the older events, from the cursor that a previous history printed")
	return cmd
}

// incompleteness returns an error if a part of the history is missing.
func incompleteness(h *httpapi.History) error {
	if !h.Incomplete {
		return nil
	}
	return fmt.Errorf("the history is incomplete, because %s could not be read; try again later",
		output.CountOf(int64(len(h.Gaps)+h.OmittedGaps), "part"))
}

// noteOn asks for the state of the ID in a selection that has matched nothing. It returns "" if the
// selection has no ID, or after an error.
func noteOn(ctx context.Context, client *remote.HTTPClient, selected map[string]any) string {
	var page httpapi.Page
	if selected["id"] != nil || selected["id_base64"] != nil {
		params := map[string]any{"explain": true}
		maps.Copy(params, selected)
		_ = client.Call(ctx, "GET", query("/v1/schedules", params), nil, &page)
	}
	return page.Note
}

// historyHint returns a line that refers the user to the history of the selected ID, or "" if the
// selection has no ID.
func historyHint(f *selection) string {
	if f.id == "" {
		return ""
	}
	topic := ""
	if f.topic != "" {
		topic = " --topic " + shellWord(f.topic, "TOPIC")
	}
	return fmt.Sprintf("to see what happened to this ID, run: chronos schedule history%s --id %s\n",
		topic, shellWord(f.id, "ID"))
}

// shellWord quotes text for a shell. It returns the placeholder for text that is unsafe to print.
func shellWord(text, placeholder string) string {
	if output.Visible(&text, nil) != text {
		return placeholder
	}
	return output.ShellWord(text)
}

func printHistory(p *output.Printer, h *httpapi.History) error {
	var text strings.Builder
	page := &historyPage{output.Printer{Out: &text, Now: p.Now}}
	page.line("%s", output.Graphic(h.Summary))
	page.gaps(h)
	if len(h.Topics) == 0 {
		page.scope(h.Searched)
	}
	for i := range h.Topics {
		page.topic(&h.Topics[i], len(h.Topics) > 1)
	}
	_, err := fmt.Fprint(p.Out, text.String())
	return err
}

// historyPage prints a history into memory, which cannot fail.
type historyPage struct{ output.Printer }

func (p *historyPage) line(format string, args ...any) { _ = p.Result(nil, format, args...) }

func (p *historyPage) table(rows [][]string) { _ = p.Table(rows) }

func (p *historyPage) gaps(h *httpapi.History) {
	if h.Incomplete {
		p.line("This answer is incomplete:")
	}
	for _, g := range h.Gaps {
		place := "topic " + output.NameCell(g.Topic)
		if g.Partition != nil {
			place = fmt.Sprintf("partition %s-%d", output.NameCell(g.Topic), *g.Partition)
		}
		p.line("  the %s of %s cannot be read: %s", g.Part, place, output.Graphic(g.Cause))
	}
	if h.OmittedGaps > 0 {
		p.line("  and %d more", h.OmittedGaps)
	}
}

func (p *historyPage) scope(s httpapi.HistoryScope) {
	searched := output.CountOf(int64(s.Topics-s.TopicsOff), "topic")
	switch {
	case s.LatestSinceMs != 0:
		p.line("The history of %s was searched. Depending on the topic, it begins between %s and %s.",
			searched, output.Timestamp(s.SinceMs), output.Timestamp(s.LatestSinceMs))
	case s.SinceMs != 0:
		p.line("The history of %s was searched. It begins at %s.", searched,
			output.Timestamp(s.SinceMs))
	}
	if s.TopicsOff > 0 {
		p.line("History is off in %s; see the topic config chronos.schedule.history.ms.",
			output.CountOf(int64(s.TopicsOff), "topic"))
	}
}

func (p *historyPage) topic(t *httpapi.TopicHistory, isOneOfMany bool) {
	period := "history since " + output.Timestamp(t.SinceMs)
	if t.Off {
		period = "history is off"
	} else if t.Truncated {
		period = "older events are left out"
	}
	p.line("\ntopic %s (%s)", output.NameCell(t.Topic), period)
	if isOneOfMany {
		p.line("%s", output.Graphic(t.Summary))
	}
	rows := [][]string{{"TIME", "EVENT", "PARTITION", "DUE", "OFFSET", "LATE", "DETAILS"}}
	for i := range t.Events {
		rows = append(rows, eventRow(&t.Events[i]))
	}
	for _, r := range t.Pending {
		details := fmt.Sprintf("Position %s is due in %s.", r.Position, p.TimeUntil(r.DueMs))
		due := output.Timestamp(r.DueMs)
		if r.Paused {
			due, details = "", fmt.Sprintf("Position %s is paused, and has no next run.", r.Position)
		} else if r.DueMs < p.Now {
			details = fmt.Sprintf("Position %s is overdue.", r.Position)
		}
		rows = append(rows, []string{
			"now", "pending", strconv.Itoa(int(r.Partition)), due, "", "", details,
		})
	}
	if len(rows) > 1 {
		p.table(rows)
	}
	for i := range t.Queues {
		p.queue(&t.Queues[i])
	}
	if t.NextCursor != "" {
		p.line("\nthere are older events: continue with --topic %s --cursor %s",
			shellWord(t.Topic, "TOPIC"), shellWord(t.NextCursor, "CURSOR"))
	}
}

func eventRow(e *httpapi.HistoryEvent) []string {
	due, offset, late, details := "", "", "", output.Graphic(e.Description)
	if e.DueMs != 0 {
		due = output.Timestamp(e.DueMs)
	}
	if e.Offset != nil && e.LatenessMs != nil {
		offset, late = strconv.FormatInt(*e.Offset, 10), output.Distance(*e.LatenessMs)
	}
	if e.PreviousDueMs != 0 {
		details += " It was due at " + output.Timestamp(e.PreviousDueMs) + "."
	}
	if e.ExpireMs != 0 {
		details += " Expiry time: " + output.Timestamp(e.ExpireMs) + "."
	}
	if e.NextDueMs != 0 {
		details += " The following run was set for " + output.Timestamp(e.NextDueMs) + "."
	}
	name := e.Type
	if name == "cancel_missed" { // It has missed only the pending records, and may have reached jobs.
		name = "cancellation"
	}
	return []string{
		output.Timestamp(e.AtMs), name, strconv.Itoa(int(e.Partition)), due, offset, late, details,
	}
}

func (p *historyPage) queue(q *httpapi.QueueHistory) {
	p.line("\nqueue %s", output.Visible(q.Group, q.GroupBase64))
	rows := [][]string{{"TIME", "EVENT", "PARTITION", "OFFSET", "ATTEMPT", "DETAILS"}}
	for i := range q.Jobs {
		j := &q.Jobs[i]
		add := func(at clock.UnixMs, event string, attempt int16, details string) {
			when, number := "-", ""
			if at != 0 {
				when = output.Timestamp(at)
			}
			if attempt != 0 {
				number = strconv.Itoa(int(attempt))
			}
			rows = append(rows, []string{
				when, event, strconv.Itoa(int(j.Partition)), strconv.FormatInt(j.Offset, 10), number, details,
			})
		}
		if j.OmittedFailures > 0 {
			add(0, "failed", 0, fmt.Sprintf("Earlier failures that are not kept: %d.", j.OmittedFailures))
		}
		for _, f := range j.Failures {
			details := output.Graphic(f.Description)
			if f.Reason != "" {
				details += " Reason: " + output.Visible(&f.Reason, nil)
			}
			add(f.AtMs, "failed", f.Attempt, details)
		}
		add(j.AtMs, j.Fate, j.Attempts, outcomeOf(j))
	}
	p.table(rows)
}

func outcomeOf(j *httpapi.JobHistory) string {
	text := output.Graphic(j.Summary)
	if j.NextAttemptMs != 0 {
		text += " The next attempt is at " + output.Timestamp(j.NextAttemptMs) + "."
	}
	if j.DeadLetterTopic != "" {
		text += " Its dead letter is in " + output.NameCell(j.DeadLetterTopic) + "."
	}
	if j.ReasonsHidden {
		text += " Its reasons need Read on the dead-letter topic."
	}
	return text
}
