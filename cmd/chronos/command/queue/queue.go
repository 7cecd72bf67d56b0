package queue

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const queueHelp = `Create, run and manage job queues.

A queue is a topic and a share group with the same name, and a dead-letter topic. If the queue was
created with --group, give the other commands that flag too. chronos share has the same commands for
any group and any topics, and also sets offsets.

create, config, work, push and delete use the Kafka protocol (--bootstrap). The other commands use
the server's HTTP API (--http).

Exit codes: 0 on success, 1 if the server rejects the request or is unreachable, 2 if the command
line is invalid.`

// New returns the chronos queue command.
func New(c clock.Clock) *cobra.Command {
	cmd := usage.Parent("queue",
		"Manage job queues: create, config, list, jobs, work, push, redrive and more", queueHelp)
	s := &shareCommand{Kafka: command.NewKafka(c)}
	cmd.AddCommand(s.newCreate(), s.newQueueConfig(), s.newQueueList(), s.newQueueDelete())
	for _, one := range append(s.jobCommands(),
		s.newDescribe(), s.newRedrive(), s.newPurge(), s.newWork(), s.newPush()) {
		// The workers of chronos share were released without this, and keep their default.
		if f := one.Flags().Lookup(stopCancelledFlag); f != nil && f.Value.Set("true") == nil {
			f.DefValue, f.Usage = "true", f.Usage+"; --"+stopCancelledFlag+"=false turns this off"
		}
		cmd.AddCommand(s.forQueue(one))
	}
	return cmd
}

// queueForm says how a subcommand of chronos share becomes one of chronos queue.
type queueForm struct {
	arguments, short string
	examples         []string // each follows the queue's name
}

var queueForms = map[string]queueForm{
	"describe": {"", "Show the workers of a queue, and its progress by partition", []string{""}},
	"jobs": {
		"", "List the unfinished and dead jobs of a queue",
		[]string{" --state retrying,dead", " --failure timeout --values"},
	},
	"job":     {" (PARTITION OFFSET | --id ID)", "", []string{" 0 1042", " --id invoice-2"}},
	"retry":   {" [PARTITION OFFSET]", "", []string{" 0 1042", " --failure timeout", " --all"}},
	"drop":    {" [PARTITION OFFSET]", "", []string{" 0 1042", " --key customer-7 --dry-run"}},
	"pause":   {"", "Stop handing out the jobs of a queue", []string{""}},
	"resume":  {"", "Hand out the jobs of a paused queue again", []string{""}},
	"redrive": {"", "Send dead jobs back to the queue", []string{" --dry-run", " --key customer-7"}},
	"purge":   {"", "", []string{" --dry-run", " --dead --yes"}},
	"work": {
		" [flags] -- COMMAND [ARG...]", "Run a command for each job",
		[]string{" -- ./send-mail", " --concurrency 8 --timeout 5m -- ./send-mail"},
	},
	"push": {
		" --url URL", "Post each job to an HTTP endpoint",
		[]string{" --url http://127.0.0.1:3000/mails"},
	},
}

// queueWords turns the help of a subcommand of chronos share into that of chronos queue.
var queueWords = strings.NewReplacer(
	"chronos share job", "chronos queue job",
	newGroupHelp, awaitHelp,
	"the members of share groups, and their progress", "the workers of a queue, and its progress",
	"the jobs of a share group", "the jobs of a queue",
	"a share group's dead letters", "a queue's dead letters",
	"Join a share group, and run a command for each record of one or more topics.",
	"Run a command for each job of a queue.",
	"Join a share group, and post each record of its topics", "Post each job of a queue",
)

// forQueue makes a subcommand of chronos share take the name of a queue in place of GROUP and
// TOPIC.
func (s *shareCommand) forQueue(cmd *cobra.Command) *cobra.Command {
	verb, group, check, run := cmd.Name(), "", cmd.Args, cmd.RunE
	form, examples := queueForms[verb], []string{}
	for _, rest := range form.examples {
		examples = append(examples, "  chronos queue "+verb+" mails"+rest)
	}
	cmd.Use, cmd.Example = verb+" NAME"+form.arguments, strings.Join(examples, "\n")
	cmd.Short = cmp.Or(form.short, cmd.Short)
	cmd.Long = queueWords.Replace(cmd.Long)
	cmd.Flags().Var(flagvalue.Name(&group), "group", "ID of the queue's share group (default NAME)")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !isQueueLine(cmd, args) {
			return usage.Errorf("%s requires NAME%s; chronos queue list shows the queues",
				cmd.CommandPath(), strings.Replace(form.arguments, " [flags]", "", 1))
		}
		return check(cmd, shareArguments(cmd, cmp.Or(group, args[0]), args))
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, group := args[0], cmp.Or(group, args[0])
		selects := slices.Contains([]string{"jobs", "job", "retry", "drop", "redrive", "purge"}, verb)
		if selects && len(args) == 1 && !cmd.Flags().Changed("topic") {
			if err := s.selectTopic(cmd, name, group); err != nil {
				return err
			}
		}
		return run(cmd, shareArguments(cmd, group, args))
	}
	return cmd
}

