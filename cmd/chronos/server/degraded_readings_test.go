package server

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestADegradedBrokerIsNamedWithItsRemedy(t *testing.T) {
	disk := []topology.SlowDisk{{Node: 2, Flush: 700 * time.Millisecond, Others: time.Millisecond}}
	drained := []topology.BrokerState{{Broker: &metadata.Broker{Node: 2}, IsAlive: true, IsDrained: true}}
	behind := []topology.GroupReport{{
		IsConfirmed: true, Members: []topology.MemberReport{{Node: 2}},
	}}
	for _, c := range []struct {
		report     topology.Report
		name, want string
	}{
		{topology.Report{SlowDisks: disk}, "slow_disks", "700ms on broker 2, and 1ms on the others"},
		{topology.Report{SlowDisks: disk}, "slow_disks", "chronos cluster drain 2;"},
		{topology.Report{SlowDisks: disk, Brokers: drained}, "slow_disks", "keep broker 2 drained"},
		{topology.Report{SlowDisks: disk, Groups: behind}, "slow_disks", "broker 2 is out of sync"},
		{topology.Report{BadLinks: []topology.BadLink{{From: 1, To: 2, IsDead: true}}}, "broker_links", "the other end"},
		{topology.Report{BadLinks: []topology.BadLink{{From: 3, To: 1}, {From: 3, To: 2}}}, "broker_links", "drain 3;"},
		{topology.Report{BadLinks: []topology.BadLink{{From: 1, To: 2}, {From: 3, To: 4}}}, "broker_links", "no single broker"},
	} {
		active := activeReadings(&c.report, 0)
		if r := active[c.name]; len(active) != 1 || r.Level != condition.Near ||
			!strings.Contains(r.Summary+r.Remedy, c.want) {
			t.Errorf("no %q in %+v", c.want, active)
		}
	}
}
