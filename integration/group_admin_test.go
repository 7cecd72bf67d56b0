package integration

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// groupAdmin sends admin requests about one group and one topic.
type groupAdmin struct {
	t            *testing.T
	ctx          context.Context
	server       *harness.Server
	admin        *kadm.Client
	group, topic string
}

// wantLag checks the group's state, and its lag in both kadm and /metrics.
func (g *groupAdmin) wantLag(state string, want int64) {
	g.t.Helper()
	lags, err := g.admin.Lag(g.ctx, g.group)
	if err != nil {
		g.t.Fatal(err)
	}
	lag := lags[g.group]
	if lag.Error() != nil || lag.State != state || lag.Lag.Total() != want {
		g.t.Errorf("lag of %d in state %s, %v; want %d in %s",
			lag.Lag.Total(), lag.State, lag.Error(), want, state)
	}
	const name = "kafka_consumergroup_lag_sum"
	if shown, err := g.server.Metrics().Sum(name); err != nil || shown != float64(want) {
		g.t.Errorf("%s is %v, %v; want %d", name, shown, err, want)
	}
}

// deleteOffset removes the offset of partition 0.
func (g *groupAdmin) deleteOffset() error {
	g.t.Helper()
	set := make(kadm.TopicsSet)
	set.Add(g.topic, 0)
	out, err := g.admin.DeleteOffsets(g.ctx, g.group, set)
	if err != nil {
		g.t.Fatal(err)
	}
	return out[g.topic][0]
}

// TestGroupIsAdministered uses kadm to alter a group's offsets, describe its members and lag,
// delete an offset and delete the group. Scheduled records that are not yet due must not count as
// lag.
func TestGroupIsAdministered(t *testing.T) {
	harness.Parallel(t)
	const count = 20
	server, ctx := harness.Start(t, harness.Options{}), testContext(t)
	addr := server.Addr()
	topic := createTopic(t, addr, 1)
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic))
	produceSync(t, cl, numbered(count)...)
	produceSync(t, cl, &kgo.Record{
		Value: []byte("later"), Headers: []kgo.RecordHeader{{Key: headerDelay, Value: []byte("1h")}},
	})
	g := &groupAdmin{t: t, ctx: ctx, server: server, admin: kadm.NewClient(cl), group: topic, topic: topic}

	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 5, -1)
	if err := g.admin.CommitAllOffsets(ctx, g.group, offsets); err != nil {
		t.Fatal(err)
	}
	g.wantLag("Empty", count-5)

	member := newClient(t, addr, groupOpts(topic)...)
	read := poll(ctx, t, member, count-5)
	if err := member.CommitRecords(ctx, read[len(read)-1].Record); err != nil {
		t.Fatal(err)
	}
	g.wantLag("Stable", 0)
	all, err := g.admin.DescribeGroups(ctx, g.group)
	if err != nil {
		t.Fatal(err)
	}
	if d := all[g.group]; len(d.Members) != 1 || !d.AssignedPartitions().Lookup(topic, 0) {
		t.Errorf("described as %+v", d)
	}
	if _, err := g.admin.DeleteGroup(ctx, g.group); !errors.Is(err, kerr.NonEmptyGroup) {
		t.Errorf("deleting a group with a member gave %v", err)
	}
	if err := g.deleteOffset(); !errors.Is(err, kerr.GroupSubscribedToTopic) {
		t.Errorf("deleting an offset in use gave %v", err)
	}

	member.Close()
	g.wantLag("Empty", 0)
	many := g.admin.FetchManyOffsets(ctx, g.group, "nobody")
	if o, ok := many[g.group].Fetched.Lookup(topic, 0); !ok || o.At != count || many["nobody"].Err != nil {
		t.Errorf("fetched %+v", many)
	}
	if err := g.deleteOffset(); err != nil {
		t.Errorf("delete an offset: %v", err)
	}
	if _, err := g.admin.DeleteGroup(ctx, g.group); err != nil {
		t.Errorf("delete the group: %v", err)
	}
	gone, err := g.admin.DescribeGroups(ctx, g.group)
	if d := gone[g.group]; err != nil || !errors.Is(d.Err, kerr.GroupIDNotFound) {
		t.Errorf("a deleted group is described as %+v, %v", d, err)
	}
}
