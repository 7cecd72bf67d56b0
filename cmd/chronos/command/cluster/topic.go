package cluster

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const moveHelp = `Move partitions of a topic to the brokers in --to, the preferred leader first.

Pending records, IDs and open transactions move with their partition. The list may be longer or
shorter than the current one, but it cannot have two brokers. At a terminal, a shorter list needs
confirmation. chronos cluster balance leaves these partitions where you have put them.` +
	operationHelp

const replicasHelp = `Change the replication factor of a topic. The cluster chooses the brokers.

The factor cannot be 2, because two replicas lose their quorum when either fails.` + operationHelp

// TopicCommands returns the subcommands of chronos topic that move replicas.
func TopicCommands(c clock.Clock) []*cobra.Command {
	s := &starter{Command: new(remote.New(c)), clock: c}
	all := []*cobra.Command{s.newMove(), s.newReplicas()}
	commonflag.AcceptYes(all[1].Flags())
	for _, cmd := range all {
		commonflag.TopicArgument(s.addFlags(cmd), 0)
	}
	return all
}

func (s *starter) newMove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "move TOPIC --partition P[,P...] --to BROKER[,BROKER...]",
		Short:   "Move partitions to other brokers",
		Long:    moveHelp,
		Example: "  chronos topic move orders --partition 3 --to 4,5,6",
		Args:    cobra.ArbitraryArgs, // Some arguments may belong to the lists.
	}
	var r httpapi.MoveRequest
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask before lowering the number of replicas")
	lists := listFlags{cmd: cmd}
	lists.add(&r.Partitions, "partition", "p", "the partitions to move, such as 0,3")
	lists.add(&r.To, "to", "", "node IDs of the new replicas, the preferred leader first")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if args = lists.resolve(args); len(args) != 1 || len(r.Partitions) == 0 || len(r.To) == 0 {
			return usage.Errorf("%s requires one TOPIC, --partition and --to, as in: %[1]s orders "+
				"--partition 3 --to 4,5,6", cmd.CommandPath())
		}
		err := cmp.Or(checkDistinct(r.Partitions, "partition"), checkDistinct(r.To, "broker"))
		if err != nil {
			return err
		}
		o := order{
			needsQuestion: dropsReplicas,
			path:          "/v1/cluster/move", nothingToDo: "the replicas are already " + replicasCell(r.To),
			body: func(how httpapi.Confirmation) any {
				r.Topic, r.DryRun = args[0], how.DryRun
				return r
			},
		}
		if !*yes {
			o.question = "Keep only " + output.CountOf(int64(len(r.To)), "replica") + "?"
		}
		return s.start(cmd, o)
	}
	return cmd
}

// dropsReplicas catches a user who takes --to for the target of one replica.
func dropsReplicas(plan *operations.Plan) bool {
	return slices.ContainsFunc(plan.Moves, func(m operations.Move) bool {
		return len(m.To) < len(m.From)
	})
}

func (s *starter) newReplicas() *cobra.Command {
	return &cobra.Command{
		Use:     "replicas TOPIC FACTOR",
		Short:   "Change the replication factor of a topic",
		Long:    replicasHelp,
		Example: "  chronos topic replicas orders 5",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 2 {
				return nil
			}
			return usage.Errorf("%s requires a TOPIC and a FACTOR, as in: %[1]s orders 5",
				cmd.CommandPath())
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			factor, err := strconv.ParseUint(strings.TrimSpace(args[1]), 10, 15)
			if err != nil || factor == 0 {
				return usage.Errorf("the replication factor is %.40q; want a number of replicas, such as "+
					"3; to choose the brokers, use chronos topic move", args[1])
			}
			return s.start(cmd, order{
				path:        "/v1/cluster/replicas",
				nothingToDo: "each partition already has " + output.CountOf(int64(factor), "replica"),
				body: func(how httpapi.Confirmation) any {
					return httpapi.ReplicasRequest{Topic: args[0], Factor: int(factor), DryRun: how.DryRun}
				},
			})
		},
	}
}
