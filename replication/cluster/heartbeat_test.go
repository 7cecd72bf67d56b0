package cluster

import (
	"encoding/json"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestHeartbeatsAbbreviateBrokersFromLevel3(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	for range 200 {
		const ids = 40
		level, first := rng.IntN(4), []int32{0, math.MaxInt32 - ids + 1}[rng.IntN(2)]
		var heard []int32
		for i := range int32(ids) {
			if rng.IntN(4) > 0 {
				heard = append(heard, first+i)
			}
		}
		var sent, received brokerStatus
		sent.setReachable(level, heard)
		body, _ := json.Marshal(&sent)
		if err := json.Unmarshal(body, &received); err != nil {
			t.Fatal(err)
		}
		if level < metadata.ScaleLevel && !slices.Equal(received.Reachable, heard) {
			t.Fatalf("at level %d an older broker reads %v, want %v", level, received.Reachable, heard)
		}
		for i := range int32(ids) {
			if received.reaches(first+i) != slices.Contains(heard, first+i) {
				t.Fatalf("%s is wrong about broker %d of %v", body, first+i, heard)
			}
		}
	}
}

func TestReportedAddressesTakeTurns(t *testing.T) {
	const brokers = 100
	all, alive := map[int32]*brokerStatus{}, []int32(nil)
	for node := range int32(brokers) {
		all[node], alive = &brokerStatus{ReachableRuns: [][2]int32{{0, brokers}}}, append(alive, node)
	}
	if got := addrsToReport(all, alive, 0); len(got) > 0 {
		t.Errorf("a healthy cluster reports %v", got)
	}
	all[brokers], alive = &brokerStatus{}, append(alive, brokers) // It has just started.
	reported := map[int32]string{}
	for turn := range brokers/reportedAddrsMax + 1 {
		addrs := addrsToReport(all, alive, turn)
		if maps.Copy(reported, addrs); len(addrs) != reportedAddrsMax {
			t.Fatalf("a heartbeat has %d addresses", len(addrs))
		}
	}
	if len(reported) != brokers {
		t.Errorf("%d addresses were reported", len(reported))
	}
}

func TestWhichHeartbeatsCauseAView(t *testing.T) {
	m := newModel(t, 1, BrokersMax)
	m.start(1)
	m.receive(m.round())
	m.b.heartbeater.step(m.b.heartbeat)
	viewsAfterRound := func(isPeriodic bool) (views int) {
		m.b.ticks.Add(1)
		for node, n := range m.statuses() {
			before := m.b.View()
			if n.IsPeriodic = isPeriodic; node != 1 {
				m.b.handleHeartbeat(m.store.Image().Broker(node).Member(), n)
			}
			if m.b.heartbeater.step(m.b.heartbeat); m.b.View() != before {
				views++
			}
		}
		return views
	}
	if views := viewsAfterRound(true); views != 0 {
		t.Errorf("periodic heartbeats caused %d views", views)
	}
	if views := viewsAfterRound(false); views != statusesPerTick/BrokersMax {
		t.Errorf("changes on all brokers caused %d views", views)
	}
	// The limit is used up, so a change of this broker has to wait for the next tick.
	m.wire.last = nil
	m.b.triggerHeartbeat()
	m.b.heartbeater.step(m.b.heartbeat)
	m.b.Tick()
	m.b.heartbeater.step(m.b.heartbeat)
	var sent brokerStatus
	if m.wire.last == nil || json.Unmarshal(m.wire.last[1], &sent) != nil || sent.IsPeriodic {
		t.Errorf("the change was not sent: %q", m.wire.last)
	}
}

func TestOnlyRemovedBrokersAreForgotten(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	image := m.store.Image()
	m.b.mu.statuses[7] = &brokerStatus{Version: image.Version()}
	m.b.mu.statuses[8] = &brokerStatus{Version: image.Version() + 1}
	m.b.mu.statuses[9] = &brokerStatus{aliveUntil: 1}
	m.b.forgetRemoved(image, forgetTicks)
	if got := slices.Sorted(maps.Keys(m.b.mu.statuses)); !slices.Equal(got, []int32{2, 3, 8, 9}) {
		t.Errorf("the statuses of %v are kept", got)
	}
}
