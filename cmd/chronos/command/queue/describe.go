package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/timer/run"
)

const shareDescribeHelp = `Show the members of share groups, and their progress in each partition:

  START          the first offset that is not finished
  END            the offset of the next new record
  LAG            records left to process: UNDELIVERED + RUNNING + READY + RETRYING + BLOCKED

Each offset since the group started in the partition is counted in one of these columns:

  RUNNING        held by a worker
  READY          failed, and available for redelivery on the next fetch
  RETRYING       failed, and waiting for the retry backoff to end
  BLOCKED        waiting for an earlier job with the same key; shown only if that can happen
  DYING          failed permanently, dead letter not yet written; if this stays above 0, run
                 chronos doctor
  UNDELIVERED    not yet delivered to any member
  COMPLETED      processed successfully
  DEAD-LETTERED  failed permanently, dead letter written; a redrive does not lower this
  DROPPED        discarded, deleted, expired or cancelled, and no dead letter is left
  SKIPPED        offsets without a job for the group, such as transaction markers

The line "dead jobs" counts those that you can redrive, as DEAD does in chronos queue list. The line
"oldest ready job" appears when one has waited for a minute. A workflow queue has the line "runs".

A dash means that the value is unknown because the partition's leader does not respond.`

func (s *shareCommand) newList() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the share groups",
		Example: "  chronos share list\n  chronos share list -o json | jq -r .group",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, gap, err := s.listAll(cmd.Context(), url.Values{"limit": {"1000"}})
			if err != nil {
				return err
			}
			return printShareList(s.Printer(cmd), all, gap)
		},
	})
}

// printShareList has the last three columns only if a group needs one of them.
func printShareList(p *output.Printer, all []httpapi.ShareListed, gap error) error {
	head := []string{"GROUP", "STATE", "PAUSED", "BLOCKED", "LIMITS"}
	if !slices.ContainsFunc(all,
		func(g httpapi.ShareListed) bool { return g.Paused || g.Blocked > 0 || g.Limits != nil }) {
		head = head[:2]
	}
	const none = "there are no share groups"
	return output.PartialList(p, all, gap, none, head, func(g httpapi.ShareListed) []string {
		id, _ := httpapi.Octets{Text: g.Group, Base64: g.GroupBase64}.Bytes("group")
		paused := map[bool]string{false: "no", true: "yes"}[g.Paused]
		return []string{
			output.NameCell(string(id)), g.State, paused, fmt.Sprint(g.Blocked), g.Limits.String(),
		}[:len(head)]
	})
}

func (s *shareCommand) newDescribe() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show the members of share groups, and their progress by partition",
		Long:    shareDescribeHelp,
		Example: "  chronos share describe mailers\n  chronos share describe mailers -o json | jq .lag",
		Args:    cobra.MatchAll(command.AtLeastOne("GROUP"), namedGroups),
		RunE: func(cmd *cobra.Command, args []string) error {
			p := s.Printer(cmd)
			var rejected []error
			for i, group := range args {
				var d httpapi.Share
				err := s.Request(cmd.Context(), "GET", httpapi.SharePath(group), nil, &d)
				if _, ok := errors.AsType[*httpapi.Problem](err); ok {
					rejected = append(rejected, err)
					continue
				}
				if err == nil && i > len(rejected) && !p.JSON {
					err = p.Result(nil, "")
				}
				if err == nil {
					err = printShare(p, group, &d, s.runCounts(cmd.Context(), p, group, &d))
				}
				if err != nil {
					return err
				}
			}
			return errors.Join(rejected...)
		},
	})
}

// runCounts returns nil unless the text output is that of a workflow queue.
func (s *shareCommand) runCounts(
	ctx context.Context, p *output.Printer, group string, d *httpapi.Share,
) map[run.State]int64 {
	if p.JSON || !d.HoldsRuns {
		return nil
	}
	var a httpapi.RunCounts
	// After an error, the output only lacks the counts.
	_ = s.Client().Call(ctx, "GET", "/v1/queues/"+url.PathEscape(group)+"/runs/count", nil, &a)
	return a.Counts
}

