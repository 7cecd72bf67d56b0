package topology

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func mustApply(t *testing.T, image *metadata.Image, commands ...metadata.Command) *metadata.Image {
	t.Helper()
	for _, c := range commands {
		var err error
		if image, _, err = metadata.Apply(image, c); err != nil {
			t.Fatal(err)
		}
	}
	return image
}

func testBroker(node int32) metadata.Broker {
	host := fmt.Sprint("broker", node)
	return metadata.Broker{
		Node: node, Token: host, PeerAddr: host + ":9093", ClientAddr: host + ":9092",
		Rack: fmt.Sprint("rack", node%3), Weight: DefaultWeight,
	}
}

// clusterAt returns the image of a cluster that has no Raft group except that of the metadata.
func clusterAt(t *testing.T, level int, brokers int32) *metadata.Image {
	first := testBroker(1)
	first.Incarnation = FirstIncarnation
	bootstrap := PlanBootstrap(&metadata.Image{}, first)
	bootstrap.Level = level
	image := mustApply(t, &metadata.Image{}, metadata.Command{Bootstrap: &bootstrap})
	for node := int32(2); node <= brokers; node++ {
		commands, _ := PlanRegistration(image, testBroker(node))
		image = mustApply(t, image, commands...)
	}
	return image
}

// groupsOn returns a command that creates n Raft groups whose only member is on node.
func groupsOn(image *metadata.Image, node int32, n int) metadata.Command {
	p := &placer{image: image}
	for range n {
		p.makeGroup([]int32{node}, 0)
	}
	return metadata.Command{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: p.created}}
}

func validNext(image *metadata.Image, commands ...metadata.Command) error {
	return ValidProposal(image, &metadata.Proposal{After: image.Version(), Commands: commands})
}

func TestGroupsAreLimitedPerBroker(t *testing.T) {
	for _, c := range []struct {
		node int32
		want string
	}{{1, "broker 1 would be in 257"}, {2, ""}} {
		image := clusterAt(t, metadata.FeatureLevel, 2)
		full := groupsOn(image, 1, GroupsMax-1)
		if err := validNext(image, full); err != nil {
			t.Fatal(err)
		}
		image = mustApply(t, image, full)
		more := groupsOn(image, c.node, 1)
		for i, err := range []error{validNext(image, more), CheckGroupGrowth(image, mustApply(t, image, more))} {
			if errors.Is(err, ErrTooManyGroups) != (c.want != "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v, check %d: %v", c, i, err)
			}
		}
	}
}

func TestAnAssignmentBeyondTheLimitOnGroupsIsRefused(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 4)
	image = mustApply(t, image, groupsOn(image, 1, GroupsMax-1))
	for first, isRefused := range map[int32]bool{1: true, 4: false} {
		_, before, err := new(View).Place(image, PlacementRequest{Assignment: [][]int32{{first, 2, 3}}})
		if errors.Is(err, metadata.ErrInvalidReplicaAssignment) != isRefused || (len(before) == 0) != isRefused {
			t.Errorf("the list starts with broker %d: %d commands, %v", first, len(before), err)
		}
	}
}

// A recovery can leave a broker with more Raft groups than the limit.
func TestABrokerBeyondTheLimitOnGroupsBlocksNoOtherChange(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 2)
	image = mustApply(t, image, groupsOn(image, 1, GroupsMax+5))
	if err := validNext(image, groupsOn(image, 2, 1)); err != nil {
		t.Error(err)
	}
	if err := validNext(image, groupsOn(image, 1, 1)); !errors.Is(err, ErrTooManyGroups) {
		t.Errorf("one more Raft group on the full broker: %v", err)
	}
}

func TestBrokersAreLimited(t *testing.T) {
	for _, c := range []struct {
		brokers int32
		want    string
	}{
		{BrokersMax - 1, ""},
		{BrokersMax, "maximum of 250 brokers"},
	} {
		image := clusterAt(t, metadata.FeatureLevel, c.brokers)
		added, _ := PlanRegistration(image, testBroker(c.brokers+1))
		if err := validNext(image, added...); (err != nil) != (c.want != "") ||
			err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		replaced, _ := PlanRegistration(image, testBroker(2))
		if err := validNext(image, replaced...); err != nil {
			t.Errorf("%+v: a new disk for a registered broker: %v", c, err)
		}
	}
}
