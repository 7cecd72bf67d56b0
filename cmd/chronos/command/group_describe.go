package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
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
	// UnknownLags counts the partitions that Lag leaves out.
	UnknownLags int `json:"unknown_lag_partitions,omitempty"`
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
	return g.NewAdminCommand(&cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show the members of groups, and their lag by partition",
		Example: "  chronos group describe billing\n  chronos group describe billing -o json | jq .lag",
		Args:    AtLeastOne("GROUP"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		all, err := group.Read(ctx, admin.Raw, args...)
		if err == nil {
			err = group.Measure(ctx, admin.Cluster(), all...)
		}
		if err != nil {
			return err
		}
		shares := sync.OnceValue(func() []string { return group.ShareGroups(ctx, admin.Raw) })
		var rejected []error
		for i, one := range all {
			if errors.Is(one.Err, kerr.GroupIDNotFound) && slices.Contains(shares(), one.ID) {
				one.Err = group.ErrShareGroup
			}
			if one.Err != nil {
				rejected = append(rejected, consumerGroupError(one.ID, one.Err, "queue describe"))
				continue
			}
			if i > len(rejected) && !p.JSON {
				if err := p.Result(nil, ""); err != nil {
					return err
				}
			}
			if err := printGroup(p, describedGroup(one)); err != nil {
				return err
			}
		}
		return errors.Join(rejected...)
	})
}

// describedGroup converts a group to the output form. Static members come first.
func describedGroup(g *group.Group) *groupDescribed {
	d := &groupDescribed{
		Group: g.ID, State: g.State, ProtocolType: g.ProtocolType, Protocol: g.Protocol,
		Lag: g.Lag, UnknownLags: g.UnknownLags,
		Members: []groupMember{}, Partitions: []groupPartition{}, // [] instead of null in JSON
	}
	for _, m := range g.Members {
		d.Members = append(d.Members,
			groupMember{m.ID, m.InstanceID, m.ClientID, m.Host, m.Partitions, m.Lag})
	}
	key := func(m groupMember) string { return *cmp.Or(m.InstanceID, new("\xff"+m.MemberID)) }
	slices.SortFunc(d.Members, func(a, b groupMember) int { return cmp.Compare(key(a), key(b)) })
	for _, one := range g.Partitions {
		p := groupPartition{
			Topic: one.Topic, Partition: one.Index, Committed: one.Committed, End: one.End, Lag: one.Lag,
		}
		if one.Err != nil {
			p.Error = usage.OneLine(one.Err)
		}
		if one.Member != nil {
			p.MemberID = one.Member.ID
		}
		d.Partitions = append(d.Partitions, p)
	}
	return d
}

// consumerGroupError is like GroupError, but suggests another command for a share group.
func consumerGroupError(id string, err error, other string) error {
	if errors.Is(err, group.ErrShareGroup) {
		return service.Errorf("%s is a share group; use chronos %s", output.Visible(&id, nil), other)
	}
	return GroupError(id, err)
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
		[]string{"lag", output.Lag(d.Lag, d.UnknownLags)})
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
	partitions := [][]string{{"TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"}}
	for _, one := range d.Partitions {
		row := []string{
			one.Topic, strconv.Itoa(int(one.Partition)), output.OffsetCell(one.Committed),
			strconv.FormatInt(one.End, 10), strconv.FormatInt(one.Lag, 10), names[one.MemberID],
		}
		if one.Error != "" {
			row[3], row[4], row[5] = "-", "-", one.Error
		}
		partitions = append(partitions, row)
	}
	return p.Section(rows, partitions)
}
