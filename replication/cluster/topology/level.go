package topology

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// CheckLevel rejects commands that need a feature level that some broker may not support. A broker
// that is down may run an older version.
func (v *View) CheckLevel(image *metadata.Image, commands []metadata.Command) error {
	f := metadata.FeatureOf(commands)
	if image.Supports(f) {
		return nil
	}
	if f.Level > metadata.FeatureShareConfigs.Level { // Only an operator may rule out a downgrade.
		return fmt.Errorf("%w: %w", metadata.ErrInvalidConfig, image.Require(f))
	}
	for _, known := range image.Brokers() {
		if s := v.Broker(known.Node); s == nil || !s.IsAlive || s.Level < f.Level {
			return fmt.Errorf("%w: %s needs feature level %d, and broker %d is down or runs an older"+
				" chronos; upgrade and start all brokers first", metadata.ErrInvalidConfig, f.Description, f.Level,
				known.Node)
		}
	}
	return nil
}

// PlanUpgrade returns the command that raises the feature level. It ignores the brokers in lost.
func PlanUpgrade(image *metadata.Image, v *View, lost ...int32) ([]metadata.Command, error) {
	if image.Level() >= metadata.FeatureLevel {
		return nil, nil
	}
	for _, known := range image.Brokers() {
		switch s := v.Broker(known.Node); {
		case slices.Contains(lost, known.Node):
		case s == nil || !s.IsAlive:
			return nil, RefuseRecovery(
				"broker %d is down; start it, or name it in --lost if it is permanently lost",
				known.Node)
		case s.Level < metadata.FeatureLevel:
			return nil, refuseOldBroker(known.Node, s.Level, metadata.FeatureLevel)
		}
	}
	return []metadata.Command{{RaiseLevel: &metadata.RaiseLevel{Level: metadata.FeatureLevel}}}, nil
}

func refuseOldBroker(node int32, level, needed int) error {
	return RefuseRecovery("broker %d runs a version of chronos that supports feature level %d, but %d is "+
		"needed; upgrade that broker first", node, max(level, 1), needed)
}
