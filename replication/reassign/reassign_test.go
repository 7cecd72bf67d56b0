package reassign

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// These tests cover the arithmetic and the rare states. Package integration/simulation runs the requests and steps on
// complete brokers.

type numbers = []metadata.PartitionNumber

func apply(t *testing.T, image *metadata.Image, commands ...metadata.Command) *metadata.Image {
	t.Helper()
	for _, c := range commands {
		var err error
		if image, _, err = metadata.Apply(image, c); err != nil {
			t.Fatal(err)
		}
	}
	return image
}

func membersOn(nodes ...int32) (members []metadata.Member) {
	for _, node := range nodes {
		members = append(members, metadata.Member{Node: node, Incarnation: metadata.DiskIncarnation(node)})
	}
	return members
}

func groupOn(id metadata.ReplicaGroupID, nodes ...int32) metadata.ReplicaGroup {
	return metadata.ReplicaGroup{
		ID: id, Members: membersOn(nodes...), InitialMembers: membersOn(nodes...), ReplicationFactor: 3,
	}
}

func setGroups(groups ...metadata.ReplicaGroup) metadata.Command {
	return metadata.Command{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: groups}}
}

// newImage has the topic orders, with the partitions 0 to 3 in group 1 and the partitions 4 and 5 in group 2. The
// number of each partition equals its index.
func newImage(t *testing.T, brokers int32) *metadata.Image {
	image := apply(t, &metadata.Image{}, metadata.Command{Bootstrap: &metadata.Bootstrap{
		Level: metadata.FeatureLevel, Broker: metadata.Broker{Node: 1, Incarnation: 1, Weight: 100},
		Groups: []metadata.ReplicaGroup{{Members: membersOn(1)}},
	}})
	for node := int32(2); node <= brokers; node++ {
		b := metadata.Broker{Node: node, Incarnation: metadata.DiskIncarnation(node), Weight: 100}
		image = apply(t, image, metadata.Command{SetBroker: &metadata.SetBroker{Broker: b}})
	}
	return apply(t, image, setGroups(groupOn(1, 1, 2, 3), groupOn(2, 2, 3, 1)), metadata.Command{
		CreateTopic: &metadata.CreateTopic{
			Name: "orders", ID: metadata.TopicID{1}, Groups: []metadata.ReplicaGroupID{1, 1, 1, 1, 2, 2},
		},
	})
}

func withOperation(
	t *testing.T, image *metadata.Image, kind metadata.OperationKind, moves ...metadata.Move,
) *metadata.Image {
	o := metadata.Operation{ID: image.NextOperation(), Kind: kind, Moves: moves, PlannedMoves: len(moves), StartedAt: 1000}
	for _, m := range moves {
		o.PlannedBytes += m.Bytes
	}
	return apply(t, image, setOperation(o))
}

func allAlive(image *metadata.Image) *topology.View {
	v := &topology.View{Image: image}
	for _, b := range image.Brokers() {
		v.Brokers = append(v.Brokers, topology.BrokerState{Broker: b, IsAlive: true})
	}
	return v
}

func stepOn(t *testing.T, image *metadata.Image) *metadata.Image {
	t.Helper()
	return apply(t, image, nextStep(newLayout(image), allAlive(image), 2000).commands...)
}

func TestReassignmentsListAMoveUntilItsFormerMembersHaveLeft(t *testing.T) {
	image := withOperation(t, newImage(t, 5), metadata.OperationBalance,
		metadata.Move{Group: 1, To: []int32{4, 2, 3}}, metadata.Move{Partitions: numbers{1}, To: []int32{5, 4, 1}})
	whole := Reassignment{[]int32{4, 2, 3, 1}, []int32{4}, []int32{1}}
	want := map[metadata.PartitionNumber]Reassignment{
		0: whole, 2: whole, 3: whole, 1: {[]int32{5, 4, 1, 2, 3}, []int32{5, 4}, []int32{2, 3}},
	}
	if got := Reassignments(image); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	swapped := groupOn(1, 4, 2, 3)
	swapped.Leaving = membersOn(1)
	if got := Reassignments(apply(t, image, setGroups(swapped)))[0]; !slices.Equal(got.Removing, []int32{1}) {
		t.Errorf("while broker 1 is leaving: %v", got)
	}
	if got, ok := Reassignments(apply(t, image, setGroups(groupOn(1, 4, 2, 3))))[0]; ok {
		t.Errorf("after broker 1 has left: %v", got)
	}
}

func TestWithdrawingPartitionsShrinksThePlan(t *testing.T) {
	image := withOperation(t, newImage(t, 4), metadata.OperationMove,
		metadata.Move{Partitions: numbers{0, 1, 2, 3}, To: []int32{4, 2, 3}, Bytes: 400},
		metadata.Move{Partitions: numbers{4}, To: []int32{4, 2, 3}, Bytes: 50})
	image = apply(t, image, withdraw(image, numbers{1, 4}, 2000)...)
	if p := progressOf(image.Operation(1), 30); p.State != StateRunning || p.Moves != 1 || p.MovesDone != 0 ||
		p.Bytes != 300 || p.BytesDone != 30 {
		t.Errorf("after withdrawing two partitions: %+v", p)
	}
	image = apply(t, image, withdraw(image, numbers{0, 2, 3}, 2000)...)
	if p := progressOf(image.Operation(1), 0); p.State != StateCancelled || p.BytesDone != 0 ||
		p.EndedAt.UnixMilli() != 2000 {
		t.Errorf("after withdrawing the rest: %+v", p)
	}
}

