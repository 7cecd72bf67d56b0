package backup

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const finishHelp = `Resume scheduled deliveries and retention on a restored server or cluster.

A restored server delivers no scheduled record, and lets no data expire, until you run this command.
The command counts the records from the backup that are overdue, and asks what to do with them. The
original server may have delivered some of them after the backup.

  deliver  Overdue records are delivered in order. A recurring record catches up with one run.
  skip     Overdue one-off records are cancelled. A recurring record goes on with its next run.

A skip affects only the records that were counted. Records that fall due after the count, and
records that clients have produced since the restore, are delivered. If a skip is interrupted,
deliveries stay held, and you can run the command again.

The command also shows the records that retention will delete, and asks whether it may. With
--overdue it asks nothing, and only warns of them.

With --topic, the command does the same for a topic that chronos topic restore has restored.`

const finishExample = `  chronos restore finish
  chronos restore finish --overdue deliver
  chronos restore finish --overdue skip --as-of 2026-11-24T17:00:00Z
  chronos restore finish --topic orders`

const (
	restorePath  = "/v1/restore"
	notHeld      = "nothing was done: this server is not holding deliveries after a restore"
	hiddenTopics = "(topics that you may not describe)"
)

// finishCommand holds the state of chronos restore finish.
type finishCommand struct {
	remote        *remote.Command
	overdue, asOf string
	topic         string // empty for the restore of the whole server
	isInteractive func() bool
}

// newFinish returns the command chronos restore finish.
func newFinish(r *remote.Command) *cobra.Command {
	return (&finishCommand{remote: r, isInteractive: func() bool {
		return output.IsTerminal(os.Stdin) && output.IsTerminal(os.Stderr)
	}}).command()
}

func (f *finishCommand) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "finish",
		Short:   "Deliver or skip the overdue records of a restored server, and resume deliveries",
		Long:    finishHelp,
		Example: finishExample,
		Args:    usage.NoArguments,
		RunE:    f.run,
	}
	cmd.Flags().StringVar(&f.overdue, "overdue", "",
		"what to do with the overdue records: `deliver|skip` (default: ask at a terminal)")
	cmd.Flags().StringVar(&f.asOf, "as-of", "",
		"count and skip only the records that are due at or before this `time` (default: now)")
	cmd.Flags().VarP(flagvalue.Text(&f.topic, "topic"), "topic", "t",
		"finish the restore of this topic, instead of that of the whole server")
	return f.remote.NewHTTPCommand(cmd)
}

// parseFlags returns the choice, or "" if the user has made none, and the path of the count.
func (f *finishCommand) parseFlags(cmd *cobra.Command) (choice, path string, _ error) {
	choice = strings.ToLower(strings.TrimSpace(f.overdue))
	hasAsOf := cmd.Flags().Changed("as-of")
	switch {
	case cmd.Flags().Changed("overdue") &&
		choice != httpapi.DeliverOverdue && choice != httpapi.SkipOverdue:
		return "", "", usage.Errorf("--overdue is %.40q; write deliver or skip", f.overdue)
	case hasAsOf && choice == httpapi.DeliverOverdue:
		return "", "", usage.Errorf("--as-of limits a skip; leave it out, or write --overdue skip")
	case !hasAsOf:
		return choice, countPath(f.topic, nil), nil
	}
	asOf, err := httpapi.ParseTimestamp(f.asOf)
	if err != nil {
		return "", "", usage.Errorf("--as-of: %v", err)
	}
	return choice, countPath(f.topic, &asOf), nil
}

// countPath returns the path of a restore's status. A nil asOf means now.
func countPath(topic string, asOf *clock.UnixMs) string {
	query := url.Values{}
	if topic != "" {
		query.Set("topic", topic)
	}
	if asOf != nil {
		query.Set("as_of", strconv.FormatInt(int64(*asOf), 10))
	}
	return strings.TrimSuffix(restorePath+"?"+query.Encode(), "?")
}

