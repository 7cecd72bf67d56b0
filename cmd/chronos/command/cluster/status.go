package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const clusterStatusHelp = `Show the brokers and replica groups of a cluster, as seen by the broker
at --http. That broker responds even without a quorum, and asks the others for their disks and their
health conditions.

A replica group is at risk if one more broker failure would cost it its quorum, and offline if it
has no leader. The lag of a member is counted in entries of the group's Raft log. For each group
that cannot accept writes, the last lines give the cause and the remedy. Running operations
follow the replica groups, and the replicas that they move are marked as joining or leaving.

With --watch, the command polls every second until it is interrupted, also while the broker is
unreachable. It redraws a terminal. In a file or pipe it prints the status whenever it changes.

The exit code is 0 whenever the broker responds. Use chronos doctor for a health check.`

func newStatus(s *remote.Command, c clock.Clock) *cobra.Command {
	watch := false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "status",
		Short:   "Show the state of the brokers, the leaders and the replica lag",
		Long:    clusterStatusHelp,
		Example: "  chronos cluster status\n  chronos cluster status -o json | jq .partitions",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch {
				return watchCluster(cmd, s, c)
			}
			var resp httpapi.ClusterResponse
			if err := s.Client().Call(cmd.Context(), "GET", "/v1/cluster", nil, &resp); err != nil {
				return err
			}
			return printCluster(s.Printer(cmd), statusOf(cmd.Context(), s, resp))
		},
	})
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "keep showing the status as it changes")
	return cmd
}

// status is the output of chronos cluster status.
type status struct {
	httpapi.ClusterResponse
	Operations []operations.Progress `json:"operations,omitempty"` // the running ones
	// Health is empty if the server could not collect it.
	Health []remote.BrokerHealth `json:"broker_health,omitempty"`
}

func statusOf(ctx context.Context, s *remote.Command, a httpapi.ClusterResponse) status {
	if a.Cluster == nil {
		return status{ClusterResponse: a}
	}
	all := status{ClusterResponse: a, Operations: s.Client().RunningOperations(ctx)}
	ctx, cancel := context.WithTimeout(ctx, 2*remote.ExtraTimeout)
	defer cancel()
	if checkup, err := s.Client().Checkup(ctx); err == nil {
		all.Health = checkup.Brokers
	}
	return all
}

func printCluster(p *output.Printer, a status) error {
	if p.JSON || a.Cluster == nil {
		return p.Result(a, "this server is a single node, not part of a cluster")
	}
	up, brokers := 0, [][]string{{"BROKER", "STATE", "KAFKA", "PEER", "RACK", "CLOCK", "LEVEL"}}
	for _, b := range a.Brokers {
		ahead, level := "-", "-"
		if b.ClockAheadMs != nil {
			up, ahead, level = up+1, fmt.Sprintf("%+dms", *b.ClockAheadMs), strconv.Itoa(b.FeatureLevel)
		}
		brokers = append(brokers, []string{
			output.NodeCell(b.Node), brokerStateCell(b), cmp.Or(output.Graphic(b.KafkaAddr), "-"),
			output.Graphic(b.PeerAddr), cmp.Or(output.Graphic(b.Rack), "-"), ahead, level,
		})
	}
	groups := [][]string{{"GROUP", "STATE", "LEADER", "TERM", "PARTITIONS", "MEMBERS"}}
	for _, g := range a.Groups {
		name, partitions := fmt.Sprint(g.Group), strconv.Itoa(g.Partitions)
		if g.Group == 0 {
			name, partitions = "metadata", "-"
		}
		groups = append(groups, []string{
			name, inWords(g.State), output.NodeCell(g.Leader), fmt.Sprint(g.Term), partitions,
			membersCell(g.Members) + racksNote(g.CriticalRacks),
		})
	}
	summary := [][]string{
		{"cluster", fmt.Sprintf("%s, at feature level %d", a.ID, a.FeatureLevel)},
		{"brokers", fmt.Sprintf("%d of %d up, as seen by broker %d", up, len(a.Brokers), a.Responder)},
		{"partitions", partitionsCell(a.Partitions)},
	}
	if a.RackRisk != "" {
		summary = append(summary, []string{"racks", output.Graphic(a.RackRisk)})
	}
	err := p.Table(summary)
	if err == nil {
		err = p.Section(brokers, remote.HealthRows(a.Health), groups, operationRows(a.Operations))
	}
	if err == nil {
		err = printSecurity(p, a.Brokers)
	}
	if err == nil {
		err = p.Section(problemRows(a.Groups))
	}
	return err
}

func racksNote(critical []string) string {
	if len(critical) == 0 {
		return ""
	}
	return "; needs rack " + output.Graphic(strings.Join(critical, " and "))
}

// problemRows returns the cause and the remedy for each Raft group that cannot accept writes.
func problemRows(groups []httpapi.ReplicaGroup) (rows [][]string) {
	for _, g := range groups {
		if g.Problem == nil {
			continue
		}
		name := fmt.Sprintf("group %d", g.Group)
		if g.Group == 0 {
			name = "metadata"
		}
		rows = append(rows, []string{name, output.Graphic(g.Problem.Summary)},
			[]string{"  remedy", output.Graphic(g.Problem.Remedy)})
	}
	return rows
}

// stateWords has the text for the states whose names in the HTTP API do not explain themselves.
var stateWords = map[string]string{
	"aside": "starting or stopping", "clock_off": "clock skewed", "damaged": "corrupt",
}

func inWords(state string) string {
	return cmp.Or(stateWords[state], strings.ReplaceAll(state, "_", " "))
}

func brokerStateCell(b httpapi.Broker) string {
	state := inWords(b.State)
	if b.IsDrained {
		state += ", drained"
	}
	if b.IsBeingRemoved {
		state += ", being removed"
	}
	return state
}

func membersCell(members []httpapi.Member) string {
	cells := make([]string, len(members))
	for i, m := range members {
		var notes []string
		if m.IsJoining {
			notes = append(notes, "joining")
		}
		if m.IsLeaving {
			notes = append(notes, "leaving")
		}
		// A moving replica is expected to lack records.
		isExpected := (m.IsJoining || m.IsLeaving) && (m.State == "behind" || m.State == "copying")
		if m.State != httpapi.StateOK && !isExpected && (m.State != "behind" || m.BehindMarks == 0) {
			notes = append(notes, inWords(m.State))
		}
		if m.BehindMarks > 0 {
			notes = append(notes, fmt.Sprintf("lag %d", m.BehindMarks))
		}
		cells[i] = output.NodeCell(m.Node)
		if len(notes) > 0 {
			cells[i] += " (" + strings.Join(notes, ", ") + ")"
		}
	}
	return strings.Join(cells, ", ")
}

// partitionsCell formats the partition count, followed by the counts of unhealthy partitions, most
// severe first.
func partitionsCell(n httpapi.ClusterPartitions) string {
	var wrong []string
	note := func(count int, what string) {
		if count > 0 {
			wrong = append(wrong, fmt.Sprintf("%d %s", count, what))
		}
	}
	note(n.Offline, "offline")
	note(n.Unwritable, "cannot accept writes")
	note(n.UnderMinimum, "below min.insync.replicas")
	note(n.AtRisk, "at risk: one more broker failure takes them offline")
	note(n.UnderReplicated, "under-replicated")
	return fmt.Sprintf("%d; %s", n.All, cmp.Or(strings.Join(wrong, "; "), "all replicas are in sync"))
}