func TestAMoveThatSpansTwoGroupsFinishesInEach(t *testing.T) {
	image := newImage(t, 4)
	arrived := groupOn(2, 2, 3, 1)
	arrived.IsTemporary = true
	image = withOperation(t, apply(t, image, setGroups(arrived)), metadata.OperationMove,
		metadata.Move{Partitions: numbers{3, 4, 5}, To: []int32{2, 3, 1}, Bytes: 300})
	o := stepOn(t, image).Operation(1)
	if !o.IsRunning() || !slices.Equal(o.Moves[0].Partitions, numbers{3}) || o.Moves[0].Bytes != 100 {
		t.Errorf("got %+v", o)
	}
}

func TestAMoveEndsWhenTheClusterHasOutdatedIt(t *testing.T) {
	for name, c := range map[string]struct {
		move  metadata.Move
		then  []metadata.Command
		state string
	}{
		"its topic is deleted": {
			metadata.Move{Partitions: numbers{1}, To: []int32{4, 2, 3}},
			[]metadata.Command{{DeleteTopic: &metadata.DeleteTopic{ID: metadata.TopicID{1}}}},
			StateDone,
		},
		"a recovery removes its target": {
			metadata.Move{Group: 1, To: []int32{4, 2, 3}},
			[]metadata.Command{{Recover: &metadata.Recover{Lost: []int32{4}}}},
			StateCancelled,
		},
		"a new broker has widened its group": {
			metadata.Move{Group: 1, To: []int32{2}, ReplicationFactor: 3}, nil, StateCancelled,
		},
	} {
		image := stepOn(t, apply(t, withOperation(t, newImage(t, 4), metadata.OperationMove, c.move), c.then...))
		if p := progressOf(image.Operation(1), 0); p.State != c.state || len(image.ReplicaGroup(1).AllMembers()) != 3 {
			t.Errorf("%s: %+v, %+v", name, p, image.ReplicaGroup(1))
		}
	}
}

func TestARemovalPlansForGroupsThatItsPlanLacks(t *testing.T) {
	removal := metadata.Operation{ID: 1, Kind: metadata.OperationRemove, Brokers: []int32{3}}
	image := apply(t, newImage(t, 4), setOperation(removal))
	o := stepOn(t, image).Operation(1)
	if len(o.Moves) != 2 || o.PlannedMoves != 2 ||
		slices.ContainsFunc(o.Moves, func(m metadata.Move) bool { return slices.Contains(m.To, 3) || len(m.To) != 3 }) {
		t.Errorf("got %+v", o)
	}
}

func TestTooManyDistinctListsAreRefused(t *testing.T) {
	const brokers = 20
	l := newLayout(newImage(t, brokers))
	var moves []placement.Move
	for second := int32(2); second <= brokers; second++ {
		for third := int32(2); third <= brokers; third++ {
			if second != third {
				moves = append(moves, placement.Move{Group: 1, Partitions: []uint64{0}, To: []int32{1, second, third}})
			}
		}
	}
	if err := checkGroupCount(l, slices.Repeat(moves[:200], 2)); err != nil {
		t.Errorf("200 distinct lists: %v", err)
	}
	if err := checkGroupCount(l, moves); !errors.Is(err, metadata.ErrInvalidReplicaAssignment) {
		t.Errorf("%d distinct lists: %v", len(moves), err)
	}
}

func TestTheTimeLeftFollowsTheRecentSpeed(t *testing.T) {
	var s speeds
	o := &metadata.Operation{ID: 1, PlannedBytes: 10_000}
	for _, c := range []struct {
		at    clock.UnixMs
		bytes int64
		want  time.Duration
	}{
		{1_000, 0, -1},
		{2_000, 200, 98 * time.Second},
		{6_000, 500, 95 * time.Second},
		{11_000, 5_500, 4500 * time.Millisecond}, // The throttle has been raised.
		{16_000, 5_500, -1},
		{110_000, 5_500, 90 * time.Second}, // Nobody has asked for a long time.
	} {
		if got := s.timeLeft(o, sample{c.at, c.bytes}); got != c.want {
			t.Errorf("at %d ms: got %v, want %v", c.at, got, c.want)
		}
	}
}

func TestOnlyTheLastEndedOperationsAreKept(t *testing.T) {
	image := withOperation(t, newImage(t, 4), metadata.OperationMove, metadata.Move{Group: 1, To: []int32{4, 2, 3}})
	for i := range clock.UnixMs(40) {
		image = apply(t, image, setOperation(ended(metadata.Operation{ID: image.NextOperation()}, 2000+i, false)))
	}
	if all := image.Operations(); len(all) != 17 || all[0].ID != 1 || all[1].ID != 26 || image.NextOperation() != 42 {
		t.Fatalf("got %d operations, from %d and %d", len(all), all[0].ID, all[1].ID)
	}
	// The operation that ends last is kept, even if the controller's clock is behind.
	image = apply(t, image, setOperation(ended(*image.Operation(1), 1500, false)))
	if o := image.Operation(1); o == nil || o.IsRunning() {
		t.Errorf("got %+v", o)
	}
}

func TestTheGroupsThatASealWillCreateAreCounted(t *testing.T) {
	image := apply(t, newImage(t, 4), metadata.Command{Seal: &metadata.Seal{
		Sources: []metadata.ReplicaGroupID{1},
		Parts:   []metadata.Part{{Partitions: numbers{0}, IsTemporary: true}, {Partitions: numbers{1}, IsTemporary: true}},
	}})
	if temporary, hosted := countGroups(image); temporary != 2 || hosted[1] != 5 || hosted[4] != 1 {
		t.Errorf("got %d and %v", temporary, hosted)
	}
}