// finishLine returns the command line that finishes the restore of a topic, or of the server.
func finishLine(topic string) string {
	if topic == "" {
		return "chronos restore finish"
	}
	return "chronos restore finish --topic " + topic
}

// notHeldText says that there is nothing to finish, and names a topic that the user may have meant.
func (f *finishCommand) notHeldText(ctx context.Context) string {
	if f.topic != "" {
		return "nothing was done: topic " + f.topic + " is not held after a restore"
	}
	var list httpapi.TopicRestoreList
	// The hint is optional.
	_ = f.remote.Client().Call(ctx, "GET", httpapi.TopicRestoresPath, nil, &list)
	for _, r := range list.Restores {
		if r.State == httpapi.RestoreHeld {
			return fmt.Sprintf("nothing was done: only single topics are held; run %s", finishLine(r.Topic))
		}
	}
	return notHeld
}

func (f *finishCommand) run(cmd *cobra.Command, _ []string) error {
	choice, path, err := f.parseFlags(cmd)
	if err != nil {
		return err
	}
	p, client := f.remote.Printer(cmd), f.remote.Client()
	var status httpapi.RestoreStatus
	err = client.Call(cmd.Context(), "GET", path, nil, &status)
	switch isUncounted := isProblem(err, "unavailable") || isProblem(err, "timed-out"); {
	case isUncounted && choice == httpapi.DeliverOverdue:
		// Delivering loses nothing, so it needs no count.
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot count the overdue records: %v\n", err)
	case err != nil:
		return fmt.Errorf("cannot count the overdue records, so nothing was done: %w", err)
	case !status.Held && choice == "":
		return p.Result(status, "%s", f.notHeldText(cmd.Context()))
	case !status.Held:
		return p.Result(httpapi.FinishResponse{}, "%s", f.notHeldText(cmd.Context()))
	case choice == "" || !p.JSON:
		p.Now = client.ServerTime(p.Now)
		if err := printRestore(p, &status); err != nil {
			return err
		}
	}
	if err := f.confirmExpiry(cmd, status.Expired, choice); err != nil {
		return err
	}
	if choice == "" {
		if choice, err = f.ask(cmd, &status); err != nil {
			return err
		}
	}
	var finished httpapi.FinishResponse
	if choice == httpapi.SkipOverdue {
		finished, err = f.skip(cmd, status)
	} else {
		finished, err = f.post(cmd.Context(), httpapi.FinishRequest{Overdue: choice})
	}
	if err != nil {
		return err
	}
	return printFinished(p, finished, choice)
}

// ask returns the user's choice.
func (f *finishCommand) ask(cmd *cobra.Command, status *httpapi.RestoreStatus) (string, error) {
	if !f.isInteractive() {
		return "", usage.Errorf("nothing was done; run either %q or %q",
			finishLine(f.topic)+" --overdue deliver", f.skipLine(status))
	}
	in, out := cmd.InOrStdin(), cmd.ErrOrStderr()
	if status.Overdue.Total() == 0 {
		if prompt.Confirm(cmd.Context(), in, out, "Resume deliveries and retention?") {
			return httpapi.DeliverOverdue, nil
		}
		return "", errors.New("nothing was done: deliveries are still held")
	}
	answer := prompt.Ask(cmd.Context(), in, out, "Type deliver to deliver the overdue records, skip "+
		"to drop them, or nothing to decide later:")
	if answer != httpapi.DeliverOverdue && answer != httpapi.SkipOverdue {
		return "", errors.New("nothing was done, because the answer was neither deliver nor skip: " +
			"deliveries are still held")
	}
	return answer, nil
}

// skipLine returns the command line that skips exactly the counted records.
func (f *finishCommand) skipLine(status *httpapi.RestoreStatus) string {
	return finishLine(f.topic) + " --overdue skip --as-of " + output.Timestamp(status.AsOfMs)
}

