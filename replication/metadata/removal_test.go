package metadata

import (
	"errors"
	"testing"
)

func TestRecoverBansOlderIncarnationsExceptSurvivors(t *testing.T) {
	m := newImage()
	for _, c := range []Command{
		{Bootstrap: &Bootstrap{Level: 2, Broker: Broker{Node: 1, Incarnation: 1}}},
		{SetBroker: &SetBroker{Broker{Node: 2, Incarnation: 2}}},
		{SetBroker: &SetBroker{Broker{Node: 3, Incarnation: 3}}},
		{Recover: &Recover{Lost: []int32{2, 3}}},
		{SetBroker: &SetBroker{Broker{Node: 2, Incarnation: 4 + incarnationsSkipped}}},
	} {
		var err error
		if m, _, err = Apply(m, c); err != nil {
			t.Fatal(err)
		}
	}
	if m = throughSnapshot(t, m); m.Broker(3) != nil {
		t.Errorf("the brokers are %v", m.Brokers())
	}
	for member, want := range map[Member]bool{
		{1, 1}: false, {1, 9}: false, {2, 4 + incarnationsSkipped}: false, {5, 5 + incarnationsSkipped}: false,
		{2, 2}: true, {3, 3}: true, {4, 7}: true,
	} {
		if m.IsRemoved(member) != want {
			t.Errorf("member %v is removed: %v", member, !want)
		}
	}
}

func TestALevelThatIsNotKnownStopsABroker(t *testing.T) {
	_, _, err := Apply(newImage(), Command{RaiseLevel: &RaiseLevel{Level: FeatureLevel + 1}})
	if !errors.Is(err, ErrCorruptCommand) {
		t.Error(err)
	}
}

func TestDrainsAndBansSurviveASnapshot(t *testing.T) {
	first, second := Broker{Node: 1, Incarnation: 1}, Broker{Node: 2, Incarnation: 2}
	rebuilt, returned := Member{Node: 2, Incarnation: 3}, Broker{Node: 2, Incarnation: 4}
	image := newImage()
	apply := func(c Command) {
		t.Helper()
		next, _, err := Apply(image, c)
		if err != nil {
			t.Fatal(err)
		}
		data, err := encodeImage(next, 0)
		if err == nil {
			image, _, err = decodeImage(data)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	apply(Command{Bootstrap: &Bootstrap{Level: FeatureLevel, Broker: first}})
	apply(Command{SetBroker: &SetBroker{Broker: second}})
	apply(Command{SetReplicaGroups: &SetReplicaGroups{Groups: []ReplicaGroup{{ID: 1, Members: []Member{rebuilt}}}}})
	apply(Command{SetDrained: &SetDrained{Node: 2, IsDrained: true}})
	if !image.IsDrained(2) || image.IsDrained(1) {
		t.Errorf("the drained brokers are %v, want only broker 2", image.drained)
	}
	apply(Command{RemoveBrokers: &RemoveBrokers{Nodes: []int32{2}}})
	if !image.WasRemoved(2) || image.IsDrained(2) {
		t.Error("broker 2 is not removed, or is still drained")
	}
	apply(Command{SetBroker: &SetBroker{Broker: returned}})
	if image.WasRemoved(2) {
		t.Error("broker 2 counts as removed after it has joined again")
	}
	for member, want := range map[Member]bool{
		first.Member(): false, second.Member(): true, rebuilt: true, returned.Member(): false,
	} {
		if got := image.IsRemoved(member); got != want {
			t.Errorf("IsRemoved(%v) = %v, want %v", member, got, want)
		}
	}
}
