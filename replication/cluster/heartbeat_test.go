package cluster

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

func TestReportedAddressesTakeTurns(t *testing.T) {
	const brokers = 100
	all, alive := topology.Heartbeats{}, []int32(nil)
	for node := range int32(brokers) {
		all[node], alive = &topology.Heartbeat{ReachableRuns: [][2]int32{{0, brokers}}}, append(alive, node)
	}
	if got := addrsToReport(all, alive, 0); len(got) > 0 {
		t.Errorf("a healthy cluster reports %v", got)
	}
	all[brokers], alive = &topology.Heartbeat{}, append(alive, brokers) // It has just started.
	reported := map[int32]string{}
	for turn := range brokers/reportedAddrsMax + 1 {
		addrs := addrsToReport(all, alive, turn)
		maps.Copy(reported, addrs)
		if len(addrs) != reportedAddrsMax {
			t.Fatalf("a heartbeat has %d addresses", len(addrs))
		}
	}
	if len(reported) != brokers {
		t.Errorf("%d addresses were reported", len(reported))
	}
}

func TestWhichHeartbeatsCauseAView(t *testing.T) {
	m := newModel(t, 1, topology.BrokersMax)
	m.start(1)
	m.receive(m.round())
	m.b.heartbeater.step(m.b.heartbeat)
	viewsAfterRound := func(isPeriodic bool) (views int) {
		m.b.ticks.Add(1)
		for node, n := range m.statuses() {
			before := m.b.View()
			n.IsPeriodic = isPeriodic
			if node != 1 {
				m.b.handleHeartbeat(m.store.Image().Broker(node).Member(), n)
			}
			m.b.heartbeater.step(m.b.heartbeat)
			if m.b.View() != before {
				views++
			}
		}
		return views
	}
	if views := viewsAfterRound(true); views != 0 {
		t.Errorf("periodic heartbeats caused %d views", views)
	}
	if views := viewsAfterRound(false); views != statusesPerTick/topology.BrokersMax {
		t.Errorf("changes on all brokers caused %d views", views)
	}
	// The limit is used up, so a change of this broker has to wait for the next tick.
	m.wire.last = nil
	m.b.triggerHeartbeat()
	m.b.heartbeater.step(m.b.heartbeat)
	m.b.Tick()
	m.b.heartbeater.step(m.b.heartbeat)
	var sent topology.Heartbeat
	if m.wire.last == nil || json.Unmarshal(m.wire.last[1], &sent) != nil || sent.IsPeriodic {
		t.Errorf("the change was not sent: %q", m.wire.last)
	}
}

func TestLeaderReportsStalledCommits(t *testing.T) {
	b := New(Options{Node: 1})
	for _, step := range []struct {
		after         topology.Ticks
		applied, last raftgroup.Index
		want          bool
	}{
		{0, 5, 5, false},
		{10 * commitTimeout, 5, 5, false}, // idle
		{commitTimeout - 1, 5, 6, false},
		{1, 5, 7, true},
		{1, 6, 9, false}, // slow, but it commits
		{commitTimeout - 1, 6, 9, false},
	} {
		var state topology.MemberState
		b.ticks.Add(int64(step.after))
		b.addLeaderState(&state, &raftgroup.Status{Leads: true, Term: 1, Applied: step.applied, Last: step.last})
		if state.CommitsNothing != step.want {
			t.Errorf("%+v: wrong CommitsNothing", step)
		}
	}
}

// The purge of remote storage starts before the broker, and asks whether this is the controller.
func TestABrokerKnowsNoLeaderBeforeItsStart(t *testing.T) {
	b := &Broker{}
	if v := b.View(); v.Controller() != topology.NoNode || v.IsReady() || b.IsAnyDiskFull() {
		t.Errorf("the view is %+v", v)
	}
}
