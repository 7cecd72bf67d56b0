package command

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const shareDescribeHelp = `Show the members of share groups, and their progress in each partition:

  START          the first offset that is not finished
  END            the offset of the next new record
  LAG            records left to process: UNDELIVERED + IN FLIGHT + READY + WAITING

Each offset since the group started in the partition is counted in one of these columns:

  IN FLIGHT      currently acquired by a member
  READY          failed, and available for redelivery on the next fetch
  WAITING        failed, and waiting for the retry backoff to end
  DEAD           failed permanently, dead letter not yet written; if this stays above 0, run
                 chronos doctor
  UNDELIVERED    not yet delivered to any member
  ACCEPTED       processed successfully
  DEAD-LETTERED  failed permanently, dead letter written
  DROPPED        failed permanently or deleted, without a dead letter
  SKIPPED        offsets without a job for the group, such as transaction markers

A dash means that the value is unknown because the partition's leader does not respond.`

func (s *shareCommand) newList() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the share groups",
		Example: "  chronos share list\n  chronos share list -o json | jq -r .group",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list httpapi.ShareList
			if err := s.request(cmd.Context(), "GET", "/v1/shares", nil, &list); err != nil {
				return err
			}
			p := s.Printer(cmd)
			if len(list.Groups) == 0 && !p.JSON {
				return p.Result(nil, "there are no share groups")
			}
			return printRows(p, list.Groups, []string{"GROUP", "STATE"},
				func(g httpapi.ShareListed) []string {
					id, _ := httpapi.Octets{Text: g.Group, Base64: g.GroupBase64}.Bytes("group")
					return []string{output.NameCell(string(id)), g.State}
				})
		},
	})
}

func (s *shareCommand) newDescribe() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show the members of share groups, and their progress by partition",
		Long:    shareDescribeHelp,
		Example: "  chronos share describe mailers\n  chronos share describe mailers -o json | jq .lag",
		Args:    cobra.MatchAll(someGroups, namedGroups),
		RunE: func(cmd *cobra.Command, args []string) error {
			p := s.Printer(cmd)
			var rejected []error
			for i, group := range args {
				var d httpapi.Share
				var problem *httpapi.Problem
				err := s.request(cmd.Context(), "GET", httpapi.SharePath(group), nil, &d)
				if errors.As(err, &problem) {
					rejected = append(rejected, err)
					continue
				}
				if err == nil && i > len(rejected) && !p.JSON {
					err = p.Result(nil, "")
				}
				if err == nil {
					err = printShare(p, group, &d)
				}
				if err != nil {
					return err
				}
			}
			return errors.Join(rejected...)
		},
	})
}

func printShare(p *output.Printer, group string, d *httpapi.Share) error {
	deadLetters := "no dead-letter topic"
	if d.DeadLetterTopic != "" {
		deadLetters = "dead letters go to " + output.Graphic(d.DeadLetterTopic)
	} else if d.HidesDeadLetterTopic {
		deadLetters = "you lack the permission to see its dead-letter topic"
	}
	lag := fmt.Sprint(d.Lag)
	if n := d.UnknownLagPartitions; n > 0 {
		lag = fmt.Sprintf("%d or more (unknown in %s)", d.Lag, countOf(int64(n), "partition"))
	}
	err := p.Result(d, "%s: %s, %s, lag %s; %s", output.Visible(&group, nil), d.State,
		countOf(int64(len(d.Members)), "member"), lag, deadLetters)
	if err != nil || p.JSON {
		return err
	}
	if len(d.Partitions) > 0 {
		err = printRows(p, d.Partitions, []string{
			"TOPIC", "PARTITION", "START", "END", "LAG", "IN FLIGHT", "READY", "WAITING", "DEAD",
			"UNDELIVERED", "ACCEPTED", "DEAD-LETTERED", "DROPPED", "SKIPPED",
		}, func(one httpapi.SharePartition) []string {
			row := []string{output.NameCell(one.Topic), fmt.Sprint(one.Partition)}
			for _, n := range []*int64{
				&one.Start, one.End, one.Lag, &one.InFlight, &one.Ready, &one.Waiting, &one.Dead,
				one.Undelivered, &one.Accepted, &one.DeadLettered, &one.Dropped, &one.Skipped,
			} {
				if n != nil && *n < 0 {
					n = nil
				}
				row = append(row, offsetCell(n))
			}
			return row
		})
	}
	if err != nil || len(d.Members) == 0 {
		return err
	}
	if err := p.Result(nil, ""); err != nil {
		return err
	}
	return printRows(p, d.Members, []string{"MEMBER", "CLIENT", "HOST", "PARTITIONS", "TOPICS"},
		func(m httpapi.ShareMember) []string {
			return []string{
				output.NameCell(m.MemberID), output.Cell(&m.ClientID, nil), output.Cell(&m.ClientHost, nil),
				strconv.Itoa(m.Partitions), output.NameCell(strings.Join(m.Topics, ",")),
			}
		})
}
