package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// balancers maps Kafka's assignor names to the kgo balancers.
var balancers = map[string]kgo.GroupBalancer{
	"range":              kgo.RangeBalancer(),
	"roundrobin":         kgo.RoundRobinBalancer(),
	"sticky":             kgo.StickyBalancer(),
	"cooperative-sticky": kgo.CooperativeStickyBalancer(),
}

// balancerPartitions is even, so that two members own half of the partitions each.
const balancerPartitions = 4

func ownsAll(n int) bool  { return n == balancerPartitions }
func ownsHalf(n int) bool { return n == balancerPartitions/2 }

// TestBalancers lets a member join and leave again, with each of the balancers.
func TestBalancers(t *testing.T) {
	harness.Parallel(t)
	for name, balancer := range balancers {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			addr, ctx := sharedAddr(t), testContext(t)
			topic := createTopic(t, addr, balancerPartitions)
			opts := balancerOpts(balancer)
			one, ownedByOne := joinGroup(ctx, t, addr, topic, opts...)
			defer one.Close()
			awaitOwned(ctx, t, ownedByOne, ownsAll)
			two, ownedByTwo := joinGroup(ctx, t, addr, topic, opts...)
			awaitOwned(ctx, t, ownedByTwo, ownsHalf)
			awaitOwned(ctx, t, ownedByOne, ownsHalf)
			checkAssignment(ctx, t, one, topic, name)
			two.Close()
			awaitOwned(ctx, t, ownedByOne, ownsAll)
		})
	}
}

// TestStaticMembers restarts a static member under each balancer. The member must get its
// partitions back without a rebalance of the other member. An admin client then removes it.
func TestStaticMembers(t *testing.T) {
	harness.Parallel(t)
	for name, balancer := range balancers {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			addr, ctx := sharedAddr(t), testContext(t)
			topic := createTopic(t, addr, balancerPartitions)
			opts := balancerOpts(balancer)
			optsOfTwo := append(balancerOpts(balancer), kgo.InstanceID("two"))
			one, ownedByOne := joinGroup(ctx, t, addr, topic, append(opts, kgo.InstanceID("one"))...)
			defer one.Close()
			awaitOwned(ctx, t, ownedByOne, ownsAll)
			two, ownedByTwo := joinGroup(ctx, t, addr, topic, optsOfTwo...)
			awaitOwned(ctx, t, ownedByTwo, ownsHalf)
			awaitOwned(ctx, t, ownedByOne, ownsHalf)
			before := checkAssignment(ctx, t, one, topic, name)

			two.Close()
			again, ownedAgain := joinGroup(ctx, t, addr, topic, optsOfTwo...)
			awaitOwned(ctx, t, ownedAgain, ownsHalf)
			if after := checkAssignment(ctx, t, one, topic, name); after["two"] != before["two"] {
				t.Errorf("the restarted member had partitions %s and has %s", before["two"], after["two"])
			}
			if len(ownedByOne) > 0 {
				t.Error("the other member was rebalanced")
			}

			again.Close() // A static member does not leave the group when it closes.
			left, err := kadm.NewClient(one).LeaveGroup(ctx, kadm.LeaveGroup(topic).InstanceIDs("two"))
			if err != nil || left.Error() != nil {
				t.Fatalf("remove the member: %v, %v", err, left.Error())
			}
			awaitOwned(ctx, t, ownedByOne, ownsAll)
		})
	}
}

func balancerOpts(b kgo.GroupBalancer) []kgo.Opt {
	return []kgo.Opt{kgo.Balancers(b), kgo.HeartbeatInterval(200 * time.Millisecond)}
}

// checkAssignment checks that the group is stable and that each partition has exactly one owner. It
// returns the partitions of the static members as text, by instance ID.
func checkAssignment(
	ctx context.Context, t *testing.T, cl *kgo.Client, group, protocol string,
) map[string]string {
	t.Helper()
	all, err := kadm.NewClient(cl).DescribeGroups(ctx, group)
	g := all[group]
	if err != nil || g.Err != nil {
		t.Fatalf("describe %s: %v, %v", group, err, g.Err)
	}
	if g.Protocol != protocol || g.State != "Stable" {
		t.Errorf("the group is %s with the protocol %s", g.State, g.Protocol)
	}
	static, owners := map[string]string{}, [balancerPartitions]int{}
	for _, m := range g.Members {
		assigned, ok := m.Assigned.AsConsumer()
		if !ok || len(assigned.Topics) != 1 {
			t.Fatalf("member %s has the assignment %+v", m.MemberID, m.Assigned)
		}
		for _, p := range assigned.Topics[0].Partitions {
			owners[p]++
		}
		if m.InstanceID != nil {
			static[*m.InstanceID] = fmt.Sprint(assigned.Topics[0].Partitions)
		}
	}
	if owners != [balancerPartitions]int{1, 1, 1, 1} {
		t.Errorf("the partitions have %v owners", owners)
	}
	return static
}
