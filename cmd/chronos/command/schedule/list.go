package schedule

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const (
	// listDefault is the default of --count.
	listDefault = 100
	// pageMax is the largest page size that the HTTP API supports.
	pageMax = 1000
)

func (s *scheduleCommand) newList() *cobra.Command {
	var f selection
	limit, cursor := listDefault, ""
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "list",
		Short: "List pending records",
		Example: "  chronos schedule list --topic orders --due-to 2030-12-24T18:00:00Z\n" +
			"  chronos schedule list --count 100000 -o json | jq .position",
		Args: usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return usage.Errorf("--count is %d; want 1 or more", limit)
			}
			l := &lister{client: s.Client(), printer: s.Printer(cmd), params: f.params(), limit: limit}
			next, err := l.run(cmd.Context(), cursor)
			if err != nil {
				return err
			}
			warnOffline(cmd, l.offline)
			warnLagging(cmd, l.isLagging)
			for _, topic := range l.client.PausedTopics(cmd.Context(), f.topic) {
				fmt.Fprintln(cmd.ErrOrStderr(), remote.PausedNote(topic))
			}
			if l.limit == limit && !l.printer.JSON { // Nothing was listed.
				fmt.Fprint(cmd.ErrOrStderr(), historyHint(&f))
			}
			if next != "" {
				fmt.Fprintf(cmd.ErrOrStderr(),
					"there are more records: raise --count, or continue with --cursor %s\n", next)
			}
			return nil
		},
	})
	f.register(cmd.Flags())
	cmd.Flags().IntVarP(&limit, "count", "n", limit,
		"maximum number of records to list (alias: --limit)")
	commonflag.LimitAsCount(cmd.Flags())
	cmd.Flags().StringVar(&cursor, "cursor", "",
		"continue from the cursor that a previous list printed")
	return cmd
}

// lister fetches and prints pages of pending records.
type lister struct {
	client  *remote.HTTPClient
	printer *output.Printer
	params  map[string]any
	limit   int // the number of records left to print
	offline httpapi.Offline

	isLagging bool
}

// warnLagging says that a command has read an outdated index.
func warnLagging(cmd *cobra.Command, isLagging bool) {
	if isLagging {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the result may be incomplete or outdated, because %s; "+
			"repeat the command, and see chronos doctor if this persists\n", httpapi.LagClause)
	}
}

// warnOffline says that a command has left out the records of some partitions.
func warnOffline(cmd *cobra.Command, offline httpapi.Offline) {
	if len(offline) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the result is incomplete, because %s; see chronos "+
			"doctor, and repeat the command after the repair\n", output.Graphic(offline.Clause()))
	}
}

// union returns the texts of two pages, each once.
func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

var listTitles = []string{
	"TOPIC", "PARTITION", "POSITION", "DUE", "IN", "STATE", "ID", "KEY", "BYTES", "RECURS",
}

// run lists records from cursor up to the limit. It returns the cursor of the next page, or "" if
// there are no more records.
func (l *lister) run(ctx context.Context, cursor string) (next string, err error) {
	rows, wanted := [][]string{listTitles}, l.limit
	for {
		l.params["limit"] = min(l.limit, pageMax)
		if cursor != "" {
			l.params["cursor"] = cursor
		}
		var page httpapi.Page
		if err := l.client.Call(ctx, "GET", query("/v1/schedules", l.params), nil, &page); err != nil {
			return "", err
		}
		l.printer.Now = l.client.ServerTime(l.printer.Now)
		l.limit -= len(page.Schedules)
		l.offline = union(l.offline, page.Offline)
		l.isLagging = l.isLagging || page.Lagging
		for _, one := range page.Schedules {
			if l.printer.JSON {
				if err := l.printer.Object(one); err != nil {
					return "", err
				}
				continue
			}
			rows = append(rows, listRow(l.printer, one))
		}
		cursor = page.NextCursor
		if cursor != "" && l.limit > 0 {
			continue
		}
		switch {
		case l.limit == wanted && len(l.offline) > 0:
			return "", l.offline.Refusal()
		case l.printer.JSON, len(rows) == 1 && l.isLagging:
			return cursor, nil
		case len(rows) == 1:
			return cursor, l.printer.Result(nil, "there are no pending records%s",
				output.NoteLine(noteOn(ctx, l.client, l.params)))
		default:
			return cursor, l.printer.Table(rows)
		}
	}
}

