package simulation

import (
	"errors"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

var (
	racksSeed  = flag.String("racks.seed", "", "the seeds of fleets in racks, separated by commas")
	racksSeeds = flag.Int("racks.seeds", 0, "how many random seeds of fleets in racks to run")
	racksSteps = flag.Int("racks.ops", 30, "operations per seed of fleets in racks")
)

// Counters of fleets in racks.
const (
	racksLost     counter = "racks lost"
	racksChanged  counter = "brokers moved to another rack"
	votersDemoted counter = "rounds with a voter being demoted"
	plansChecked  counter = "plans for small disks checked"
	plansRefused  counter = "plans refused for lack of space"
	forecastsMet  counter = "forecasts of racks met"
)

var rackHistories = exploration{
	test: "TestRacks", flags: "racks", history: historyOfRacks, chunk: 2, fullOps: 30, meanSeeds: 6,
	minima: []minimum{
		{acked, 10, 0},
		{racksLost, 1, 1},
		{racksChanged, 0.5, 0},
		{votersDemoted, 1, 0},
		{plansChecked, 2, 0},
		{plansRefused, 0.5, 0},
		{forecastsMet, 1, 1},
	},
}

// TestRacks explores random histories of clusters in three racks.
func TestRacks(t *testing.T) {
	switch {
	case *racksSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		rackHistories.runHere(t, *racksSeed, *racksSteps)
	case *racksSeeds > 0:
		rackHistories.explore(t, randomSeeds(*racksSeeds), *racksSteps)
	default:
		t.Skip("run with -racks.seeds or -racks.seed; TestFewRacks runs always")
	}
}

// TestFewRacks runs the same few histories every time.
func TestFewRacks(t *testing.T) {
	rackHistories.explore(t, firstSeeds(6), *racksSteps)
}

func historyOfRacks(seed uint64, ops int) (totals, error) {
	o := newScenario(seed)
	err := o.run(func() {
		o.afterRound = func() { o.watch(); o.checkVotersAreListed() }
		layout := oneOf(o.rng, "aabc", "aaabc", "aabbc", "aabbcc", "aaabbcc")
		if o.oneIn(2) {
			o.bootstrapInRacks(layout)
			o.loseARack() // A new cluster needs no balance.
		} else {
			o.growInRacks(layout)
		}
		for range ops {
			if o.oneIn(3) {
				oneOf(o.rng, o.changeARack, o.changeARack, o.planForSmallDisks, o.requestAnything)()
			}
			o.disturb()
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		o.spreadAll()
		o.loseARack()
		o.finishAll()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// bootstrapInRacks starts a broker for each letter of layout, with all of them in --peers.
func (o *scenario) bootstrapInRacks(layout string) {
	peers := map[int32]string{}
	for _, rack := range layout {
		m := o.add()
		m.flags, peers[m.id] = brokers.Options{Rack: string(rack), Peers: peers}, m.addr
	}
	for _, m := range o.machines {
		o.start(m)
	}
	o.converge()
	o.makeMain(o.machines[0])
}

// growInRacks starts the brokers one by one. The first three get the main topic.
func (o *scenario) growInRacks(layout string) {
	for i, rack := range layout {
		o.joinInRack(string(rack))
		o.converge()
		if i == 2 {
			o.makeMain(o.machines[0])
		}
	}
}

func (o *scenario) joinInRack(rack string) *machine {
	m := o.add()
	m.flags.Rack = rack
	if m.id > 1 {
		m.flags.Join = o.otherAddrs(m)
	}
	o.start(m)
	return m
}

func (o *scenario) inRack(rack string) []*machine {
	return slices.DeleteFunc(slices.Clone(o.machines), func(m *machine) bool { return m.flags.Rack != rack })
}

// changeARack restarts a broker in another rack, and lets faults hit the exchange of voters that may follow.
func (o *scenario) changeARack() {
	o.converge()
	m := oneOf(o.rng, o.machines...)
	if len(o.inRack(m.flags.Rack)) == 1 {
		return
	}
	o.stop(m)
	m.flags.Rack = oneOf(o.rng, "a", "b", "c")
	o.logf("broker %d moves to rack %s", m.id, m.flags.Rack)
	o.start(m)
	o.totals[racksChanged]++
	for i := 0; i < 40 && !o.isDemoting(); i++ {
		o.round()
	}
	oneOf(o.rng, o.injectFault, o.cutLinks)()
}

func (o *scenario) voters() *metadata.ReplicaGroup {
	return o.latestImage().ReplicaGroup(metadata.MetadataGroup)
}

func (o *scenario) isDemoting() bool {
	return o.latestImage() != nil && o.voters() != nil && len(o.voters().Demoting) > 0
}

// checkVotersAreListed checks that the metadata lists every broker whose vote Raft may need. Otherwise a removal or
// an empty disk could ban it.
func (o *scenario) checkVotersAreListed() {
	if o.isDemoting() {
		o.totals[votersDemoted]++
	}
	for _, m := range o.up() {
		v := m.broker.View()
		self := v.Broker(m.id)
		if self == nil || len(self.Members) == 0 || !self.Members[0].Leads || v.Image != o.latestImage() {
			continue
		}
		for _, node := range self.Members[0].Voters {
			if _, isListed := o.voters().ReplicaOn(node); !isListed {
				o.fail("broker %d votes, and the metadata group is %+v", node, o.voters())
			}
		}
	}
}

// criticalRacks returns the racks without which half of the brokers or more are gone.
func (o *scenario) criticalRacks(nodes []int32) (racks []string) {
	for _, rack := range []string{"a", "b", "c"} {
		left := slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool {
			return o.machines[node-1].flags.Rack == rack
		})
		if 2*len(left) <= len(nodes) {
			racks = append(racks, rack)
		}
	}
	return racks
}

// checkExposures checks that health names exactly the Raft groups that depend on one rack.
func (o *scenario) checkExposures() (exposed int) {
	var want, got []string
	for _, g := range o.latestImage().ReplicaGroups() {
		if racks := o.criticalRacks(g.Nodes()); len(racks) > 0 && len(g.Members) > 1 {
			want = append(want, fmt.Sprint(g.ID, racks))
		}
	}
	for _, e := range o.up()[0].m.ClusterReport().Exposures {
		got = append(got, fmt.Sprint(e.Group, e.Racks))
	}
	if !slices.Equal(got, want) {
		o.fail("health reports %q, want %q", got, want)
	}
	return len(want)
}

// carryOut runs an operation to its end, and compares the racks with the forecast of its plan.
func (o *scenario) carryOut(request func(s *reassign.Service) (*reassign.Plan, error)) *reassign.Plan {
	plan := o.startOperation(request)
	o.until("the operation has ended", func() bool { return o.hasEnded(plan.Operation) })
	critical := map[string]int{}
	for _, g := range o.latestImage().ReplicaGroups() {
		for _, rack := range o.criticalRacks(g.Nodes()) {
			critical[rack] += g.Partitions
		}
	}
	for _, r := range plan.Racks {
		if r.After.Critical != critical[r.Rack] {
			o.fail("the plan has promised %+v, and the partitions that need each rack are %v", plan.Racks, critical)
		}
		o.totals[forecastsMet]++
	}
	return plan
}

// spreadAll follows the advice of health. Afterwards no partition with three replicas depends on one rack.
func (o *scenario) spreadAll() {
	o.comeToRest()
	o.until("the voters are spread", func() bool { return len(o.criticalRacks(o.voters().Nodes())) == 0 && !o.isDemoting() })
	o.converge()
	o.checkExposures()
	o.carryOut(settingFactor(o, "main", 3))
	o.comeToRest()
	for _, topic := range o.exposedByChoice() {
		o.carryOut(settingFactor(o, topic, 3))
		o.comeToRest()
	}
	o.carryOut(balancing(o))
	o.comeToRest()
	o.checkExposures()
	for _, g := range o.latestImage().ReplicaGroups() {
		if racks := o.criticalRacks(g.Nodes()); len(g.Members) == 3 && len(racks) > 0 {
			o.fail("after a balance, %+v depends on rack %v", g, racks)
		}
	}
}

// exposedByChoice returns the topics whose chosen replicas depend on one rack. A balance does not move those.
func (o *scenario) exposedByChoice() (topics []string) {
	exposed := map[metadata.ReplicaGroupID]bool{}
	for _, e := range o.up()[0].m.ClusterReport().Exposures {
		exposed[e.Group] = e.IsAssigned && e.IsAvoidable
	}
	for _, t := range o.latestImage().Topics() {
		for _, p := range t.Partitions {
			if exposed[p.Group] {
				topics = append(topics, t.Name)
				break
			}
		}
	}
	return topics
}

// loseARack kills all brokers of a rack. The others must change the metadata, and accept records.
func (o *scenario) loseARack() { o.loseRack(oneOf(o.rng, "a", "a", "b", "c")) }

func (o *scenario) loseRack(rack string) {
	o.logf("rack %s fails", rack)
	for _, m := range o.inRack(rack) {
		o.end(m)
	}
	o.rounds(80)
	o.totals[racksLost]++
	name := fmt.Sprint("without-", o.totals[racksLost])
	made := o.create(o.up()[0], replication.TopicSpec{
		ID: metadata.TopicID{0xee, byte(o.totals[racksLost])}, Name: name, Partitions: 3, ReplicationFactor: -1,
	})
	o.postToAll(made.ID, 3)
	o.postToAll(o.main, 4)
	o.converge()
}

// planForSmallDisks makes some disks nearly full, and checks that each kind of plan fits or is refused.
func (o *scenario) planForSmallDisks() {
	o.comeToRest()
	free, targets := map[int32]int64{}, o.randomTargets()
	for _, m := range o.machines {
		if o.oneIn(2) {
			free[m.id] = oneOf[int64](o.rng, 0, 6<<10, 20<<10)
		}
	}
	gone := []int32{oneOf(o.rng, o.machines...).id}
	for kind, request := range []func(s *reassign.Service) (*reassign.Plan, error){
		func(s *reassign.Service) (*reassign.Plan, error) { return s.Balance(o.ctx(), true) },
		func(s *reassign.Service) (*reassign.Plan, error) { return s.Remove(o.ctx(), gone, true) },
		func(s *reassign.Service) (*reassign.Plan, error) { return s.Move(o.ctx(), targets, true) },
		func(s *reassign.Service) (*reassign.Plan, error) {
			return s.SetReplicationFactor(o.ctx(), "main", 4, true)
		},
	} {
		var plan *reassign.Plan
		var err error
		// These disks have no reserve, so they are small only in the round in which the brokers report them.
		for node, bytes := range free {
			o.machines[node-1].disk.SetFree(bytes)
		}
		at := oneOf(o.rng, o.machines...)
		planning := o.spawn(at, func() { plan, err = request(at.m.Reassigner()) })
		o.round()
		for node := range free {
			o.machines[node-1].disk.SetFree(-1)
		}
		o.finish("the plan is made", planning)
		switch {
		case err == nil:
			o.checkFit(plan, free)
		case kind == 0 || len(free) == 0 && strings.Contains(err.Error(), "do not fit"):
			o.fail("request %d is refused with the free space %v: %w", kind, free, err)
		case strings.Contains(err.Error(), "do not fit"):
			o.totals[plansRefused]++
		case !errors.Is(err, reassign.ErrRefused):
			o.fail("request %d: %w", kind, err)
		}
	}
}

// checkFit checks that no broker gets more than its disk takes.
func (o *scenario) checkFit(plan *reassign.Plan, free map[int32]int64) {
	arriving := map[int32]int64{}
	for _, m := range plan.Moves {
		added := slices.DeleteFunc(slices.Clone(m.To), func(node int32) bool { return slices.Contains(m.From, node) })
		for _, node := range added {
			arriving[node] += m.Bytes/int64(len(added)) + int64(len(m.Partitions))
		}
	}
	for node, bytes := range arriving {
		d, isShown := plan.Disks[node]
		if limit, isSmall := free[node]; !isShown || isSmall && bytes > limit {
			o.fail("the %s sends %d bytes to broker %d, whose disk is %+v", plan.Kind, bytes, node, d)
		}
	}
	o.totals[plansChecked]++
}
