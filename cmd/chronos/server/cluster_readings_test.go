package server

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func activeReadings(r *topology.Report, serving time.Duration) map[string]condition.Reading {
	active := map[string]condition.Reading{}
	for _, reading := range clusterReadings(r, serving) {
		if reading.Level > condition.Fine {
			active[reading.Name] = reading
		}
	}
	return active
}

func TestEveryLastingProblemIsACondition(t *testing.T) {
	for want, g := range map[string]topology.GroupReport{
		"metadata_quorum":       {Leadership: topology.Leadership{Node: topology.NoNode}},
		"leaderless_partitions": {ID: 1, Partitions: 2, Leadership: topology.Leadership{Node: topology.NoNode}},
		"unwritable_partitions": {ID: 1, Partitions: 2},
		"insync_replicas":       {ID: 1, Partitions: 2},
	} {
		g.Problem = topology.Problem{
			Cause: topology.CauseCorrupt, Description: "CAUSE", Remedy: "REMEDY", Partitions: g.Partitions,
		}
		if want == "insync_replicas" {
			g.Problem.Cause = topology.CauseTooFewInSync
		}
		r := &topology.Report{Groups: []topology.GroupReport{g}}
		active := activeReadings(r, 0)
		if got := active[want]; len(active) != 1 || got.Level != condition.Failing ||
			!strings.Contains(got.Summary, "CAUSE") || !strings.Contains(got.Remedy, "REMEDY") {
			t.Errorf("%s: %+v", want, active)
		}
		r.Groups[0].Problem.IsBrief = true
		if len(activeReadings(r, 0)) > 0 {
			t.Errorf("%s: an election is reported", want)
		}
	}
}

func TestHungBrokersAndCatchingUpAreConditions(t *testing.T) {
	r := &topology.Report{
		Self: 1, CatchingUp: []metadata.ReplicaGroupID{3},
		Brokers: []topology.BrokerState{{Broker: &metadata.Broker{Node: 2}, IsAlive: true, DiskHangs: true}},
	}
	if active := activeReadings(r, 0); len(active) != 1 || !strings.Contains(active["broker_disks"].Summary, "broker 2") {
		t.Errorf("at the start: %+v", active)
	}
	if active := activeReadings(r, catchUpGrace); !strings.Contains(active["catching_up"].Summary, "group 3") {
		t.Errorf("later: %+v", active)
	}
}

func TestBrokersAreDownOnlyAfterTheirHeartbeatsAreDue(t *testing.T) {
	r := &topology.Report{Self: 1}
	for node := int32(1); node <= 3; node++ {
		r.Brokers = append(r.Brokers, topology.BrokerState{Broker: &metadata.Broker{Node: node}, IsAlive: node < 3})
	}
	for _, want := range []string{"1 of 3 brokers is down: broker 3", "2 of 3 brokers are down: brokers 2, 3"} {
		if active := activeReadings(r, heartbeatGrace-time.Millisecond); len(active) > 0 {
			t.Errorf("at the start: %+v", active)
		}
		if got := activeReadings(r, heartbeatGrace)["brokers"].Summary; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		r.Brokers[1].IsAlive = false
	}
}
