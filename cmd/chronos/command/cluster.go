package command

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const clusterStatusHelp = `Show the brokers and replica groups of a cluster, as the one sees them
that --http names. It asks no other, so it answers also when most are down.

A group is at risk if one more death stops it, and offline if it has no leader. A member that is
behind lacks so many marks, which are the entries of its group's log. For each group that cannot
take writes, the last lines give the cause and the remedy.

Exit codes: 0 when the broker has answered, whatever it says; chronos doctor judges.`

// NewCluster builds the commands about a cluster.
func NewCluster(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "See and operate the brokers of a cluster: status, upgrade, recover",
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	s := remote.New(c)
	cmd.AddCommand(s.NewHTTPCommand(&cobra.Command{
		Use:     "status",
		Short:   "Show which brokers are up, who leads, and who is behind",
		Long:    clusterStatusHelp,
		Example: "  chronos cluster status\n  chronos cluster status -o json | jq .partitions",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var answer httpapi.ClusterAnswer
			if err := s.Client().Ask(cmd.Context(), "GET", "/v1/cluster", nil, &answer); err != nil {
				return err
			}
			return printCluster(s.Printer(cmd), answer)
		},
	}), newClusterUpgrade(&s), newClusterRecover(&s))
	return cmd
}

func printCluster(p *output.Printer, a httpapi.ClusterAnswer) error {
	if p.JSON || a.Cluster == nil {
		return p.Sentence(a, "this is a single node, and in no cluster")
	}
	up, brokers := 0, [][]string{{"BROKER", "STATE", "KAFKA", "PEER", "RACK", "CLOCK", "LEVEL"}}
	for _, b := range a.Brokers {
		ahead, level := "-", "-"
		if b.ClockAheadMs != nil {
			up, ahead, level = up+1, fmt.Sprintf("%+dms", *b.ClockAheadMs), strconv.Itoa(b.FeatureLevel)
		}
		brokers = append(brokers, []string{
			nodeCell(b.Node), inWords(b.State), output.Graphic(b.KafkaAddr), output.Graphic(b.PeerAddr),
			cmp.Or(output.Graphic(b.Rack), "-"), ahead, level,
		})
	}
	groups := [][]string{{"GROUP", "STATE", "LEADER", "TERM", "PARTITIONS", "MEMBERS"}}
	for _, g := range a.Groups {
		name, partitions := fmt.Sprint(g.Group), strconv.Itoa(g.Partitions)
		if g.Group == 0 {
			name, partitions = "metadata", "-"
		}
		groups = append(groups, []string{
			name, inWords(g.State), nodeCell(g.Leader), fmt.Sprint(g.Term), partitions,
			membersCell(g.Members),
		})
	}
	err := p.Table([][]string{
		{"cluster", fmt.Sprintf("%s, at feature level %d", a.ID, a.FeatureLevel)},
		{"brokers", fmt.Sprintf("%d of %d up, as broker %d sees it", up, len(a.Brokers), a.Asked)},
		{"partitions", partitionsCell(a.Partitions)},
	})
	if err == nil {
		err = printSection(p, brokers)
	}
	if err == nil {
		err = printSection(p, groups)
	}
	if problems := problemRows(a.Groups); err == nil && len(problems) > 0 {
		err = printSection(p, problems)
	}
	return err
}

// problemRows gives the cause and the remedy for each group that cannot take writes.
func problemRows(groups []httpapi.ReplicaGroup) (rows [][]string) {
	for _, g := range groups {
		if g.Problem == nil {
			continue
		}
		name := fmt.Sprintf("group %d", g.Group)
		if g.Group == 0 {
			name = "metadata"
		}
		rows = append(rows, []string{name, output.Graphic(g.Problem.What)},
			[]string{"  to do", output.Graphic(g.Problem.Do)})
	}
	return rows
}

func inWords(state string) string { return strings.ReplaceAll(state, "_", " ") }

func nodeCell(node int32) string {
	if node < 0 {
		return "-"
	}
	return strconv.Itoa(int(node))
}

func membersCell(members []httpapi.Member) string {
	cells := make([]string, len(members))
	for i, m := range members {
		var notes []string
		if m.State != httpapi.StateOK && (m.State != "behind" || m.BehindMarks == 0) {
			notes = append(notes, inWords(m.State))
		}
		if m.BehindMarks > 0 {
			notes = append(notes, countOf(m.BehindMarks, "mark")+" behind")
		}
		if cells[i] = nodeCell(m.Node); len(notes) > 0 {
			cells[i] += " (" + strings.Join(notes, ", ") + ")"
		}
	}
	return strings.Join(cells, ", ")
}

// partitionsCell names what is wrong, the worst first.
func partitionsCell(n httpapi.ClusterPartitions) string {
	var wrong []string
	note := func(count int, what string) {
		if count > 0 {
			wrong = append(wrong, fmt.Sprintf("%d %s", count, what))
		}
	}
	note(n.Offline, "offline")
	note(n.Unwritable, "cannot take writes")
	note(n.UnderMinimum, "below min.insync.replicas")
	note(n.AtRisk, "at risk: one more death stops them")
	note(n.UnderReplicated, "under-replicated")
	return fmt.Sprintf("%d; %s", n.All, cmp.Or(strings.Join(wrong, "; "), "all replicas are in sync"))
}