func (f *finishCommand) post(
	ctx context.Context, r httpapi.FinishRequest,
) (finished httpapi.FinishResponse, _ error) {
	if f.topic != "" {
		r.Topic = &f.topic
	}
	err := f.remote.Client().Call(ctx, "POST", restorePath+"/finish", r, &finished)
	return finished, err
}

// skip skips the counted records. The server ends a long request with a timeout, so skip repeats
// it for as long as the number of overdue records falls.
func (f *finishCommand) skip(
	cmd *cobra.Command, counted httpapi.RestoreStatus,
) (httpapi.FinishResponse, error) {
	r := httpapi.FinishRequest{
		Overdue: httpapi.SkipOverdue, AsOf: new(httpapi.Timestamp(counted.AsOfMs)),
	}
	for left := *counted.Overdue; ; {
		finished, err := f.post(cmd.Context(), r)
		if err == nil {
			finished.Skipped.OneOff += counted.Overdue.OneOff - left.OneOff
			finished.Skipped.Recurring += counted.Overdue.Recurring - left.Recurring
			return finished, nil
		}
		var now httpapi.RestoreStatus
		path := countPath(f.topic, &counted.AsOfMs)
		if !isProblem(err, "timed-out") ||
			f.remote.Client().Call(cmd.Context(), "GET", path, nil, &now) != nil ||
			!now.Held || now.Overdue.Total() >= left.Total() {
			return finished, fmt.Errorf("the skip may be incomplete: %w; to continue it, run: %s", err,
				f.skipLine(&counted))
		}
		left = *now.Overdue
		fmt.Fprintf(cmd.ErrOrStderr(), "skipping: %s left\n", output.CountOf(left.Total(), "record"))
	}
}

func isProblem(err error, kind string) bool {
	var p *httpapi.Problem
	return errors.As(err, &p) && strings.HasSuffix(p.Type, ":"+kind)
}

func printRestore(p *output.Printer, s *httpapi.RestoreStatus) error {
	if p.JSON {
		return p.Object(s)
	}
	taken := output.Timestamp(s.TakenAtMs)
	if age := int64(p.Now - s.TakenAtMs); age > 0 {
		taken += " (" + output.Distance(age) + " ago)"
	}
	rows := [][]string{{"TOPIC", "ONE-OFF", "RECURRING"}}
	add := func(name string, c httpapi.OverdueCounts) {
		rows = append(rows,
			[]string{name, strconv.FormatInt(c.OneOff, 10), strconv.FormatInt(c.Recurring, 10)})
	}
	hidden := *s.Overdue
	for _, t := range s.Topics {
		add(output.NameCell(t.Topic), t.OverdueCounts)
		hidden.OneOff, hidden.Recurring = hidden.OneOff-t.OneOff, hidden.Recurring-t.Recurring
	}
	if hidden.Total() > 0 {
		add(hiddenTopics, hidden)
	}
	return errors.Join(p.Table([][]string{
		{"backup", output.NameCell(s.Backup)},
		{"taken at", taken},
		{"overdue", countsText(*s.Overdue) + ", as of " + output.Timestamp(s.AsOfMs)},
		{"retention", retentionText(s.Expired)},
	}), p.Section(rows), p.Section(expiredRows(s.Expired)), p.Result(nil, ""))
}

func countsText(c httpapi.OverdueCounts) string {
	return fmt.Sprintf("%d one-off and %s", c.OneOff, output.CountOf(c.Recurring, "recurring record"))
}

func printFinished(p *output.Printer, finished httpapi.FinishResponse, choice string) error {
	const resumed = "the restore is finished: deliveries and retention have resumed"
	switch {
	case !finished.WasHeld:
		return p.Result(finished, notHeld)
	case choice == httpapi.SkipOverdue:
		return p.Result(finished, "skipped %s\n%s", countsText(finished.Skipped), resumed)
	default:
		return p.Result(finished, resumed)
	}
}
