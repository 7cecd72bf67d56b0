package metadata

import (
	"errors"
	"testing"
)

func setBrokerConfigs(node int32, pairs ...string) Command {
	return Command{SetBrokerConfigs: &SetBrokerConfigs{Node: node, Set: setOf(pairs...)}}
}

func TestRatesOfBrokers(t *testing.T) {
	second := Command{SetBroker: &SetBroker{Broker{Node: 2, Incarnation: 2}}}
	m := applyAll(t, newImage(), Command{Bootstrap: &Bootstrap{Level: 3, Broker: Broker{Node: 1, Incarnation: 1}}},
		proposed(0, second, setBrokerConfigs(AllBrokers, ConfigReceiveRate, " +100"),
			setBrokerConfigs(2, ConfigReceiveRate, "0", ConfigSendRate, "7")))
	m = throughSnapshot(t, m)
	for node, want := range map[int32]int64{1: 100, 2: 0} {
		if rate, isSet := m.ReceiveRate(node); rate != want || !isSet {
			t.Errorf("broker %d receives at %d (set: %v), want %d", node, rate, isSet, want)
		}
	}
	if _, isSet := m.SendRate(1); isSet {
		t.Error("broker 1 has the send rate of broker 2")
	}
	for _, c := range []Command{
		setBrokerConfigs(3, ConfigSendRate, "1"), setBrokerConfigs(1, ConfigSendRate, "-1"),
		setBrokerConfigs(1, ConfigSendRate, "1MB"), setBrokerConfigs(1, "listeners", "1"),
	} {
		if next, _, err := Apply(m, c); !errors.Is(err, ErrInvalidConfig) || next != m {
			t.Errorf("%+v gives %v", c.SetBrokerConfigs, err)
		}
	}

	second.SetBroker.Broker.Incarnation += 2 * incarnationsSkipped
	next := applyAll(t, m, proposed(1, Command{Recover: &Recover{Lost: []int32{2}}}), proposed(2, second))
	if rate, _ := next.ReceiveRate(2); rate != 100 || len(m.BrokerConfigs(2)) != 2 {
		t.Errorf("a new broker 2 receives at %d, and the old image has %v", rate, m.BrokerConfigs(2))
	}
}
