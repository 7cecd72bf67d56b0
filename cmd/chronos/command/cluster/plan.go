package cluster

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

const (
	// moveRowsMax limits the moves in a printed plan. JSON output has all moves.
	moveRowsMax = 40
	// namedPartitionsMax is the largest move whose partitions a plan names.
	namedPartitionsMax = 3
)

// printPlan prints the moves of a plan, their effect on each broker and rack, and their totals.
func printPlan(p *output.Printer, plan *operations.Plan) error {
	var err error
	if len(plan.Moves) > 0 {
		err = p.Table(moveRows(plan.Moves))
		if more := len(plan.Moves) - moveRowsMax; err == nil && more > 0 {
			err = p.Result(nil, "and %d more; -o json lists all moves", more)
		}
		if err == nil {
			err = p.Section(loadRows(plan), rackRows(plan.Racks))
		}
		if err == nil {
			err = p.Result(nil, "")
		}
	}
	if err == nil {
		err = printWarnings(p, plan)
	}
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%s, %s to copy", output.CountOf(int64(len(plan.Moves)), "move"),
		flagvalue.RoundedSize(plan.Bytes))
	if len(plan.Brokers) > 0 {
		text += ", then remove " + topology.NameBrokers(plan.Brokers)
	}
	return p.Result(nil, "plan: %s", text)
}

func printWarnings(p *output.Printer, plan *operations.Plan) error {
	for _, warning := range plan.Warnings {
		if err := p.Result(nil, "warning: %s", output.Graphic(warning)); err != nil {
			return err
		}
	}
	return nil
}

func moveRows(moves []operations.Move) [][]string {
	rows := [][]string{{"GROUP", "PARTITIONS", "FROM", "TO", "TO COPY"}}
	for _, m := range moves[:min(len(moves), moveRowsMax)] {
		partitions := strconv.Itoa(m.PartitionCount)
		if m.PartitionCount > 0 && m.PartitionCount <= namedPartitionsMax {
			partitions = partitionNames(m.Partitions, m.PartitionCount)
		}
		group := groupCell(m.Group)
		if m.IsSplit {
			group += " (split)"
		}
		rows = append(rows, []string{
			group, partitions, replicasCell(m.From), replicasCell(m.To), flagvalue.RoundedSize(m.Bytes),
		})
	}
	return rows
}

func groupCell(group uint32) string {
	if group == 0 {
		return "metadata"
	}
	return fmt.Sprint(group)
}

// replicasCell formats a list of replicas as --to takes it.
func replicasCell(ids []int32) string { return strings.ReplaceAll(output.NodeList(ids), " ", "") }

// partitionNames formats the first partitions of a set that has count of them.
func partitionNames(first []operations.Partition, count int) string {
	names := make([]string, len(first))
	for i, one := range first {
		names[i] = fmt.Sprintf("%s-%d", output.NameCell(one.Topic), one.Index)
	}
	text := strings.Join(names, ", ")
	if count > len(first) {
		text += fmt.Sprintf(" and %d more", count-len(first))
	}
	return text
}

func loadRows(plan *operations.Plan) [][]string {
	after := map[int32]operations.BrokerLoad{}
	for _, load := range plan.After {
		after[load.Broker] = load
	}
	rows := [][]string{{"BROKER", "REPLICAS", "LEADERS", "SIZE", "FREE"}}
	for _, old := range plan.Before {
		next := after[old.Broker]
		rows = append(rows, []string{
			output.NodeCell(old.Broker), changeCell(old.Replicas, next.Replicas),
			changeCell(old.Leaders, next.Leaders),
			changeCell(flagvalue.RoundedSize(old.Bytes), flagvalue.RoundedSize(next.Bytes)),
			changeCell(freeCell(old), freeCell(next)),
		})
	}
	return rows
}

func freeCell(load operations.BrokerLoad) string {
	if load.FreeBytes == nil {
		return "-"
	}
	return flagvalue.RoundedSize(*load.FreeBytes)
}

func rackRows(racks []operations.RackChange) [][]string {
	rows := [][]string{{"RACK", "BROKERS", "PARTITIONS OFFLINE WITHOUT IT"}}
	for _, r := range racks {
		rows = append(rows, []string{
			output.Graphic(r.Rack), changeCell(r.Before.Brokers, r.After.Brokers),
			changeCell(r.Before.Critical, r.After.Critical),
		})
	}
	return rows
}

func changeCell[T comparable](before, after T) string {
	if before == after {
		return fmt.Sprint(before)
	}
	return fmt.Sprintf("%v -> %v", before, after)
}
