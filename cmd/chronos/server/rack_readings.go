package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const racksCondition = "racks"

// rackRemovalGrace is how long the condition reports a removal that has left too few racks. It
// covers a weekend. After that, the number of racks counts as the operator's choice.
const rackRemovalGrace = 3 * 24 * time.Hour

// racksReading reports the Raft groups that have no quorum without one rack. A cluster with two
// racks always has such groups and no remedy, so it gets the condition only for a while after it
// has lost its third rack.
func racksReading(c *topology.Report, now clock.UnixMs) condition.Reading {
	r, removal := condition.Reading{Name: racksCondition}, c.RackRemoval
	isRecent := removal != nil && (removal.EndedAt == 0 || now.Sub(removal.EndedAt) < rackRemovalGrace)
	exposures := slices.DeleteFunc(slices.Clone(c.Exposures), func(e topology.Exposure) bool {
		return !e.IsAvoidable && !isRecent
	})
	if len(exposures) == 0 {
		return r
	}
	var steps []string
	for _, e := range exposures {
		if step := rackRemedy(e); !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	r.Level, r.Summary = condition.Near, topology.DescribeExposures(exposures)
	r.Remedy = strings.Join(steps, "; ")
	return r
}

func rackRemedy(e topology.Exposure) string {
	switch {
	case !e.IsAvoidable:
		return fmt.Sprintf("add a broker in a third rack, and run chronos cluster balance; otherwise "+
			"this warning ends %d days after the removal of the rack", rackRemovalGrace/(24*time.Hour))
	case e.Group == metadata.MetadataGroup:
		return "the metadata spreads by itself when all brokers are up"
	case e.IsAssigned:
		return "move the replicas that you have chosen with chronos topic move, or let the cluster " +
			"choose with chronos topic replicas"
	}
	return "run chronos cluster balance while all brokers are up"
}
