package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const drainHelp = `Move the leaderships of a broker to the other brokers, before maintenance.

The broker keeps its replicas, so nothing is copied. It stays drained through restarts, until you
run the command with --undo. A drained broker still leads the partitions that no other broker can
lead, and the command names those.

Exit codes: 0 when the broker may stop, or at once with --no-wait or --undo; 1 if it still leads
partitions, if writes would fail without it, or if the request is refused; 2 if the command line is
invalid.`

const drainPath = "/v1/cluster/drain"

func (s *starter) newDrain() *cobra.Command {
	var r httpapi.DrainRequest
	cmd := &cobra.Command{
		Use:     "drain BROKER",
		Short:   "Move the leaderships off a broker, before maintenance",
		Long:    drainHelp,
		Example: "  chronos cluster drain 2\n  chronos cluster drain 2 --undo",
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := brokerArguments(cmd, args)
			if err != nil {
				return err
			}
			if len(nodes) > 1 {
				return usage.Errorf("%s takes one broker; run it once for each", cmd.CommandPath())
			}
			r.Broker, r.DryRun = &nodes[0], s.dryRun
			return s.drain(cmd, r)
		},
	}
	cmd.Flags().BoolVar(&r.Undo, "undo", false, "let the broker lead again")
	commonflag.AcceptYes(cmd.Flags())
	return s.addFlags(cmd)
}

func (s *starter) drain(cmd *cobra.Command, r httpapi.DrainRequest) error {
	w, p, node := newWatcher(cmd, s.Command, s.clock), s.Printer(cmd), *r.Broker
	var d operations.Drain
	if err := s.Client().Call(cmd.Context(), "POST", drainPath, r, &d); err != nil {
		return err
	}
	switch {
	case r.Undo && r.DryRun && d.IsDrained:
		return p.Result(d, "would let broker %d lead again\n%s", node, commonflag.NothingChanged)
	case r.Undo && r.DryRun:
		return p.Result(d, "broker %d is not drained\n%s", node, commonflag.NothingChanged)
	case r.Undo:
		return p.Result(d, "broker %d may lead again; its leaderships return in a few seconds", node)
	}
	switch err := printLeads(p, &d); {
	case err != nil:
		return err
	case r.DryRun && d.NeededBy != nil && !p.JSON:
		return p.Result(nil, "broker %d must not stop: %s\n%s", node, dependentsText(d.NeededBy),
			commonflag.NothingChanged)
	case r.DryRun:
		return commonflag.EndDryRun(p)
	case s.noWait && p.JSON:
		return nil
	case s.noWait:
		return p.Result(nil, "broker %d is giving up its leaderships; to wait for that, repeat the "+
			"command without --no-wait", node)
	}
	d, err := w.awaitDrain(cmd.Context(), node)
	if err != nil {
		return fmt.Errorf("%w; broker %d stays drained: repeat the command to wait again, or add --undo",
			err, node)
	}
	return printDrained(p, &d)
}

// printLeads prints the plan of a drain.
func printLeads(p *output.Printer, d *operations.Drain) error {
	if p.JSON {
		return p.Object(d)
	}
	if len(d.Leads) == 0 {
		return p.Result(nil, "plan: broker %d leads nothing now, and gets no leaderships", d.Broker)
	}
	rows := [][]string{{"GROUP", "PARTITIONS", "NEW LEADER"}}
	for _, g := range d.Leads {
		row := []string{groupCell(g.Group), strconv.Itoa(g.Partitions), output.NodeCell(g.Successor)}
		if g.Group == 0 {
			row[1] = "-"
		}
		if g.Successor < 0 && g.Partitions > 0 {
			row[2] = "none can lead " + partitionNames(g.Names, g.Partitions)
		}
		rows = append(rows, row)
	}
	if err := p.Table(rows); err != nil {
		return err
	}
	return p.Result(nil, "")
}

func hasSuccessor(g operations.LedGroup) bool { return g.Successor >= 0 }

// remaining returns the number of partitions that the broker leads, and the names of the first ones
// that no other broker can lead.
func remaining(d *operations.Drain) (count int, names []operations.Partition) {
	for _, g := range d.Leads {
		count, names = count+g.Partitions, append(names, g.Names...)
	}
	return count, names[:min(len(names), operations.PartitionsMax)]
}

// dependentsText says why a broker must not stop.
func dependentsText(d *operations.Dependents) string {
	var what []string
	if d.Metadata {
		what = append(what, "the metadata")
	}
	if d.Partitions > 0 {
		what = append(what, partitionNames(d.Names, d.Partitions))
	}
	return "too few other replicas are in sync for " + strings.Join(what, " and for ")
}

// awaitDrain polls until the broker may stop, or makes no progress towards that.
func (w *watcher) awaitDrain(ctx context.Context, node int32) (d operations.Drain, _ error) {
	// A replica may lag for a moment, and so may the metadata of the responding broker. The command
	// therefore gives up only on a drain that has been stuck for stableFor.
	advancedAt := w.clock.Elapsed()
	err := w.watch(ctx, func(ctx context.Context) (observation, error) {
		d = operations.Drain{}
		err := w.client.Call(ctx, "GET", fmt.Sprintf("%s?broker=%d", drainPath, node), nil, &d)
		if err == nil && d.IsStale {
			err = errStale
		}
		isAdvancing := d.IsDrained && slices.ContainsFunc(d.Leads, hasSuccessor)
		if err != nil || isAdvancing {
			advancedAt = w.clock.Elapsed()
		}
		count, _ := remaining(&d)
		text := fmt.Sprintf("waiting: broker %d still leads %s", node,
			output.CountOf(int64(len(d.Leads)), "replica group"))
		if len(d.Leads) == 0 && d.NeededBy != nil {
			text = "waiting: " + dependentsText(d.NeededBy)
		}
		if !d.IsDrained {
			text = fmt.Sprintf("waiting: broker %d does not show as drained", node)
		}
		isDone := d.IsDrained && !isAdvancing && count == 0 && d.NeededBy == nil
		isStuck := w.clock.Elapsed()-advancedAt >= stableFor
		return observation{isOver: isDone || isStuck, share: -1, text: text}, err
	})
	return d, err
}

// printDrained prints the result of a drain. It fails if writes would fail without the broker.
func printDrained(p *output.Printer, d *operations.Drain) error {
	count, names := remaining(d)
	if d.IsDrained && count == 0 && d.NeededBy == nil {
		return p.Result(d, "broker %d is drained, and leads no partitions", d.Broker)
	}
	if p.JSON {
		if err := p.Object(d); err != nil {
			return err
		}
	}
	if !d.IsDrained {
		return fmt.Errorf("the drain of broker %d was undone", d.Broker)
	}
	if count == 0 {
		return fmt.Errorf("broker %d is drained, but must not stop: %s; bring the other brokers in sync "+
			"and undo their drains, and repeat the command", d.Broker, dependentsText(d.NeededBy))
	}
	return fmt.Errorf("broker %d is drained, but no other broker can lead %s; bring the other "+
		"replicas in sync and undo their drains, or add replicas with chronos topic replicas", d.Broker,
		partitionNames(names, count))
}
