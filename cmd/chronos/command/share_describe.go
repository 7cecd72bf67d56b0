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

const shareDescribeHelp = `Show the members of share groups, and how far they are in each partition:

  START          the first offset that is not done
  END            the offset that the next record gets
  LAG            still to be worked on: UNDELIVERED + IN FLIGHT + READY + WAITING

Each offset since the group began in the partition is counted in one of these columns:

  IN FLIGHT      with a member now
  READY          have failed, and come again as soon as a member asks
  WAITING        have failed, and wait for the time of their retry
  DEAD           given up, and their dead letter is not written yet: if this stays above 0, run
                 chronos doctor
  UNDELIVERED    no member has had them yet
  ACCEPTED       done
  DEAD-LETTERED  given up, and their dead letter is written
  DROPPED        given up or deleted without a dead letter
  SKIPPED        offsets without a job for the group, such as transaction markers

A dash stands for a figure that is unknown because the partition's leader does not respond.`

func (s *shareCommand) newList() *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the share groups",
		Example: "  chronos share list\n  chronos share list -o json | jq -r .group",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list httpapi.ShareList
			if err := s.ask(cmd.Context(), "GET", "/v1/shares", nil, &list); err != nil {
				return err
			}
			p := s.Printer(cmd)
			if len(list.Groups) == 0 && !p.JSON {
				return p.Sentence(nil, "there is no share group")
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
		Short:   "Show the members of share groups, and what is to do by partition",
		Long:    shareDescribeHelp,
		Example: "  chronos share describe mailers\n  chronos share describe mailers -o json | jq .lag",
		Args:    cobra.MatchAll(someGroups, namedGroups),
		RunE: func(cmd *cobra.Command, args []string) error {
			p := s.Printer(cmd)
			var refused []error
			for i, group := range args {
				var d httpapi.Share
				var problem *httpapi.Problem
				err := s.ask(cmd.Context(), "GET", httpapi.SharePath(group), nil, &d)
				if errors.As(err, &problem) {
					refused = append(refused, err)
					continue
				}
				if err == nil && i > len(refused) && !p.JSON {
					err = p.Sentence(nil, "")
				}
				if err == nil {
					err = printShare(p, group, &d)
				}
				if err != nil {
					return err
				}
			}
			return errors.Join(refused...)
		},
	})
}

func printShare(p *output.Printer, group string, d *httpapi.Share) error {
	letters := "no dead-letter topic"
	if d.DeadLetterTopic != "" {
		letters = "dead letters go to " + output.Graphic(d.DeadLetterTopic)
	}
	lag := fmt.Sprint(d.Lag)
	if n := d.UnknownLagPartitions; n > 0 {
		lag = fmt.Sprintf("%d or more (unknown in %s)", d.Lag, countOf(int64(n), "partition"))
	}
	err := p.Sentence(d, "%s: %s, %s, lag %s; %s", output.Visible(&group, nil), d.State,
		countOf(int64(len(d.Members)), "member"), lag, letters)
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
	if err := p.Sentence(nil, ""); err != nil {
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