func listRow(p *output.Printer, one httpapi.Schedule) []string {
	due, in := output.Timestamp(one.DueMs), p.TimeUntil(one.DueMs)
	if one.Paused {
		due, in = "-", "-"
	}
	return []string{
		one.Topic, strconv.Itoa(int(one.Partition)), one.Position, due, in, stateOf(&one),
		output.Cell(one.ID, one.IDBase64),
		output.Cell(one.Key, one.KeyBase64), strconv.Itoa(int(one.Bytes)), recurs(one.Recurrence),
	}
}

// noRun replaces the due time of a paused record.
const noRun = "no run while it is paused"

// stateOf returns the state that tables show.
func stateOf(one *httpapi.Schedule) string {
	if one.Paused {
		return "paused"
	}
	return one.State
}

func (s *scheduleCommand) newGet() *cobra.Command {
	var f selection
	raw := false
	// withPartition inserts the value of --partition before the position.
	withPartition := func(cmd *cobra.Command, args []string) []string {
		if !cmd.Flags().Changed("partition") || len(args) == 0 {
			return args
		}
		return slices.Insert(slices.Clone(args), 1, strconv.Itoa(int(f.partition)))
	}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "get TOPIC (PARTITION POSITION | --id ID)",
		Short: "Show one pending record with its payload",
		Example: "  chronos schedule get orders 0 3.1042.0\n" +
			"  chronos schedule get --topic orders --id reminder-7",
		Args: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("id") {
				return oneRecord(cmd, withPartition(cmd, args))
			}
			if len(args) != 1 || args[0] == "" || f.id == "" {
				return usage.Errorf("--id requires a schedule ID and one topic, and no position, such as: " +
					"--topic orders --id reminder-7")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var one httpapi.Schedule
			client := s.Client()
			if f.id == "" {
				args = withPartition(cmd, args)
			} else if args, err = locate(cmd, client, args[0], f.params()); err != nil {
				return err
			}
			err = client.Call(cmd.Context(), "GET", schedulePath([3]string(args), ""), nil, &one)
			if err != nil {
				return err
			}
			p := s.Printer(cmd)
			p.Now = client.ServerTime(p.Now)
			switch {
			case raw && p.JSON:
				return commonflag.ErrRawAsJSON
			case raw:
				return writeValue(cmd.OutOrStdout(), one)
			case p.JSON:
				return p.Object(one)
			default:
				return printRecord(p, one)
			}
		},
	})
	commonflag.TopicArgument(cmd, 0)
	f.flags = cmd.Flags()
	cmd.Flags().StringVar(&f.id, "id", "", "the schedule ID, instead of PARTITION and POSITION")
	cmd.Flags().Int32VarP(&f.partition, "partition", "p", 0,
		"the partition, instead of the PARTITION argument")
	cmd.Flags().BoolVar(&raw, "raw", false, "print only the raw bytes of the value")
	return cmd
}

