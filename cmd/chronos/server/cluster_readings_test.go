package server

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func holdingOf(r *cluster.Report, serving time.Duration) map[string]condition.Reading {
	holding := map[string]condition.Reading{}
	for _, reading := range clusterReadings(r, serving) {
		if reading.Level > condition.Fine {
			holding[reading.Name] = reading
		}
	}
	return holding
}

func TestEveryLastingProblemIsACondition(t *testing.T) {
	for want, g := range map[string]cluster.GroupReport{
		"metadata_quorum":       {Leadership: cluster.Leadership{Node: cluster.NoNode}},
		"leaderless_partitions": {ID: 1, Partitions: 2, Leadership: cluster.Leadership{Node: cluster.NoNode}},
		"unwritable_partitions": {ID: 1, Partitions: 2},
		"insync_replicas":       {ID: 1, Partitions: 2},
	} {
		g.Problem = cluster.Problem{Cause: cluster.CauseCorrupt, What: "CAUSE", Remedy: "REMEDY", Partitions: g.Partitions}
		if want == "insync_replicas" {
			g.Problem.Cause = cluster.CauseTooFewInSync
		}
		r := &cluster.Report{Groups: []cluster.GroupReport{g}}
		holding := holdingOf(r, 0)
		if got := holding[want]; len(holding) != 1 || got.Level != condition.Failing ||
			!strings.Contains(got.What, "CAUSE") || !strings.Contains(got.Do, "REMEDY") {
			t.Errorf("%s: %+v", want, holding)
		}
		if r.Groups[0].Problem.IsBrief = true; len(holdingOf(r, 0)) > 0 {
			t.Errorf("%s: an election is reported", want)
		}
	}
}

func TestHungBrokersAndCatchingUpAreConditions(t *testing.T) {
	r := &cluster.Report{
		Self: 1, CatchingUp: []metadata.ReplicaGroupID{3},
		Brokers: []cluster.BrokerState{{Broker: &metadata.Broker{Node: 2}, IsHeard: true, DiskHangs: true}},
	}
	if holding := holdingOf(r, 0); len(holding) != 1 || !strings.Contains(holding["broker_disks"].What, "broker 2") {
		t.Errorf("at the start: %+v", holding)
	}
	if holding := holdingOf(r, catchUpUsual); !strings.Contains(holding["catching_up"].What, "group 3") {
		t.Errorf("later: %+v", holding)
	}
}
