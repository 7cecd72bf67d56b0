package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const groupHelp = `Inspect consumer groups and their lag, and change their committed offsets.

The command uses the standard Kafka protocol (--bootstrap). Lag counts only the records that
consumers can read, so it excludes scheduled records that are still pending. list and delete also
cover share groups; use chronos queue or chronos share for other operations on them.

Exit codes: 0 on success, 1 if the server rejects the request or is unreachable, 2 if the command
line is invalid.`

// groupCommand holds the state that the subcommands of chronos group share.
type groupCommand struct{ Kafka }

// NewGroup returns the chronos group command.
func NewGroup(c clock.Clock) *cobra.Command {
	g := &groupCommand{NewKafka(c)}
	return usage.Parent("group", "Manage consumer groups: list, describe, reset, delete", groupHelp,
		g.newList(), g.newDescribe(), g.newReset(), g.newDelete())
}

// GroupError adds the group ID to a server error, and explains the error codes that are unclear on
// their own. It returns nil if err is nil.
func GroupError(group string, err error) error {
	name := output.Visible(&group, nil)
	switch {
	case errors.Is(err, kerr.GroupIDNotFound):
		return service.Errorf("there is no group %s; run chronos group list to see the groups", name)
	case errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.UnknownMemberID):
		return service.Errorf("group %s has members; stop them first", name)
	case err != nil:
		return fmt.Errorf("group %s: %w", name, err)
	default:
		return nil
	}
}

// GroupListed is one entry in the output of chronos group list.
type GroupListed struct {
	Group        string `json:"group"`
	Type         string `json:"type"` // classic, consumer or share
	State        string `json:"state"`
	ProtocolType string `json:"protocol_type"`
}

// Groups lists the groups that match the filters, sorted by ID. An empty filter matches all groups.
// It fails if groups may be missing.
func (c Admin) Groups(ctx context.Context, types, states []string) ([]GroupListed, error) {
	all, err := c.someGroups(ctx, types, states)
	if err != nil {
		return nil, err
	}
	return all, c.coordinatorGap(ctx, offsetsTopic, "groups")
}

// The partitions of these topics have the coordinators of groups and of transactions.
const offsetsTopic, transactionsTopic = "__consumer_offsets", "__transaction_state"

// coordinatorGap returns an error if a list from all brokers may lack some things, because a
// partition of their coordinators' topic has no leader. Not every user may see that topic, but
// each can see that the cluster has no controller.
func (c Admin) coordinatorGap(ctx context.Context, topic, things string) error {
	// A request that names the topic would leave a denial in the audit log.
	found, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.Raw)
	if err != nil {
		return err
	}
	isMissing := found.ControllerID < 0
	for _, t := range found.Topics {
		isMissing = isMissing || t.Topic != nil && *t.Topic == topic && slices.ContainsFunc(t.Partitions,
			func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
	}
	if !isMissing {
		return nil
	}
	return service.Errorf("some %s may be missing, because their coordinators are unavailable; see "+
		"chronos doctor", things)
}

// someGroups sends the request itself, because kadm does not return group types.
func (c Admin) someGroups(ctx context.Context, types, states []string) ([]GroupListed, error) {
	r := kmsg.NewPtrListGroupsRequest()
	r.TypesFilter, r.StatesFilter = types, states
	resp, err := r.RequestWith(ctx, c.Raw)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	all := make([]GroupListed, len(resp.Groups))
	for i, g := range resp.Groups {
		all[i] = GroupListed{g.Group, g.GroupType, g.GroupState, g.ProtocolType}
	}
	slices.SortFunc(all, func(a, b GroupListed) int { return strings.Compare(a.Group, b.Group) })
	// The request goes to all brokers, and two of them may list a group whose coordinator is moving.
	return slices.CompactFunc(all, func(a, b GroupListed) bool { return a.Group == b.Group }), nil
}

// spell gives the values of a filter Kafka's spelling. It refuses an unknown one, for which a
// broker would return an empty list.
func spell(flag string, values []string, known ...string) error {
	for i, text := range values {
		if err := flagvalue.OneOf(&values[i], known...).Set(text); err != nil {
			return usage.Errorf("--%s %q: %v", flag, text, err)
		}
	}
	return nil
}

func (g *groupCommand) newList() *cobra.Command {
	var types, states []string
	cmd := g.NewAdminCommand(&cobra.Command{
		Use:   "list",
		Short: "List the groups",
		Example: "  chronos group list --type consumer\n" +
			"  chronos group list --state Empty -o json | jq -r .group",
		Args: usage.NoArguments,
	}, func(ctx context.Context, admin Admin, p *output.Printer, _ []string) error {
		err := cmp.Or(spell("type", types, "classic", "consumer", "share", "streams"),
			spell("state", states, "Empty", "Stable", "PreparingRebalance", "CompletingRebalance",
				"Assigning", "Reconciling", "NotReady", "Dead"))
		if err != nil {
			return err
		}
		all, err := admin.someGroups(ctx, types, states)
		if err != nil {
			return err
		}
		head := []string{"GROUP", "TYPE", "STATE", "PROTOCOL TYPE"}
		gap, none := admin.coordinatorGap(ctx, offsetsTopic, "groups"), "there are no groups"
		return output.PartialList(p, all, gap, none, head, func(one GroupListed) []string {
			row := []string{output.NameCell(one.Group), one.Type, one.State}
			if one.ProtocolType != "" { // It is empty if the group never had members.
				row = append(row, output.Cell(&one.ProtocolType, nil))
			}
			return row
		})
	})
	cmd.Flags().StringSliceVar(&types, "type", nil,
		"only groups of this type: classic, consumer (server-side assignment) or share")
	cmd.Flags().StringSliceVar(&states, "state", nil,
		"only groups in this state: Empty, Stable, PreparingRebalance, CompletingRebalance, Assigning "+
			"or Reconciling")
	return cmd
}

// groupDeleted is the JSON output of chronos group delete for one group.
type groupDeleted struct {
	Deleted string `json:"deleted"`
}

func (g *groupCommand) newDelete() *cobra.Command {
	dryRun := false
	cmd := g.NewAdminCommand(&cobra.Command{
		Use:     "delete GROUP...",
		Short:   "Delete groups that have no members, including their committed offsets",
		Example: "  chronos group delete billing",
		Args:    AtLeastOne("GROUP"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		p.Warn(group.DeletionWarnings(ctx, admin.Raw, args...)...)
		if dryRun {
			return admin.previewGroupDeletion(ctx, p, args)
		}
		responses, err := admin.DeleteGroups(ctx, args...)
		if err != nil {
			return err
		}
		var rejected []error
		for _, one := range responses.Sorted() {
			if one.Err != nil {
				rejected = append(rejected, GroupError(one.Group, one.Err))
				continue
			}
			err := p.Result(groupDeleted{one.Group}, "deleted: %s", output.Visible(&one.Group, nil))
			if err != nil {
				return err
			}
		}
		return errors.Join(rejected...)
	})
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return cmd
}
