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
	if m = throughSnapshot(t, m); m.Level() != RecoveryLevel || m.Broker(3) != nil {
		t.Errorf("the level is %d, and the brokers are %v", m.Level(), m.Brokers())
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
