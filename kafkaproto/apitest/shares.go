package apitest

import (
	"cmp"
	"context"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Shares is a fake api.Shares that rejects every session. Share sessions are tested against a real
// server.
type Shares struct {
	// Sources and SourcesErr are the results of SourceTopics for every group.
	Sources    []string
	SourcesErr error
	// Creates is the result of CreatesDeadLetterTopics.
	Creates bool
}

// SourceTopics implements api.Shares.
func (s Shares) SourceTopics(context.Context, string) ([]string, error) {
	return s.Sources, s.SourcesErr
}

// DeadLetterTopic implements api.Shares. No group has an automatic topic.
func (Shares) DeadLetterTopic(string) string { return "" }

// IsQueue implements api.Shares.
func (Shares) IsQueue(string) bool { return false }

// CreatesDeadLetterTopics implements api.Shares.
func (s Shares) CreatesDeadLetterTopics() bool { return s.Creates }

// Begin implements api.Shares.
func (Shares) Begin(*dispatch.Request) (*dispatch.Call, error) {
	return nil, dispatch.ErrSessionLimit
}

// Lags implements api.Shares. No leader responds.
func (Shares) Lags(context.Context, string, *share.Description) []groups.ShareLag { return nil }

// ShareHeartbeat implements api.Groups: every member is in epoch 1, with partition 0 of Topic.
func (g *Groups) ShareHeartbeat(
	_ string, r share.HeartbeatRequest, reply func(share.HeartbeatResponse),
) {
	reply(share.HeartbeatResponse{
		Err: cmp.Or(g.failure(), r.Validate()), MemberEpoch: 1, HeartbeatInterval: time.Second,
		HasAssignment: true, Assignment: assignor.Assignment{{Topic: g.Topic, Partitions: []int32{0}}},
	})
}

// DescribeShares implements api.Groups: "g" has no members, and starts at 0 in partition 0 of
// Topic.
func (g *Groups) DescribeShares(groupID string) (share.Description, error) {
	if groupID != "g" {
		return share.Description{}, cmp.Or(g.failure(), share.ErrNotShareGroup)
	}
	return share.Description{
		State: "Empty", Partitions: []share.Progress{{Partition: share.Partition{Topic: g.Topic}}},
	}, g.failure()
}

// ResetSharesAs implements api.Groups.
func (g *Groups) ResetSharesAs(_, _ string, _ []groups.ShareStart, reply func(error)) {
	reply(g.failure())
}

// RemoveShares implements api.Groups.
func (g *Groups) RemoveShares(_ string, _ []assignor.TopicID, reply func(error)) {
	reply(g.failure())
}

// FillLeaderEpochs implements api.Shares. It sets NoLeaderEpoch, as if no log had reached its start
// offset.
func (Shares) FillLeaderEpochs(_ context.Context, starts []groups.ShareStart) error {
	for i := range starts {
		starts[i].LeaderEpoch = batch.NoLeaderEpoch
	}
	return nil
}

// PartitionsToStart implements api.Shares, as if every group started at the end.
func (Shares) PartitionsToStart(string, *share.HeartbeatRequest) []share.Partition { return nil }

// FindStarts implements api.Shares. No leader responds.
func (Shares) FindStarts(context.Context, string, []share.Partition) []groups.ShareStart {
	return nil
}

// SampleKeys does nothing.
func (Shares) SampleKeys(*metadata.Topic, int32, batch.Batch, string, string) {}

// HTTPWorkers implements api.Shares.
func (Shares) HTTPWorkers(string) int { return 0 }
