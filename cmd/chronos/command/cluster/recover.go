package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const clusterUpgradeHelp = `Raise a cluster to the feature level of this version.

Run it once every broker, standby and backup job has the new version. Until then a broker can go
back to the previous version, which afterwards refuses to start. A single node raises its level
when it starts.

Every broker must be running. List permanently lost brokers in --lost. They are removed from
the cluster, and cannot return with their data directories. The broker at --http does not have to
be ready.`

const clusterRecoverHelp = `Restart the replica groups that have permanently lost their quorum.

List the brokers whose disks are lost in --lost, and start all other brokers. After a restore of all
data directories from copies, leave --lost out. The broker at --http does not have to be ready.

The command shows a plan first. Each group restarts from its best surviving replica, so records that
only the lost brokers had are lost. Committed offsets among those records move back to the first
lost one. The lost brokers are removed, and stop if they return. If the command is interrupted, run
it again.

At a terminal it asks for confirmation. Elsewhere --accept-loss or --yes confirms the plan.
--dry-run only shows the plan.`

// lostFlag adds --lost, which may be repeated.
func lostFlag(cmd *cobra.Command, lost *[]int32) {
	cmd.Flags().Var(&flagvalue.Value[[]int32]{
		Target: lost, Kind: "ids", Format: output.NodeList,
		Parse: func(text string) ([]int32, error) {
			nodes := slices.Clone(*lost)
			for word := range strings.SplitSeq(text, ",") {
				node, err := strconv.ParseUint(strings.TrimSpace(word), 10, 31)
				if err != nil {
					return nil, errors.New("want node IDs separated by commas, such as 2,3")
				}
				nodes = append(nodes, int32(node))
			}
			return nodes, nil
		},
	}, "lost", "node IDs of the permanently lost brokers, such as 2,3")
	usage.MarkRepeatable(cmd.Flags(), "lost")
}

func newUpgrade(s *remote.Command) *cobra.Command {
	var r httpapi.UpgradeRequest
	cmd := &cobra.Command{
		Use:     "upgrade",
		Short:   "Raise the feature level, after all brokers have been upgraded",
		Long:    clusterUpgradeHelp,
		Example: "  chronos cluster upgrade\n  chronos cluster upgrade --lost 3",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var u httpapi.Upgraded
			if err := s.Client().Call(cmd.Context(), "POST", "/v1/cluster/upgrade", r, &u); err != nil {
				return err
			}
			if r.DryRun {
				return printUpgradePlan(s.Printer(cmd), u, r.Lost)
			}
			if u.From == u.To {
				return s.Printer(cmd).Result(u, "the cluster is at feature level %d", u.To)
			}
			return s.Printer(cmd).Result(u, "raised the feature level from %d to %d", u.From, u.To)
		},
	}
	lostFlag(cmd, &r.Lost)
	commonflag.DryRun(cmd.Flags(), &r.DryRun)
	commonflag.AcceptYes(cmd.Flags())
	return s.NewHTTPCommand(cmd)
}

// upgradePlan is the JSON output of chronos cluster upgrade --dry-run.
type upgradePlan struct {
	DryRun bool `json:"dry_run"`
	httpapi.Upgraded
	Lost []int32 `json:"lost,omitempty"`
}

func printUpgradePlan(p *output.Printer, u httpapi.Upgraded, lost []int32) error {
	text := fmt.Sprintf("would raise the feature level from %d to %d", u.From, u.To)
	if u.From == u.To {
		text = fmt.Sprintf("the cluster is at feature level %d", u.To)
	}
	if len(lost) > 0 {
		text += "\nwould remove brokers: " + output.NodeList(lost)
	}
	return p.Result(upgradePlan{true, u, lost}, "%s\n%s", text, commonflag.NothingChanged)
}

func newRecover(s *remote.Command) *cobra.Command {
	var r httpapi.RecoveryRequest
	yes, dryRun := false, false
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster that has lost a majority of its disks",
		Long:  clusterRecoverHelp,
		Example: "  chronos cluster recover --lost 2,3\n" +
			"  chronos cluster recover --lost 2,3 --accept-loss",
		Args: usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var plan httpapi.RecoveryPlan
			send := func() error {
				return s.Client().Call(cmd.Context(), "POST", "/v1/cluster/recover", r, &plan)
			}
			p := s.Printer(cmd)
			if err := send(); err != nil {
				return err
			}
			if plan.IsEmpty() {
				return p.Result(plan, "nothing to recover: no replica group has lost its quorum")
			}
			if err := printRecoveryPlan(p, &plan); err != nil {
				return err
			}
			if dryRun {
				return commonflag.EndDryRun(p)
			}
			if err := confirmRecovery(cmd, &plan, &r, yes); err != nil {
				return err
			}
			r.PlanID = plan.ID
			if err := send(); err != nil {
				return err
			}
			return p.Result(plan, "\nThe cluster is recovered. See chronos cluster status.%s",
				stepsAfterLoss(&plan))
		},
	}
	lostFlag(cmd, &r.Lost)
	cmd.Flags().BoolVar(&r.AcceptLoss, "accept-loss", false,
		"accept that acknowledged records may be lost")
	cmd.Flags().BoolVar(&r.AcceptEmpty, "accept-empty", false,
		"restart partitions that have no surviving replica, without their records")
	commonflag.DryRun(cmd.Flags(), &dryRun)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return s.NewHTTPCommand(cmd)
}

