package topology

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestAnUpgradeWaitsForEveryBroker(t *testing.T) {
	const level = metadata.LowestLevel
	for name, c := range map[string]struct {
		from    int
		second  *Heartbeat
		lost    []int32
		refusal string
	}{
		"all are upgraded":            {1, &Heartbeat{aliveUntil: 9, Level: level}, nil, ""},
		"one is older":                {1, &Heartbeat{aliveUntil: 9, Level: level - 1}, nil, "upgrade that broker first"},
		"one is silent":               {5, &Heartbeat{aliveUntil: 1, Level: level}, nil, "broker 2 is down"},
		"one never sent a heartbeat":  {5, nil, nil, "--lost"},
		"one is lost":                 {5, nil, []int32{2}, ""},
		"the level is already raised": {level, nil, nil, ""},
	} {
		image, all := clusterAt(t, c.from, 2), Heartbeats{1: {aliveUntil: 9, Level: level}}
		if c.second != nil {
			all[2] = c.second
		}
		commands, err := PlanUpgrade(image, viewOf(image, 1, all, 5), level, c.lost...)
		if errors.Is(err, ErrRecoveryRefused) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", name, err)
		}
		if isRaised := mustApply(t, image, commands...).IsRaised(); isRaised != (err == nil) {
			t.Errorf("%s: is raised: %t", name, isRaised)
		}
	}
}

func TestOnlyARaisedImageLetsALeaderRemoveUnlistedMembers(t *testing.T) {
	for level := 1; level <= metadata.FeatureLevel; level++ {
		image := clusterAt(t, level, 2)
		d := DesiredMembership(image, image.ReplicaGroup(metadata.MetadataGroup))
		if (d.IssuedBelow != 0) != (level >= metadata.LowestLevel) {
			t.Errorf("at level %d, the members below %d count as issued", level, d.IssuedBelow)
		}
	}
}
