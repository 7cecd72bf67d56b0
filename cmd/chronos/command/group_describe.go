package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// groupDescribed is the output of chronos group describe for one group.
type groupDescribed struct {
	Group        string           `json:"group"`
	State        string           `json:"state"`
	ProtocolType string           `json:"protocol_type"`
	Protocol     string           `json:"protocol"`
	Lag          int64            `json:"lag"`
	Members      []groupMember    `json:"members"`
	Partitions   []groupPartition `json:"partitions"`
}

// groupMember describes a member, with the number of its assigned partitions and their total lag.
type groupMember struct {
	MemberID   string  `json:"member_id"`
	InstanceID *string `json:"instance_id,omitempty"`
	ClientID   string  `json:"client_id"`
	ClientHost string  `json:"client_host"`
	Partitions int     `json:"partitions"`
	Lag        int64   `json:"lag"`
}

// name returns the member's display name: its instance ID if it has one, and otherwise its member
// ID.
func (m *groupMember) name() string {
	if m.InstanceID != nil {
		return output.Cell(m.InstanceID, nil)
	}
	return output.Cell(&m.MemberID, nil)
}

// groupPartition holds the group's committed offset and lag in one partition.
type groupPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is nil before the first commit.
	Committed *int64 `json:"committed"`
	End       int64  `json:"end"`
	Lag       int64  `json:"lag"`
	MemberID  string `json:"member_id,omitempty"`
	Error     string `json:"error,omitempty"`
}

func (g *groupCommand) newDescribe() *cobra.Command {
	return g.newAdminCommand(&cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show the members of groups, and their lag by partition",
		Example: "  chronos group describe billing\n  chronos group describe billing -o json | jq .lag",
		Args:    someGroups,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		lags, err := admin.groupLags(ctx, args...)
		if err != nil {
			return err
		}
		var rejected []error
		for i, one := range lags.Sorted() {
			if err := one.Error(); err != nil {
				rejected = append(rejected,
					cmp.Or(admin.shareGroupHint(ctx, one.Group, err, "describe"), groupError(one.Group, err)))
				continue
			}
			if i > len(rejected) && !p.JSON {
				if err := p.Result(nil, ""); err != nil {
					return err
				}
			}
			if err := printGroup(p, describedGroup(&one)); err != nil {
				return err
			}
		}
		return errors.Join(rejected...)
	})
}

// describedGroup converts kadm's description of a group to the output form.
func describedGroup(l *kadm.DescribedGroupLag) *groupDescribed {
	d := &groupDescribed{
		Group: l.Group, State: l.State, ProtocolType: l.ProtocolType, Protocol: l.Protocol,
		Members: []groupMember{}, Partitions: []groupPartition{}, // [] instead of null in JSON
	}
	at := map[string]int{} // index into d.Members, by member ID
	for _, m := range l.Members {
		at[m.MemberID] = len(d.Members)
		d.Members = append(d.Members, groupMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID,
			ClientHost: m.ClientHost,
		})
	}
	for _, one := range l.Lag.Sorted() {
		p := groupPartition{
			Topic: one.Topic, Partition: one.Partition, End: one.End.Offset, Lag: readableLag(&one),
		}
		if one.Commit.At >= 0 {
			p.Committed = &one.Commit.At
		}
		if one.Err != nil {
			p.Error = usage.OneLine(one.Err)
		}
		if one.Member != nil {
			p.MemberID = one.Member.MemberID
			m := &d.Members[at[p.MemberID]]
			m.Partitions++
			m.Lag += p.Lag
		}
		d.Lag += p.Lag
		d.Partitions = append(d.Partitions, p)
	}
	return d
}

// readableLag returns the lag without the records that were deleted before the group read them.
// kadm includes those records.
func readableLag(l *kadm.GroupMemberLag) int64 {
	lag := l.Lag
	if l.Start.Err == nil {
		lag = min(lag, l.End.Offset-l.Start.Offset)
	}
	return max(lag, 0)
}

// printGroup prints the summary, members and partitions of a group.
func printGroup(p *output.Printer, d *groupDescribed) error {
	if p.JSON {
		return p.Object(d)
	}
	protocol := d.ProtocolType
	if d.Protocol != "" {
		protocol = fmt.Sprintf("%s, %s", d.ProtocolType, d.Protocol)
	}
	head := [][]string{{"group", output.Visible(&d.Group, nil)}, {"state", d.State}}
	if protocol != "" {
		head = append(head, []string{"protocol", output.Cell(&protocol, nil)})
	}
	head = append(head, []string{"members", strconv.Itoa(len(d.Members))},
		[]string{"lag", strconv.FormatInt(d.Lag, 10)})
	if err := p.Table(head); err != nil {
		return err
	}
	names := map[string]string{}
	rows := [][]string{{"MEMBER", "CLIENT", "HOST", "PARTITIONS", "LAG"}}
	for i := range d.Members {
		m := &d.Members[i]
		names[m.MemberID] = m.name()
		rows = append(rows, []string{
			m.name(), output.Cell(&m.ClientID, nil), output.Cell(&m.ClientHost, nil),
			strconv.Itoa(m.Partitions),
			strconv.FormatInt(m.Lag, 10),
		})
	}
	if err := p.Section(rows); err != nil {
		return err
	}
	rows = [][]string{{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"}}
	for _, one := range d.Partitions {
		row := []string{
			one.Topic, strconv.Itoa(int(one.Partition)), offsetCell(one.Committed),
			strconv.FormatInt(one.End, 10), strconv.FormatInt(one.Lag, 10), names[one.MemberID],
		}
		if one.Error != "" {
			row[3], row[4], row[5] = "-", "-", one.Error
		}
		rows = append(rows, row)
	}
	return p.Section(rows)
}

// offsetCell formats an optional offset, using a dash for nil.
func offsetCell(offset *int64) string {
	if offset == nil {
		return "-"
	}
	return strconv.FormatInt(*offset, 10)
}
