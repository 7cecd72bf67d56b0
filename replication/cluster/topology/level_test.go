package topology

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestANewConfigWaitsForEveryBroker(t *testing.T) {
	set := func(name string) []metadata.Command {
		return []metadata.Command{
			{SetGroupConfigs: &metadata.SetGroupConfigs{ID: "g", Set: map[string]*string{name: new("5")}}},
		}
	}
	for _, c := range []struct {
		name      string
		level     int // the cluster's feature level
		second    *Heartbeat
		isRefused bool
	}{
		{"all are upgraded", 1, &Heartbeat{aliveUntil: 9, Level: 2}, false},
		{"one is older", 1, &Heartbeat{aliveUntil: 9, Level: 1}, true},
		{"one is silent", 1, &Heartbeat{aliveUntil: 1, Level: 2}, true},
		{"one never sent a heartbeat", 1, nil, true},
		{"the level is already raised", 2, nil, false},
	} {
		image, all := clusterAt(t, c.level, 2), Heartbeats{1: {aliveUntil: 9, Level: 2}}
		if c.second != nil {
			all[2] = c.second
		}
		v := viewOf(image, 1, all, 5)
		err := v.CheckLevel(image, set(metadata.ConfigRetryBackoff))
		if errors.Is(err, metadata.ErrInvalidConfig) != c.isRefused ||
			err != nil && !strings.Contains(err.Error(), metadata.ConfigRetryBackoff+" needs feature level 2, and broker 2") {
			t.Errorf("%s: %v", c.name, err)
		}
		if err := v.CheckLevel(image, set(metadata.ConfigConsumerSessionTimeout)); err != nil {
			t.Errorf("%s: a config that all brokers support is rejected: %v", c.name, err)
		}
	}
}

func TestAConfigDoesNotRaiseTheClusterToLevel3(t *testing.T) {
	set := []metadata.Command{
		{SetConfigs: &metadata.SetConfigs{Set: map[string]*string{metadata.ConfigRetentionWaits: new("true")}}},
	}
	upgraded := Heartbeats{1: {aliveUntil: 9, Level: 3}, 2: {aliveUntil: 9, Level: 3}}
	for level := 1; level <= 3; level++ {
		image := clusterAt(t, level, 2)
		err := viewOf(image, 1, upgraded, 5).CheckLevel(image, set)
		if (err == nil) != (level == 3) || err != nil && !strings.Contains(err.Error(), "chronos cluster upgrade") {
			t.Errorf("at level %d: %v", level, err)
		}
	}
}
