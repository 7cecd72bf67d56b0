package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// PlanUpgrade returns the command that raises the feature level to level. It ignores the brokers in
// lost. Any other broker that is down may run an older version, and could not start again.
func PlanUpgrade(
	image *metadata.Image, v *View, level int, lost ...int32,
) ([]metadata.Command, error) {
	if image.Level() >= level {
		return nil, nil
	}
	for _, known := range image.Brokers() {
		switch s := v.Broker(known.Node); {
		case slices.Contains(lost, known.Node):
		case s == nil || !s.IsAlive:
			return nil, RefuseRecovery(
				"broker %d is down; start it, or name it in --lost if it is permanently lost",
				known.Node)
		case s.Level < level:
			return nil, RefuseRecovery("broker %d runs a version of chronos that supports feature level "+
				"%d, but %d is needed; upgrade that broker first", known.Node, s.Level, level)
		}
	}
	return []metadata.Command{{RaiseLevel: &metadata.RaiseLevel{Level: level}}}, nil
}