// locate returns the topic, partition and position of the record with the selected schedule ID.
func locate(
	cmd *cobra.Command, client *remote.HTTPClient, topic string, selected map[string]any,
) ([]string, error) {
	var page httpapi.Page
	selected["topic"] = topic
	err := client.Call(cmd.Context(), "GET", query("/v1/schedules", selected), nil, &page)
	if err != nil {
		return nil, err
	}
	if len(page.Schedules) == 0 {
		if err := page.Offline.Refusal(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("found no pending record with this schedule ID in topic %s%s", topic,
			output.NoteLine(noteOn(cmd.Context(), client, selected)))
	}
	one := remote.Newest(page)
	return []string{one.Topic, strconv.Itoa(int(one.Partition)), one.Position}, nil
}

// oneRecord requires the three arguments that identify a pending record.
func oneRecord(cmd *cobra.Command, args []string) error {
	if len(args) == 3 {
		return nil
	}
	return usage.Errorf("%s requires TOPIC PARTITION POSITION, such as: orders 0 3.1042.0",
		cmd.CommandPath())
}

func writeValue(out io.Writer, one httpapi.Schedule) error {
	value, err := httpapi.Octets{Text: one.Value, Base64: one.ValueBase64}.Bytes("value")
	if err != nil {
		return err
	}
	_, err = out.Write(value)
	return err
}

// printRecord prints the metadata, headers and value of a pending record.
func printRecord(p *output.Printer, one httpapi.Schedule) error {
	due, expires := "in "+p.TimeUntil(one.DueMs), ""
	if one.DueMs < p.Now {
		due = output.Overdue
	}
	due = output.Timestamp(one.DueMs) + ", " + due
	if one.Paused {
		due = noRun
	}
	if one.ExpireMs != 0 {
		expires = output.Timestamp(one.ExpireMs)
	}
	rows := [][]string{
		{"topic", one.Topic},
		{"partition", strconv.Itoa(int(one.Partition))},
		{"position", one.Position},
		{"state", stateOf(&one)},
		{"due", due},
		{"recurs", recurs(one.Recurrence)},
		{"expires", expires},
		{"accepted", output.Timestamp(one.AppendedMs)},
		{"created", output.Timestamp(one.CreatedMs)},
		{"id", output.Visible(one.ID, one.IDBase64)},
		{"key", output.Visible(one.Key, one.KeyBase64)},
		{"bytes", strconv.Itoa(int(one.Bytes))},
	}
	shown := slices.DeleteFunc(rows, func(row []string) bool { return row[1] == "" })
	for _, h := range one.Headers {
		text := output.Visible(&h.Name, nil) + "=" + output.Visible(h.Value, h.ValueBase64)
		shown = append(shown, []string{"header", text})
	}
	if err := p.Table(shown); err != nil {
		return err
	}
	return p.Value(one.Value, one.ValueBase64)
}

func (s *scheduleCommand) newCount() *cobra.Command {
	topic, byDue := "", false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "count",
		Short:   "Count pending records by partition or by due time",
		Example: "  chronos schedule count\n  chronos schedule count --topic orders --by-due",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			params := map[string]any{}
			if topic != "" {
				params["topic"] = topic
			}
			client, p := s.Client(), s.Printer(cmd)
			if byDue {
				var h httpapi.Histogram
				path := query("/v1/schedules/histogram", params)
				if err := client.Call(cmd.Context(), "GET", path, nil, &h); err != nil {
					return err
				}
				if h.Pending == 0 && len(h.Offline) > 0 {
					return h.Offline.Refusal()
				}
				defer warnOffline(cmd, h.Offline)
				defer warnLagging(cmd, h.Lagging)
				return printHistogram(p, h)
			}
			var c httpapi.Counts
			path := query("/v1/schedules/count", params)
			if err := client.Call(cmd.Context(), "GET", path, nil, &c); err != nil {
				return err
			}
			if c.Pending == 0 && len(c.Offline) > 0 {
				return c.Offline.Refusal()
			}
			p.Now = client.ServerTime(p.Now)
			defer warnOffline(cmd, c.Offline)
			defer warnLagging(cmd, c.Lagging)
			return printCounts(p, c)
		},
	})
	cmd.Flags().VarP(flagvalue.Name(&topic), "topic", "t", "count only this topic")
	cmd.Flags().BoolVar(&byDue, "by-due", false, "group the records by how soon they are due")
	return cmd
}

// recurs formats a recurrence rule as a table cell.
func recurs(r *httpapi.Recurrence) string {
	if r == nil {
		return ""
	}
	text := "every " + flagvalue.ShortDuration(time.Duration(r.EveryMs)*time.Millisecond)
	if r.Cron != "" {
		text = strings.TrimSpace(output.Visible(&r.Cron, nil) + " " + r.Tz)
	}
	if r.Cron == "" && r.Tz != "" {
		text += " " + r.Tz
	}
	if r.Count > 0 {
		text += fmt.Sprintf(", %d times", r.Count)
	}
	if r.UntilMs > 0 {
		text += ", until " + output.Timestamp(r.UntilMs)
	}
	if r.JitterMs > 0 {
		text += ", jitter " + flagvalue.ShortDuration(time.Duration(r.JitterMs)*time.Millisecond)
	}
	if r.MaxLatenessMs > 0 {
		limit := time.Duration(r.MaxLatenessMs) * time.Millisecond
		text += ", max lateness " + flagvalue.ShortDuration(limit)
	}
	if r.Overlap != "" {
		text += ", overlap " + output.Visible(&r.Overlap, nil)
	}
	return text
}
