package server

import (
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// levelNotes reminds the operator of a cluster whose brokers all support a higher feature level. It
// is no condition, because an upgrade alone must not fail anybody's monitoring.
func (s *Server) levelNotes() []health.Note {
	b, image := s.replicas.Broker(), s.replicas.Image()
	if b == nil {
		return nil
	}
	if raise, _ := topology.PlanUpgrade(image, b.View(), metadata.FeatureLevel); len(raise) == 0 {
		return nil
	}
	return []health.Note{{
		Name:    "feature_level",
		Summary: fmt.Sprintf("feature level %d can be raised to %d", image.Level(), metadata.FeatureLevel),
		Remedy: "once you need no way back, and standbys and backup jobs are upgraded, run: " +
			"chronos cluster upgrade",
	}}
}
