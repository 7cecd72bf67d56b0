package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const groupHelp = `See consumer groups and their lag, and change where they go on.

It asks through Kafka (--bootstrap), as any Kafka client could. Lag counts what consumers can read,
so never a record that waits for its time. Share groups are listed and deleted here; for the rest,
see chronos share.

Exit codes: 0 when it is done, 1 when the server refuses or cannot be reached, 2 when the command
line is wrong.`

// groupCommand are the commands about groups.
type groupCommand struct{ kafkaCommand }

// NewGroup builds the commands that see and change consumer groups.
func NewGroup(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "group",
		Short: "See and change consumer groups: list, describe, reset, delete",
		Long:  groupHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	g := &groupCommand{newKafkaCommand(c)}
	cmd.AddCommand(g.newList(), g.newDescribe(), g.newReset(), g.newDelete())
	return cmd
}

// groupRefusal says what a server's refusal means for a group, where its code alone does not.
func groupRefusal(group string, err error) error {
	name := output.Visible(&group, nil)
	switch {
	case errors.Is(err, kerr.GroupIDNotFound):
		return foundErrorf("there is no group %s; chronos group list shows those that are there", name)
	case errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.UnknownMemberID):
		return foundErrorf("group %s has members; stop them first", name)
	case err != nil:
		return fmt.Errorf("group %s: %w", name, err)
	default:
		return nil
	}
}

// oneGroup and someGroups want names of groups.
func oneGroup(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return usage.Errorf("%s wants one GROUP", cmd.CommandPath())
}

func someGroups(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nil
	}
	return usage.Errorf("%s wants a GROUP, or several", cmd.CommandPath())
}

// groupListed is one group of a list.
type groupListed struct {
	Group        string `json:"group"`
	Type         string `json:"type"` // classic, consumer or share
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
}

// groups lists the groups that pass the filters, by id; no filter lets all pass. (kadm does not
// tell their types.)
func (c kafkaClient) groups(ctx context.Context, types, states []string) ([]groupListed, error) {
	r := kmsg.NewPtrListGroupsRequest()
	r.TypesFilter, r.StatesFilter = types, states
	answer, err := r.RequestWith(ctx, c.kgo)
	if err == nil {
		err = kerr.ErrorForCode(answer.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	all := make([]groupListed, len(answer.Groups))
	for i, g := range answer.Groups {
		all[i] = groupListed{g.Group, g.GroupType, g.GroupState, g.ProtocolType}
	}
	slices.SortFunc(all, func(a, b groupListed) int { return strings.Compare(a.Group, b.Group) })
	// All brokers were asked, and two name a group that is moving between them.
	return slices.CompactFunc(all, func(a, b groupListed) bool { return a.Group == b.Group }), nil
}

func (g *groupCommand) newList() *cobra.Command {
	var types, states []string
	cmd := g.newAsking(&cobra.Command{
		Use:   "list",
		Short: "List the groups",
		Example: "  chronos group list --type consumer\n" +
			"  chronos group list --state Empty -o json | jq -r .group",
		Args: usage.NoArguments,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, _ []string) error {
		all, err := admin.groups(ctx, types, states)
		if err != nil {
			return err
		}
		rows := [][]string{{"GROUP", "TYPE", "STATE", "PROTOCOL TYPE"}}
		for _, one := range all {
			if p.JSON {
				if err := p.Object(one); err != nil {
					return err
				}
				continue
			}
			row := []string{output.NameCell(one.Group), one.Type, one.State}
			if one.ProtocolType != "" { // it never had members
				row = append(row, output.Cell(&one.ProtocolType, nil))
			}
			rows = append(rows, row)
		}
		switch {
		case p.JSON:
			return nil
		case len(rows) == 1:
			return p.Sentence(nil, "there is no group")
		default:
			return p.Table(rows)
		}
	})
	cmd.Flags().StringSliceVar(&types, "type", nil,
		"only of this type: classic, consumer (the server assigns the partitions) or share")
	cmd.Flags().StringSliceVar(&states, "state", nil,
		"only in this state: Empty, Stable, "+
			"PreparingRebalance, CompletingRebalance, Assigning or Reconciling")
	return cmd
}

// groupDeleted is how delete answers for one group.
type groupDeleted struct {
	Deleted string `json:"deleted"`
}

func (g *groupCommand) newDelete() *cobra.Command {
	return g.newAsking(&cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete groups without members, and the offsets that they have committed",
		Example: "  chronos group delete billing",
		Args:    someGroups,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		answers, err := admin.DeleteGroups(ctx, args...)
		if err != nil {
			return err
		}
		var refused []error
		for _, one := range answers.Sorted() {
			if one.Err != nil {
				refused = append(refused, groupRefusal(one.Group, one.Err))
				continue
			}
			err := p.Sentence(groupDeleted{one.Group}, "deleted: %s", output.Visible(&one.Group, nil))
			if err != nil {
				return err
			}
		}
		return errors.Join(refused...)
	})
}
