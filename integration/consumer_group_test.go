package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// serverSide makes a member let the server assign its partitions (KIP-848).
func serverSide(opts ...kgo.Opt) []kgo.Opt { return append(opts, kgo.ServerSideBalancer()) }

// TestConsumerGroupRebalances adds a second member to a KIP-848 group, kills the server, and lets
// the member leave. The assignment must survive the kill.
func TestConsumerGroupRebalances(t *testing.T) {
	harness.Parallel(t)
	const partitions = 4
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), partitions)
	ctx := testContext(t)
	one, owned := joinGroup(ctx, t, s.Addr(), topic, serverSide()...)
	defer one.Close()
	awaitOwned(ctx, t, owned, func(n int) bool { return n == partitions })
	two, ownedByTwo := joinGroup(ctx, t, s.Addr(), topic, serverSide()...)
	awaitOwned(ctx, t, ownedByTwo, func(n int) bool { return n == partitions/2 })

	before := describeConsumers(ctx, t, one, topic)
	if before.State != "Stable" || before.AssignorName != "uniform" || len(before.Members) != 2 {
		t.Errorf("the group is %+v", before)
	}
	s.Restart()
	if after := describeConsumers(ctx, t, one, topic); after.Epoch != before.Epoch || after.State != "Stable" {
		t.Errorf("after a kill the group is %+v, before it was %+v", after, before)
	}
	two.Close()
	awaitOwned(ctx, t, owned, func(n int) bool { return n == partitions })
}

// TestStaticConsumerComesBack restarts a static member of a KIP-848 group. Only its member ID may
// change.
func TestStaticConsumerComesBack(t *testing.T) {
	harness.Parallel(t)
	const partitions = 4
	addr, ctx := sharedAddr(t), testContext(t)
	topic := createTopic(t, addr, partitions)
	half := func(n int) bool { return n == partitions/2 }
	one, ownedByOne := joinGroup(ctx, t, addr, topic, serverSide(kgo.InstanceID("one"))...)
	defer one.Close()
	awaitOwned(ctx, t, ownedByOne, func(n int) bool { return n == partitions })
	two, ownedByTwo := joinGroup(ctx, t, addr, topic, serverSide(kgo.InstanceID("two"))...)
	awaitOwned(ctx, t, ownedByTwo, half)
	awaitOwned(ctx, t, ownedByOne, half)
	before := describeConsumers(ctx, t, one, topic)

	two.Close()
	again, ownedAgain := joinGroup(ctx, t, addr, topic, serverSide(kgo.InstanceID("two"))...)
	defer again.Close()
	awaitOwned(ctx, t, ownedAgain, half)
	after := describeConsumers(ctx, t, one, topic)
	if after.Epoch != before.Epoch || len(after.Members) != 2 || len(ownedByOne) > 0 {
		t.Errorf("the group is %+v, before it was %+v", after, before)
	}
}

func describeConsumers(
	ctx context.Context, t *testing.T, cl *kgo.Client, group string,
) kadm.DescribedConsumerGroup {
	t.Helper()
	all, err := kadm.NewClient(cl).DescribeConsumerGroups(ctx, group)
	if err != nil || all[group].Err != nil {
		t.Fatalf("describe %s: %v, %v", group, err, all[group].Err)
	}
	return all[group]
}

// TestConsumerGroupResumes has one member read part of a topic, commit and leave. The next member
// subscribes by a regular expression and must resume exactly at the committed offset.
func TestConsumerGroupResumes(t *testing.T) {
	harness.Parallel(t)
	addr, ctx := sharedAddr(t), testContext(t)
	topic := createTopic(t, addr, 1)
	two := resumeGroup(ctx, t, addr, topic, serverSide(groupOpts(topic)...),
		serverSide(append(groupOpts(topic), kgo.ConsumeRegex())...))
	list := kmsg.NewPtrListGroupsRequest()
	list.TypesFilter = []string{"consumer"}
	listed, err := list.RequestWith(ctx, two)
	if err != nil || !slices.ContainsFunc(listed.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
		return g.Group == topic && g.GroupType == "consumer"
	}) {
		t.Errorf("listed as %+v, %v", listed, err)
	}
}

// TestConsumerGroupMigrates replaces the members of a group one by one, from the classic protocol
// to KIP-848 and back. Every partition must have an owner after each step.
func TestConsumerGroupMigrates(t *testing.T) {
	harness.Parallel(t)
	const partitions = 4
	addr := sharedAddr(t)
	topic := createTopic(t, addr, partitions)
	ctx := testContext(t)
	all := func(n int) bool { return n == partitions }
	half := func(n int) bool { return n == partitions/2 }
	classic := kgo.HeartbeatInterval(200 * time.Millisecond)

	one, ownedByOne := joinGroup(ctx, t, addr, topic, classic)
	awaitOwned(ctx, t, ownedByOne, all)
	two, ownedByTwo := joinGroup(ctx, t, addr, topic, serverSide()...)
	awaitOwned(ctx, t, ownedByOne, half)
	awaitOwned(ctx, t, ownedByTwo, half)
	one.Close()
	awaitOwned(ctx, t, ownedByTwo, all)

	three, ownedByThree := joinGroup(ctx, t, addr, topic, classic)
	defer three.Close()
	awaitOwned(ctx, t, ownedByTwo, half)
	awaitOwned(ctx, t, ownedByThree, half)
	two.Close()
	awaitOwned(ctx, t, ownedByThree, all)
	d, err := kadm.NewClient(three).DescribeConsumerGroups(ctx, topic)
	if err != nil || !errors.Is(d[topic].Err, kerr.GroupIDNotFound) {
		t.Errorf("after the way back the group is %+v, %v", d, err)
	}
}
