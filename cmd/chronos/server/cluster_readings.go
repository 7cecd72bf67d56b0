package server

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// clusterReadings turns a cluster report into health readings. serving is how long this broker has
// been accepting clients. No reading has the level Stuck, because restarting this broker does not
// repair another broker.
func clusterReadings(r *topology.Report, serving time.Duration) []condition.Reading {
	byName := map[string][]topology.GroupReport{}
	for _, g := range r.Problems() {
		byName[conditionOf(&g)] = append(byName[conditionOf(&g)], g)
	}
	readings, all := []condition.Reading{}, r.Stats().All
	for _, c := range problemConditions {
		readings = append(readings, problemReading(c.name, c.summary, byName[c.name], all))
	}
	return append(readings, brokersReading(r, serving), brokerDisksReading(r),
		catchingUpReading(r.CatchingUp, serving), slowDisksReading(r), linksReading(r))
}

// Names of the health conditions that report a topology.Problem.
const (
	leaderlessCondition = "leaderless_partitions"
	unwritableCondition = "unwritable_partitions"
	inSyncCondition     = "insync_replicas"
	metadataCondition   = "metadata_quorum"
)

// problemConditions holds the summary of each condition that reports a topology.Problem. COUNT is a
// placeholder for the number of affected partitions.
var problemConditions = []struct{ name, summary string }{
	{leaderlessCondition, "no leader serves COUNT"},
	{unwritableCondition, "writes fail in COUNT"},
	{inSyncCondition, "too few replicas are in sync (ISR) for acks=all in COUNT"},
	{metadataCondition, "topics and configs cannot be changed"},
}

// conditionOf returns the name of the health condition that reports a Raft group's problem.
func conditionOf(g *topology.GroupReport) string {
	switch {
	case g.ID == metadata.MetadataGroup:
		return metadataCondition
	case g.Problem.Cause == topology.CauseTooFewInSync:
		return inSyncCondition
	case g.IsLeaderless():
		return leaderlessCondition
	}
	return unwritableCondition
}

// problemReading returns one reading for the affected Raft groups, with the first group of each
// cause as an example. chronos cluster status lists every group. all is the number of partitions in
// the cluster.
func problemReading(
	name, summary string, groups []topology.GroupReport, all int,
) condition.Reading {
	var causes []topology.Cause
	var examples, steps []string
	affected := 0
	for _, g := range groups {
		affected += g.Problem.Partitions
		if slices.Contains(causes, g.Problem.Cause) || g.Partitions == 0 && name != metadataCondition {
			continue
		}
		causes = append(causes, g.Problem.Cause)
		examples = append(examples,
			fmt.Sprintf("in %s, %s", topology.NameGroup(g.ID), g.Problem.Description))
		for step := range strings.SplitSeq(g.Problem.Remedy, "; ") {
			if !slices.Contains(steps, step) {
				steps = append(steps, step)
			}
		}
	}
	if len(causes) == 0 {
		return condition.Reading{Name: name}
	}
	summary = strings.Replace(summary, "COUNT", fmt.Sprintf("%d of %d partitions", affected, all), 1)
	return condition.Reading{
		Name: name, Level: condition.Failing, Summary: summary + ": " + strings.Join(examples, ", and "),
		Remedy: strings.Join(append(steps, "chronos cluster status shows every group"), "; "),
	}
}

// heartbeatGrace is how long a broker waits after its start before it reports other brokers as
// down. Until a peer has reconnected and sent a heartbeat, it looks the same as one that is down.
const heartbeatGrace = 3 * time.Second

// brokersReading reports the brokers that are down. The level is only Near while a majority is up,
// because writes continue.
func brokersReading(c *topology.Report, serving time.Duration) condition.Reading {
	r := condition.Reading{
		Name: "brokers",
		Remedy: "start the brokers that are down, or repair the network; chronos cluster status shows " +
			"what is at risk, and chronos cluster remove removes a broker that is gone for good",
	}
	down := c.Down()
	if len(down) == 0 || serving < heartbeatGrace {
		return r
	}
	verb := "are"
	if len(down) == 1 {
		verb = "is"
	}
	r.Level = condition.Near
	r.Summary = fmt.Sprintf("%d of %d brokers %s down: %s", len(down), len(c.Brokers), verb,
		topology.NameBrokers(down))
	if 2*len(down) >= len(c.Brokers) {
		r.Level = condition.Failing
	}
	return r
}

// brokerDisksReading reports the other brokers whose disks hang.
func brokerDisksReading(c *topology.Report) condition.Reading {
	r := condition.Reading{
		Name: "broker_disks",
		Remedy: "check the disks of these brokers; a broker leads no partitions until its disk " +
			"responds " +
			"again",
	}
	hung := slices.DeleteFunc(c.Hung(), func(node int32) bool { return node == c.Self })
	if len(hung) > 0 {
		r.Level, r.Summary = condition.Near, "the disk hangs on "+topology.NameBrokers(hung)
	}
	return r
}

// catchUpGrace is how long a broker may spend catching up after it starts before the catching_up
// condition is raised.
const catchUpGrace = 10 * time.Second

func catchingUpReading(groups []metadata.ReplicaGroupID, serving time.Duration) condition.Reading {
	r := condition.Reading{
		Name: "catching_up", Summary: catchingUpText(groups),
		Remedy: "wait before you stop another broker; chronos cluster status shows the replication lag",
	}
	if len(groups) > 0 && serving >= catchUpGrace {
		r.Level = condition.Near
	}
	return r
}

func catchingUpText(groups []metadata.ReplicaGroupID) string {
	return withGroups("catching up: this broker is not in sync yet", groups)
}

// withGroups appends the Raft groups that text is about.
func withGroups(text string, groups []metadata.ReplicaGroupID) string {
	switch len(groups) {
	case 0:
		return text
	case 1:
		return fmt.Sprintf("%s in %s", text, topology.NameGroup(groups[0]))
	}
	return fmt.Sprintf("%s in %s and %d more", text, topology.NameGroup(groups[0]), len(groups)-1)
}
