package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// racksCondition is the name of the server's condition for majorities in one rack.
const racksCondition = "racks"

// addCheckup adds the conditions of all brokers to those of the broker that was asked.
func (r *report) addCheckup(asked int32, c *remote.Checkup) {
	r.Brokers = c.Brokers
	for i := range r.Conditions {
		isSame := func(other overview.Condition) bool { return other.Name == r.Conditions[i].Name }
		if !slices.ContainsFunc(c.Shared, isSame) {
			r.Conditions[i].Broker = &asked
		}
	}
	var silent []int32
	for _, b := range c.Brokers {
		for _, one := range b.Conditions {
			if b.Node != asked {
				r.add(one)
			}
		}
		// The condition brokers names those that are down, except just after a start.
		if !b.Responds && (!b.IsDown || !r.has("brokers")) {
			silent = append(silent, b.Node)
		}
	}
	// Every broker derives the other shared conditions from the same facts. A share group is known to
	// some brokers only, and one that has just started knows of no slow disk or link.
	for _, one := range c.Shared {
		isLocal := strings.HasPrefix(one.Name, "share_") ||
			slices.Contains([]string{racksCondition, "slow_disks", "broker_links"}, one.Name)
		if isLocal && !r.has(one.Name) {
			r.add(one)
		}
	}
	if len(silent) > 0 {
		r.add(overview.Condition{
			Name: "unchecked_brokers", Level: condition.Near,
			Summary: "there is no response from " + topology.NameBrokers(silent),
			Remedy: "start the broker, or wait until it has started; if it runs, check its load and its " +
				"log, or run chronos doctor with its --http address",
		})
	}
	slices.SortStableFunc(r.Conditions, func(a, b health.Condition) int {
		return cmp.Compare(b.Level, a.Level)
	})
}

func (r *report) has(name string) bool {
	return slices.ContainsFunc(r.Conditions, func(c health.Condition) bool { return c.Name == name })
}

func (r *report) add(c overview.Condition) {
	r.Status = health.StatusDegraded
	r.Conditions = append(r.Conditions, health.Condition{
		Name: c.Name, Level: c.Level, Summary: c.Summary, Remedy: c.Remedy,
		Seconds: c.Seconds, Broker: c.Broker,
	})
}