func runsText(counts map[run.State]int64) string {
	if counts == nil {
		return "unknown"
	}
	var parts []string
	for _, state := range run.States {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprint(counts[state], " ", state))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

func printShare(p *output.Printer, group string, d *httpapi.Share, runs map[run.State]int64) error {
	deadLetters := "no dead-letter topic"
	if d.HoldsRuns {
		deadLetters = "a workflow queue, whose jobs are the turns of its runs\nruns: " + runsText(runs)
	} else if d.DeadLetterTopic != "" {
		deadLetters = "dead letters go to " + output.Graphic(d.DeadLetterTopic)
	} else if d.HidesDeadLetterTopic {
		deadLetters = "you lack the permission to see its dead-letter topic"
	}
	lag := output.Lag(d.Lag, d.UnknownLagPartitions)
	state, limits := d.State, ""
	if d.Paused {
		state += ", paused"
	}
	if d.Limits != nil {
		limits = "\nlimits: " + d.Limits.String()
	}
	err := p.Result(d, "%s: %s, %s, lag %s; %s%s", output.Visible(&group, nil), state,
		workersText(d), lag, deadLetters, limits+attentionLines(d)+timeoutLine(d))
	if err != nil || p.JSON {
		return err
	}
	if len(d.Partitions) > 0 {
		err = printSharePartitions(p, d)
	}
	if err != nil || len(d.Members) == 0 {
		return err
	}
	if err := p.Result(nil, ""); err != nil {
		return err
	}
	return output.Rows(p, d.Members, []string{"MEMBER", "CLIENT", "HOST", "PARTITIONS", "TOPICS"},
		func(m httpapi.ShareMember) []string {
			return []string{
				output.NameCell(m.MemberID), output.Cell(&m.ClientID, nil), output.Cell(&m.ClientHost, nil),
				strconv.Itoa(m.Partitions), output.NameCell(strings.Join(m.Topics, ",")),
			}
		})
}

func workersText(d *httpapi.Share) string {
	var kinds []string
	if len(d.Members) > 0 || d.HTTPWorkers == 0 {
		kinds = append(kinds, output.CountOf(int64(len(d.Members)), "member"))
	}
	if d.HTTPWorkers > 0 {
		kinds = append(kinds, output.CountOf(int64(d.HTTPWorkers), "HTTP worker"))
	}
	return strings.Join(kinds, ", ")
}

func timeoutLine(d *httpapi.Share) string {
	switch {
	case d.TimeoutMs == 0:
		return ""
	case d.TimeoutMs < 0:
		return "\ntimeout: forever"
	}
	return "\ntimeout: " + flagvalue.SpanText(time.Duration(d.TimeoutMs)*time.Millisecond)
}

// attentionLines describes the jobs that may need an operator. Each line follows a line break.
func attentionLines(d *httpapi.Share) (text string) {
	if age := time.Duration(d.OldestReadyMs) * time.Millisecond; age > 0 {
		text = "\noldest ready job: " + flagvalue.ShortDuration(age.Truncate(time.Second))
	}
	if j := d.Jobs; j != nil && j.Dead != nil && *j.Dead > 0 {
		text += fmt.Sprint("\ndead jobs: ", *j.Dead)
		if j.DeadIsEstimate {
			text += " (estimated)"
		}
	}
	return text
}

// printSharePartitions has the column BLOCKED only for a group that has or may get blocked jobs.
func printSharePartitions(p *output.Printer, d *httpapi.Share) error {
	head := []string{
		"TOPIC", "PARTITION", "START", "END", "LAG", "RUNNING", "READY", "RETRYING", "BLOCKED", "DYING",
		"UNDELIVERED", "COMPLETED", "DEAD-LETTERED", "DROPPED", "SKIPPED",
	}
	blocked := slices.Index(head, "BLOCKED")
	shown := func(row []string) []string {
		if d.Blocked > 0 || d.Limits != nil && d.Limits.KeyOrdering {
			return row
		}
		return slices.Delete(row, blocked, blocked+1)
	}
	return output.Rows(p, d.Partitions, shown(head), func(one httpapi.SharePartition) []string {
		row := []string{output.NameCell(one.Topic), fmt.Sprint(one.Partition)}
		for _, n := range []*int64{
			&one.Start, one.End, one.Lag, &one.InFlight, &one.Ready, &one.Waiting, &one.Blocked, &one.Dead,
			one.Undelivered, &one.Accepted, &one.DeadLettered, &one.Dropped, &one.Skipped,
		} {
			if n != nil && *n < 0 {
				n = nil
			}
			row = append(row, output.OffsetCell(n))
		}
		return shown(row)
	})
}
