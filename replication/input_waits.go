package replication

import (
	"github.com/chronosdb/chronosdb/replication/input"
)

// Inputs returns the status of the slowest route of each topic that waits for relays, over the
// partitions that this node leads. Skew is that of any of the topic's routes.
func (m *Manager) Inputs() map[string]input.Status {
	all := map[string]input.Status{}
	for _, p := range m.partitions() {
		for _, s := range p.InputStatuses() {
			worst, ok := all[p.Topic()]
			skew := worst.Skew
			if s.Skew.Abs() > skew.Abs() {
				skew = s.Skew
			}
			if !ok || s.Wait > worst.Wait {
				worst = s
			}
			worst.Skew = skew
			all[p.Topic()] = worst
		}
	}
	return all
}