// isQueueLine checks the number of arguments, because the errors of chronos share name others.
func isQueueLine(cmd *cobra.Command, args []string) bool {
	if len(args) == 0 || args[0] == "" {
		return false
	}
	switch cmd.Name() {
	case "work":
		return cmd.ArgsLenAtDash() == 1 && len(args) > 1
	case "push":
		return len(args) == 1 && cmd.Flags().Changed("url")
	case "job":
		return len(args) == 3 || len(args) == 1 && cmd.Flags().Changed("id")
	case "retry", "drop":
		return len(args) == 1 || len(args) == 3
	default:
		return len(args) == 1
	}
}

// shareArguments replaces NAME with GROUP, and with TOPIC if the command needs one.
func shareArguments(cmd *cobra.Command, group string, args []string) []string {
	isWorker := cmd.Name() == "work" || cmd.Name() == "push"
	if isWorker || len(args) > 1 && !cmd.Flags().Changed("topic") {
		return append([]string{group}, args...)
	}
	return append([]string{group}, args[1:]...)
}

// selectTopic sets --topic if the group also serves other queues, whose jobs the command must not
// touch, or if --partition needs it. A redrive is cheaper without a filter.
func (s *shareCommand) selectTopic(cmd *cobra.Command, name, group string) error {
	mayOmit := name == group && !cmd.Flags().Changed("partition")
	isForGroup := cmd.Name() == "redrive" && !cmd.Flags().Changed("all-groups")
	if mayOmit || isForGroup {
		var d httpapi.Share
		if err := s.Request(cmd.Context(), "GET", httpapi.SharePath(group), nil, &d); err != nil {
			return err
		}
		isOurs := func(p httpapi.SharePartition) bool { return p.Topic == name }
		all := len(d.Partitions)
		drops := cmd.Name() == "purge" || cmd.Name() == "drop"
		others := len(slices.DeleteFunc(d.Partitions, isOurs))
		if mayOmit && (others == 0 || others == all && !drops) {
			return nil
		}
		s.isTopicUnread = isForGroup && others == all
	}
	return cmd.Flags().Set("topic", name)
}

const queueListHelp = `List the queues, with the number of jobs in each state.

An HTTP worker counts in WORKERS until about 30 seconds after its last request, even if it has
exited. If the queue has no Kafka workers, the last one also counts while a job is running, and for
30 seconds after that.

The column KIND appears if there is a workflow queue. Its jobs are the turns of its active runs, and
none is ever dead. chronos queue describe counts its runs, including the stalled ones.`

func (s *shareCommand) newQueueList() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the queues, with the number of jobs in each state",
		Long:    queueListHelp,
		Example: "  chronos queue list\n  chronos queue list -o json | jq .jobs.ready",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, gap, err := s.listAll(cmd.Context(), url.Values{"counts": {"true"}})
			if err != nil {
				return err
			}
			return printQueues(s.Printer(cmd), all, gap)
		},
	})
}

// listAll fetches all pages of share groups. gap says why some may be missing.
func (s *shareCommand) listAll(
	ctx context.Context, query url.Values,
) (all []httpapi.ShareListed, gap, err error) {
	for {
		var page httpapi.ShareList
		if err := s.Request(ctx, "GET", "/v1/shares?"+query.Encode(), nil, &page); err != nil {
			return nil, nil, err
		}
		all = append(all, page.Groups...)
		if len(page.Unreachable) > 0 {
			gap = fmt.Errorf("broker %d does not respond, so queues or counts may be missing; see "+
				"chronos cluster status", page.Unreachable[0])
		}
		if page.NextCursor == "" {
			return all, gap, nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

func printQueues(p *output.Printer, all []httpapi.ShareListed, gap error) error {
	const none = "there are no queues; chronos queue create NAME creates one"
	head := []string{
		"QUEUE", "WORKERS", "READY", "RUNNING", "RETRYING", "BLOCKED", "DEAD", "PAUSED", "LIMITS",
	}
	if slices.ContainsFunc(all, func(g httpapi.ShareListed) bool { return g.HoldsRuns }) {
		head = append(head, "KIND")
	}
	return output.PartialList(p, all, gap, none, head, func(g httpapi.ShareListed) []string {
		id, _ := httpapi.Octets{Text: g.Group, Base64: g.GroupBase64}.Bytes("group")
		row := []string{output.NameCell(string(id)), "-", "-", "-", "-", "-", "-"}
		if j := g.Jobs; j != nil && g.MemberCount != nil {
			workers := int64(*g.MemberCount + g.HTTPWorkers)
			for i, n := range []*int64{&workers, &j.Ready, &j.Running, &j.Retrying, &j.Blocked, j.Dead} {
				row[1+i] = output.OffsetCell(n)
			}
			if j.IsPartial {
				row[2] += " or more"
			}
		}
		return append(row, map[bool]string{false: "no", true: "yes"}[g.Paused], g.Limits.String(),
			map[bool]string{false: "jobs", true: "workflows"}[g.HoldsRuns])[:len(head)]
	})
}
