package explore

import (
	"flag"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var fleetFaults = flag.String("fleet.faults", "",
	"the kinds of fault that incidents draw from, separated by commas; none means all")

// Of incidents.
const (
	incidents  figure = "incidents"
	pairsOnOne figure = "pairs of faults on one broker"
	pairsOnTwo figure = "pairs of faults on two brokers"
)

// incident is one fault or two that hit a whole fleet, and the time until the fleet is whole again.
type incident struct {
	image *metadata.Image // at the beginning
	// ruined are the machines whose disks were emptied or restored, and emptied the first of those.
	ruined, emptied map[*machine]bool
	hasMoved        bool // brokers have changed their addresses
	isRestoringAll  bool
	// imageOfBackup has the metadata in each backup of a whole fleet.
	imageOfBackup map[*machine]*metadata.Image
	// now is the time of the rounds so far. It does not count the jumps of the clocks.
	now  time.Time
	torn map[*machine][]byte // last writes that were flipped, without their zeros
	// calmSince is when the faults stopped, or when the operator last replaced a disk or ran a recovery after that.
	// It is zero while faults are in force.
	calmSince time.Time
	probes    map[partitionOf]*probe

	// advisedSince is since when a broker has advised a recovery. mayForce has the groups that one was planned for.
	advisedSince time.Time
	recovery     *task
	mayForce     map[metadata.ReplicaGroupID]bool
}

func (i *incident) isRecovering() bool { return i.recovery != nil && !i.recovery.isDone }

// runIncident draws one fault or two, and demands that the fleet gets over them.
func (o *office) runIncident() {
	var lots []fault
	for _, one := range faults {
		if *fleetFaults == "" || slices.Contains(strings.Split(*fleetFaults, ","), one.name) {
			lots = append(lots, slices.Repeat([]fault{one}, one.weight)...)
		}
	}
	machines := []*machine{oneOf(o.rng, o.machines...), oneOf(o.rng, o.machines...)}[:1+o.rng.IntN(2)]
	if len(machines) == 2 && machines[0] == machines[1] {
		o.totals[pairsOnOne]++
	} else if len(machines) == 2 {
		o.totals[pairsOnTwo]++
	}
	o.during(func() {
		var ends []func()
		for _, m := range machines {
			one := oneOf(o.rng, lots...)
			o.note("fault: %s, at broker %d", one.name, m.id)
			o.totals[one.counted]++
			if end := one.begin(o, m); end != nil {
				ends = append(ends, end)
			}
			o.work(oneOf(o.rng, 0, o.rng.IntN(30)))
		}
		for _, i := range o.rng.Perm(len(ends)) {
			o.work(o.rng.IntN(oneOf(o.rng, 40, 200) / len(ends)))
			ends[i]()
		}
	})
}

// during makes an incident of the faults that a function begins and ends.
func (o *office) during(bringFaults func()) {
	o.converge()
	o.totals[incidents]++
	o.incident = &incident{
		image: o.machines[0].m.Image(), ruined: map[*machine]bool{}, emptied: map[*machine]bool{}, now: o.now,
		torn: map[*machine][]byte{}, probes: map[partitionOf]*probe{}, mayForce: map[metadata.ReplicaGroupID]bool{},
		imageOfBackup: map[*machine]*metadata.Image{},
	}
	for _, m := range o.machines {
		m.disk.Clear()
		m.armTroubles()
	}
	bringFaults()
	o.note("the faults stop")
	o.heal()
	for _, m := range o.machines {
		o.uncover(m)
	}
	for _, m := range o.machines {
		m.flipped, m.isRestored = nil, false
		m.hasFailedReads.Store(false)
	}
	o.incident = nil
}

// work lets some rounds pass in which clients and the operator are busy.
func (o *office) work(rounds int) {
	for range rounds {
		if o.oneIn(6) {
			oneOf(o.rng, o.send, o.send, o.send, o.send, o.name, o.sendTwice, o.lookAtOne,
				oneOf(o.rng, o.makeTopic, o.deleteTopic, o.grow))()
		}
		o.operate()
		o.round()
	}
}

// heal waits until every partition has taken a write and the fleet is whole. checkWrites bounds the first.
func (o *office) heal() {
	o.incident.calmSince = o.incident.now
	for _, p := range o.incident.probes {
		p.nextAt = o.incident.now
	}
	steady := 0
	o.until("the cluster is whole after the incident", func() bool {
		o.operate()
		if steady++; o.clients > 0 || o.incident.isRecovering() || !o.isWhole() || !o.allTookWrites() {
			steady = 0
		}
		return steady > 3
	})
	o.checkFinalEpochs()
}

// uncover makes a broker meet a flipped bit that it has not met yet. Otherwise the faults of many incidents would
// add up until no intact copy is left.
func (o *office) uncover(m *machine) {
	for _, look := range []func(*machine){o.scrub, o.interrupt} {
		if len(m.flipped) > 0 {
			clear(o.incident.ruined)
			clear(o.incident.emptied)
			clear(o.incident.mayForce)
			look(m)
			o.heal()
		}
	}
}

// scrubInterval is that of the brokers in random histories. Other faults often meet a flipped bit first.
const scrubInterval = 2 * time.Minute

// scrub lets the time come for the next scrub, and waits until a broker has been through it and has repaired all.
func (o *office) scrub(m *machine) {
	o.pass(scrubInterval)
	due := o.now
	o.until("the scrub finds nothing corrupt", func() bool {
		if o.operate(); !m.isUp() {
			return len(m.flipped) == 0
		}
		r := m.m.ScrubReport()
		return !r.Finished.Time().Before(due) && len(r.Corrupt) == 0
	})
}

// consume fetches every partition from a broker, whether it leads or not.
func (o *office) consume(m *machine) {
	if !m.isUp() || !m.isResponsive() {
		return
	}
	r := m.m
	for _, t := range r.Image().Topics() {
		for i := range t.Partitions {
			if p, err := r.Partition(t.ID, int32(i)); err == nil && m.isUp() && m.isResponsive() {
				o.spawn(m, func() { // The response does not matter here: look judges what replicas show.
					_, _, _ = p.Read(nil, partition.FetchRead{
						From: p.LogStart(), MaxBytes: 1 << 20, CurrentEpoch: -1, LastFetchedEpoch: -1, AnyReplica: true,
					})
				})
			}
		}
	}
}
