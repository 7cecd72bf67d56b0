package server

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// gainsOfLevels says what each feature level enables.
var gainsOfLevels = [metadata.FeatureLevel + 1]string{
	3: "security, resizing and the controls of queues",
	4: "tiered storage, fair and unique queues, and the fix that keeps a due record from being " +
		"replaced within its batch",
	5: "the fixes that let a cancellation reach dead jobs, very long backlogs, and jobs by prefix " +
		"or from a transaction, and that keep an ended series from starting afresh",
	6: "the wait for a relay, --no-worker-warning for queues, and the group configs " +
		"consumer.assignment.interval.ms and consumer.assignor.offload.enable",
}

// levelNotes returns the notes about the feature level. They are no conditions, because an upgrade
// alone must not fail anybody's monitoring.
func (s *Server) levelNotes() (notes []health.Note) {
	level, highest := s.replicas.Level(), metadata.Release050Level // A node's settings never wait.
	if b := s.replicas.Broker(); b != nil {
		highest = level
		if raise, _ := topology.PlanUpgrade(s.replicas.Image(), b.View()); len(raise) > 0 {
			highest = metadata.FeatureLevel
		}
	}
	if level < highest {
		notes = append(notes, raisableNote(level, highest))
	}
	return notes
}

func raisableNote(level, highest int) health.Note {
	var waiting []string
	for next := level + 1; next <= highest; next++ {
		if gains := gainsOfLevels[next]; gains != "" {
			waiting = append(waiting, fmt.Sprintf("level %d has %s", next, gains))
		}
	}
	return health.Note{
		Name:    "feature_level",
		Summary: fmt.Sprintf("feature level %d can be raised: %s", level, strings.Join(waiting, "; ")),
		Remedy: "once you need no way back, and standbys and backup jobs are upgraded, run: " +
			"chronos cluster upgrade",
	}
}
