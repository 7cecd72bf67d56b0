package cluster

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

const removeHelp = `Copy all replicas of some brokers to the other brokers, and then remove them.

A broker may be running or down. A removed broker stops, and cannot return with its data directory.
The command is refused if fewer brokers than replicas would remain. At a terminal it asks for
confirmation.` + operationHelp

const balanceHelp = `Spread the replicas and leaderships evenly over the brokers and racks.

Run it after you have added brokers. Brokers that are down or nearly full get no replicas.
Partitions whose replicas you have chosen yourself do not move.` + operationHelp

const nothingToBalance = "no move would improve the balance; brokers that are down, and " +
	"partitions whose replicas you have chosen, are left out"

func (s *starter) newRemove() *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:     "remove BROKER...",
		Short:   "Move all replicas off brokers, and remove the brokers permanently",
		Long:    removeHelp,
		Example: "  chronos cluster remove 4 --dry-run\n  chronos cluster remove 4 5",
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := brokerArguments(cmd, args)
			if err != nil {
				return err
			}
			o := order{path: "/v1/cluster/remove", isBound: true}
			o.body = func(how httpapi.Confirmation) any {
				return httpapi.RemoveRequest{Brokers: nodes, Confirmation: how}
			}
			if !yes {
				o.question = "Remove " + topology.NameBrokers(nodes) + " permanently?"
			}
			return s.start(cmd, o)
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return s.addFlags(cmd)
}

func (s *starter) newBalance() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "balance",
		Short:   "Spread the replicas and leaderships evenly over the brokers",
		Long:    balanceHelp,
		Example: "  chronos cluster balance --dry-run\n  chronos cluster balance",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return s.start(cmd, order{
				path: "/v1/cluster/balance", nothingToDo: nothingToBalance,
				body: func(how httpapi.Confirmation) any { return httpapi.BalanceRequest{Confirmation: how} },
			})
		},
	}
	commonflag.AcceptYes(cmd.Flags())
	return s.addFlags(cmd)
}
