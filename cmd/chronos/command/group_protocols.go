package command

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// Kafka describes classic groups with DescribeGroups, and groups that use the consumer protocol
// with ConsumerGroupDescribe. Each request returns GROUP_ID_NOT_FOUND for the other kind of group,
// so the functions in this file try both.

// groupMembers counts the members of a group of either kind.
func (c kafkaClient) groupMembers(ctx context.Context, group string) (int, error) {
	classic, err := c.DescribeGroups(ctx, group)
	if err != nil {
		return 0, err
	}
	if d := classic[group]; !errors.Is(d.Err, kerr.GroupIDNotFound) {
		return len(d.Members), d.Err
	}
	consumers, err := c.DescribeConsumerGroups(ctx, group)
	if err != nil {
		return 0, err
	}
	return len(consumers[group].Members), consumers[group].Err
}

// shareGroupHint returns an error that suggests "chronos share <verb>" if the group was not found
// because it is a share group. Otherwise it returns nil.
func (c kafkaClient) shareGroupHint(
	ctx context.Context, group string, err error, verb string,
) error {
	if !errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	all, _ := c.groups(ctx, []string{"share"}, nil) // On failure, the caller reports err.
	if !slices.ContainsFunc(all, func(g groupListed) bool { return g.Group == group }) {
		return nil
	}
	return commandErrorf("%s is a share group; use chronos share %s", output.Visible(&group, nil),
		verb)
}

// groupLags describes groups of either kind, with their lag.
func (c kafkaClient) groupLags(
	ctx context.Context, groups ...string,
) (kadm.DescribedGroupLags, error) {
	lags, err := c.Lag(ctx, groups...)
	if err != nil {
		return nil, err
	}
	var others []string
	for group, l := range lags {
		if errors.Is(l.DescribeErr, kerr.GroupIDNotFound) {
			others = append(others, group)
		}
	}
	if len(others) == 0 {
		return lags, nil
	}
	described, err := c.DescribeConsumerGroups(ctx, others...)
	if err != nil {
		return nil, err
	}
	for group, d := range described {
		if d.Err != nil {
			continue // The group does not exist under either protocol.
		}
		if lags[group], err = c.consumerLag(ctx, &d); err != nil {
			return nil, err
		}
	}
	return lags, nil
}

// consumerLag computes the lag of a group that uses the consumer protocol, in the form that kadm
// returns for classic groups.
func (c kafkaClient) consumerLag(
	ctx context.Context, d *kadm.DescribedConsumerGroup,
) (kadm.DescribedGroupLag, error) {
	l := kadm.DescribedGroupLag{
		Group: d.Group, State: d.State, ProtocolType: "consumer", Protocol: d.AssignorName,
		Members: make([]kadm.DescribedGroupMember, len(d.Members)),
	}
	offsets, err := c.FetchOffsets(ctx, d.Group)
	if err != nil {
		return l, err
	}
	for topic, partitions := range d.AssignedPartitions() {
		for p := range partitions {
			if _, ok := offsets.Lookup(topic, p); !ok {
				nothing := kadm.Offset{Topic: topic, Partition: p, At: -1}
				offsets.Add(kadm.OffsetResponse{Offset: nothing})
			}
		}
	}
	if len(offsets) == 0 {
		return l, nil // An empty topic list would request the offsets of all topics.
	}
	topics := offsets.Partitions().Topics()
	start, err := c.ListStartOffsets(ctx, topics...)
	if err != nil {
		return l, err
	}
	end, err := c.ListEndOffsets(ctx, topics...)
	if err != nil {
		return l, err
	}
	l.Lag = kadm.CalculateGroupLagWithStartOffsets(kadm.DescribedGroup{}, offsets, start, end)
	for i := range d.Members {
		m := &d.Members[i]
		l.Members[i] = kadm.DescribedGroupMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost,
		}
		for topic, partitions := range m.Assignment {
			for p := range partitions {
				one := l.Lag[topic][p]
				one.Member = &l.Members[i]
				l.Lag[topic][p] = one
			}
		}
	}
	return l, nil
}