// stepsAfterLoss says what a finished recovery leaves to the operator.
func stepsAfterLoss(plan *httpapi.RecoveryPlan) string {
	if !plan.MayLose {
		return ""
	}
	return `
Committed offsets beyond the end offsets have moved back to them.

What remains to do:
1. Restart the consumers that were running. They may have positions among the lost records.
2. Move back the offsets that applications store outside the cluster.
3. Look for transactions that lost their end: chronos txn find-hanging
4. Review topics, configs, quotas, users and ACLs, which may have returned to an older state.`
}

// confirmRecovery returns nil if the operator has agreed to a plan.
func confirmRecovery(
	cmd *cobra.Command, plan *httpapi.RecoveryPlan, r *httpapi.RecoveryRequest, yes bool,
) error {
	interactive := !yes && commonflag.HasTerminal(cmd)
	switch {
	case plan.EmptiesPartitions && !r.AcceptEmpty:
		return errors.New("nothing was changed: some partitions have no surviving replica; add" +
			" --accept-loss and --accept-empty to restart them without their records")
	case !interactive && plan.MayLose && !r.AcceptLoss:
		return errors.New("nothing was changed: add --accept-loss to carry out this plan")
	case !interactive && !yes && !r.AcceptLoss:
		return errors.New("nothing was changed: add --yes to carry out this plan")
	case !interactive:
		return nil
	}
	question := "Carry out this plan?"
	if plan.MayLose {
		question = "Accept the loss and carry out this plan?"
	}
	if prompt.Confirm(cmd.Context(), cmd.InOrStdin(), cmd.ErrOrStderr(), "\n"+question) {
		r.AcceptLoss = plan.MayLose
		return nil
	}
	return errors.New("nothing was changed: the plan was not confirmed")
}

// internalTopics are omitted from the printed plan, except for partitions with a note. They have
// many partitions, and their offsets are of no use to an operator.
var internalTopics = []string{"__consumer_offsets", "__transaction_state"}

func printRecoveryPlan(p *output.Printer, plan *httpapi.RecoveryPlan) error {
	if p.JSON {
		return p.Object(plan)
	}
	summary := [][]string{{"surviving brokers", output.NodeList(plan.Survivors)}}
	if len(plan.Lost) > 0 {
		summary = append(summary, []string{"brokers to remove", output.NodeList(plan.Lost)})
	}
	groups := [][]string{{"GROUP", "RESTARTS FROM", "PARTITIONS", "REBUILT ON", "ACKNOWLEDGED WRITES"}}
	partitions := [][]string{{"TOPIC", "PARTITION", "GROUP", "END OFFSET", "STAGING END", "NOTE"}}
	for _, g := range plan.Groups {
		groups = append(groups, groupRecoveryRow(g))
		for _, one := range g.Partitions {
			note := partitionRecoveryNote(g, one)
			if note == "" && slices.Contains(internalTopics, one.Topic) {
				continue
			}
			partitions = append(partitions, []string{
				one.Topic, fmt.Sprint(one.Index), fmt.Sprint(g.Group), fmt.Sprint(one.End),
				fmt.Sprint(one.StagingEnd), note,
			})
		}
	}
	slices.SortStableFunc(partitions[1:], func(a, b []string) int {
		return cmp.Or(strings.Compare(a[0], b[0]),
			strings.Compare(fmt.Sprintf("%10s", a[1]), fmt.Sprintf("%10s", b[1])))
	})
	err := p.Table(summary)
	if err == nil {
		err = p.Section(groups, partitions)
	}
	if err == nil && plan.MayLose {
		_, err = fmt.Fprintln(p.Out, "\nRecords beyond these offsets may have been acknowledged. They"+
			" are lost, and their offsets are used again.")
	}
	return err
}

func groupRecoveryRow(g httpapi.GroupRecovery) []string {
	row := []string{
		fmt.Sprint(g.Group), "broker " + output.NodeCell(g.Source), strconv.Itoa(len(g.Partitions)), "-",
		"all kept",
	}
	if g.Group == 0 {
		row[0], row[2] = "metadata", "-"
	}
	if len(g.Rebuilt) > 0 {
		row[3] = output.NodeList(g.Rebuilt)
	}
	if g.MayLose {
		row[4] = "the newest may be lost"
	}
	if g.Source < 0 {
		row[1] = "nothing"
		if g.MayLose {
			row[4] = "all lost"
		}
	}
	return row
}

func partitionRecoveryNote(g httpapi.GroupRecovery, p httpapi.PartitionRecovery) string {
	var notes []string
	if g.Source < 0 {
		notes = append(notes, "restarts empty")
	}
	if p.IsOffline {
		notes = append(notes, "corrupt, stays offline")
	}
	for _, node := range p.DiscardedOn {
		notes = append(notes, fmt.Sprintf("broker %d has other records, which are discarded", node))
	}
	return strings.Join(notes, "; ")
}
