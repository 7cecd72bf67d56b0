package cluster

import (
	"cmp"
	"fmt"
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

const operationsHelp = `List the running operations and those that have ended last, or show one.

An operation is a removal, a balance, a move of partitions or a change of a replication factor.

With --watch, the command shows the progress until the running operations have ended. It then exits
with 0 if they are done, and with 1 if one was cancelled.`

const cancelHelp = `Cancel a running operation. Without an ID, cancel all running operations.

Finished moves stay. The other partitions keep their old replicas, and the incomplete copies are
deleted. A broker whose removal is cancelled stays in the cluster.`

// operationArgument parses the optional ID of an operation. It returns nil if there is none.
func operationArgument(cmd *cobra.Command, args []string) (id *int64, _ error) {
	if len(args) > 0 {
		n, err := strconv.ParseInt(strings.TrimSpace(args[0]), 10, 64)
		if id = &n; err != nil || n < 1 || len(args) > 1 {
			return nil, usage.Errorf("%s takes the ID of one operation, not %.40q; chronos cluster "+
				"operations lists the IDs", cmd.CommandPath(), strings.Join(args, " "))
		}
	}
	return id, nil
}

// fetchOperations returns all operations, or only the one with the given ID.
func fetchOperations(cmd *cobra.Command, s *remote.Command, id *int64) (operations.List, error) {
	var list operations.List
	err := s.Client().Call(cmd.Context(), "GET", operationsPath, nil, &list)
	if err != nil || id == nil {
		return list, err
	}
	one := findOperation(list.Operations, *id)
	if one == nil {
		return list, fmt.Errorf("there is no operation %d; chronos cluster operations lists the "+
			"operations", *id)
	}
	list.Operations = []operations.Progress{*one}
	return list, nil
}

func idsOf(all []operations.Progress) []int64 {
	ids := make([]int64, len(all))
	for i, o := range all {
		ids[i] = o.ID
	}
	return ids
}

func newOperations(s *remote.Command, c clock.Clock) *cobra.Command {
	watch := false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "operations [ID]",
		Short:   "Show the progress of removals, balances and moves",
		Long:    operationsHelp,
		Example: "  chronos cluster operations\n  chronos cluster operations 7 --watch",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := operationArgument(cmd, args)
			if err != nil {
				return err
			}
			list, err := fetchOperations(cmd, s, id)
			if err != nil {
				return err
			}
			if list.IsStale {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v, so its list may be outdated\n", errStale)
			}
			if watch && id == nil {
				list.Operations = operations.Running(list.Operations)
			}
			switch p := s.Printer(cmd); {
			case len(list.Operations) == 0 && watch && list.IsStale:
				return fmt.Errorf("%w, and may have missed an operation; ask another broker", errStale)
			case len(list.Operations) == 0:
				return p.Result(list, "no operation is running")
			case watch:
				return newWatcher(cmd, s, c).follow(cmd.Context(), p, idsOf(list.Operations)...)
			case p.JSON:
				return p.Object(list)
			default:
				return p.Table(operationRows(list.Operations))
			}
		},
	})
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "show the progress until the operations end")
	return cmd
}

func operationRows(all []operations.Progress) [][]string {
	rows := [][]string{
		{"OPERATION", "KIND", "STATE", "STARTED", "MOVES", "COPIED", "TIME LEFT", "WAITING BECAUSE"},
	}
	for _, o := range all {
		left := "-"
		if o.TimeLeftMs != nil {
			left = roughly(*o.TimeLeftMs)
		}
		rows = append(rows, []string{
			fmt.Sprint(o.ID), strings.TrimSpace(output.Graphic(o.Kind) + " " + replicasCell(o.Brokers)),
			output.Graphic(o.State), output.Timestamp(clock.UnixMs(o.StartedMs)),
			fmt.Sprintf("%d of %d", o.MovesDone, o.Moves), copiedCell(&o), left,
			cmp.Or(output.Graphic(o.WaitsFor), "-"),
		})
	}
	return rows
}

func newCancel(s *remote.Command) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use:     "cancel [ID]",
		Short:   "Cancel a removal, a balance or a move",
		Long:    cancelHelp,
		Example: "  chronos cluster cancel 7\n  chronos cluster cancel",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := operationArgument(cmd, args)
			if err != nil {
				return err
			}
			if dryRun {
				return previewCancel(cmd, s, id)
			}
			var c operations.Cancelled
			r := httpapi.CancelRequest{Operation: id}
			if err := s.Client().Call(cmd.Context(), "POST", "/v1/cluster/cancel", r, &c); err != nil {
				return err
			}
			return s.Printer(cmd).Result(c, "cancelled: %s", nameOperations(c.Operations))
		},
	}
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return s.NewHTTPCommand(cmd)
}

// cancelPlan is the JSON output of chronos cluster cancel --dry-run.
type cancelPlan struct {
	DryRun bool `json:"dry_run"`
	operations.Cancelled
}

func previewCancel(cmd *cobra.Command, s *remote.Command, id *int64) error {
	list, err := fetchOperations(cmd, s, id)
	if err != nil {
		return err
	}
	ids := idsOf(operations.Running(list.Operations))
	return s.Printer(cmd).Result(cancelPlan{true, operations.Cancelled{Operations: ids}},
		"would cancel: %s\n%s", cmp.Or(nameOperations(ids), "nothing"), commonflag.NothingChanged)
}

func nameOperations(ids []int64) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint("operation ", id)
	}
	return strings.Join(names, ", ")
}
