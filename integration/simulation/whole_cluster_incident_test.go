package simulation

import (
	"flag"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var fleetFaults = flag.String("wholecluster.faults", "",
	"the kinds of fault that incidents draw from, separated by commas; none means all")

// Counters of incidents.
const (
	incidents  counter = "incidents"
	pairsOnOne counter = "pairs of faults on one broker"
	pairsOnTwo counter = "pairs of faults on two brokers"
)

// incident covers one or two faults in a converged fleet, and lasts until the fleet has converged
// again.
type incident struct {
	image *metadata.Image // at the beginning
	// replaced holds the machines whose disks were emptied or restored. emptied holds only the former.
	replaced, emptied map[*machine]bool
	hasMoved          bool // brokers have changed their addresses
	isRestoringAll    bool
	// imageOfBackup has the metadata in each backup of a whole fleet.
	imageOfBackup map[*machine]*metadata.Image
	// now is the time of the rounds so far. It does not count the jumps of the clocks.
	now  time.Time
	torn map[*machine][]byte // last writes that were flipped, without their zeros
	// faultFreeSince is when the faults stopped, or when the operator last replaced a disk or ran a
	// recovery after that. It is zero while faults are active.
	faultFreeSince time.Time
	probes         map[partitionOf]*probe

	// advisedSince is when a broker began to advise a recovery. mayForce holds the Raft groups for
	// which a recovery was planned.
	advisedSince time.Time
	recovery     *task
	mayForce     map[metadata.ReplicaGroupID]bool
}

func (i *incident) isRecovering() bool { return i.recovery != nil && !i.recovery.isDone }

// runIncident injects one or two random faults, and checks that the fleet recovers.
func (o *scenario) runIncident() {
	var choices []fault
	for _, one := range faults {
		if *fleetFaults == "" || slices.Contains(strings.Split(*fleetFaults, ","), one.name) {
			choices = append(choices, slices.Repeat([]fault{one}, one.weight)...)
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
			one := oneOf(o.rng, choices...)
			o.logf("fault: %s, at broker %d", one.name, m.id)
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

// during runs an incident. injectFaults must start and end its faults.
func (o *scenario) during(injectFaults func()) {
	o.converge()
	o.totals[incidents]++
	o.incident = &incident{
		image: o.machines[0].m.Image(), replaced: map[*machine]bool{}, emptied: map[*machine]bool{}, now: o.now,
		torn: map[*machine][]byte{}, probes: map[partitionOf]*probe{}, mayForce: map[metadata.ReplicaGroupID]bool{},
		imageOfBackup: map[*machine]*metadata.Image{},
	}
	for _, m := range o.machines {
		m.disk.Clear()
		m.armFaults()
	}
	injectFaults()
	o.logf("the faults stop")
	o.heal()
	for _, m := range o.machines {
		o.exposeFlips(m)
	}
	for _, m := range o.machines {
		m.flipped, m.isRestored = nil, false
		m.hasFailedReads.Store(false)
	}
	o.incident = nil
}

// work lets some rounds pass in which clients and the operator are busy.
func (o *scenario) work(rounds int) {
	for range rounds {
		if o.oneIn(6) {
			oneOf(o.rng, o.send, o.send, o.send, o.send, o.sendScheduleID, o.sendTwice, o.checkOneBroker,
				oneOf(o.rng, o.makeTopic, o.deleteTopic, o.grow))()
		}
		o.operate()
		o.round()
	}
}

// heal waits until every partition has accepted a write and the fleet has converged. checkWrites
// enforces the deadline for the writes.
func (o *scenario) heal() {
	o.incident.faultFreeSince = o.incident.now
	for _, p := range o.incident.probes {
		p.nextAt = o.incident.now
	}
	steady := 0
	o.until("the cluster has converged after the incident", func() bool {
		o.operate()
		steady++
		if o.clients > 0 || o.incident.isRecovering() || !o.isConverged() || !o.allTookWrites() {
			steady = 0
		}
		return steady > 3
	})
	o.checkFinalEpochs()
}

// exposeFlips makes a broker detect its remaining flipped bits. Otherwise corruption would
// accumulate over many incidents until no intact copy is left.
func (o *scenario) exposeFlips(m *machine) {
	for _, expose := range []func(*machine){o.scrub, o.interrupt} {
		if len(m.flipped) > 0 {
			clear(o.incident.replaced)
			clear(o.incident.emptied)
			clear(o.incident.mayForce)
			expose(m)
			o.heal()
		}
	}
}

// scrubInterval is the scrub interval in random histories. Other faults often expose a flipped bit
// before the scrub does.
const scrubInterval = 2 * time.Minute

// scrub advances to the next scrub, and waits until m has finished it and repaired all corruption.
func (o *scenario) scrub(m *machine) {
	o.passTime(scrubInterval)
	due := o.now
	o.until("the scrub finds nothing corrupt", func() bool {
		o.operate()
		if !m.isUp() {
			return len(m.flipped) == 0
		}
		r := m.m.ScrubReport()
		return !r.Finished.Time().Before(due) && len(r.Corrupt) == 0
	})
}

// consume fetches every partition from a broker, whether it leads or not.
func (o *scenario) consume(m *machine) {
	if !m.isUp() || !m.isResponsive() {
		return
	}
	r := m.m
	for _, t := range r.Image().Topics() {
		for i := range t.Partitions {
			if p, err := r.Partition(t.ID, int32(i)); err == nil && m.isUp() && m.isResponsive() {
				o.spawn(m, func() { // The response is ignored, because checkBroker verifies the replicas.
					_, _, _ = p.Read(nil, partition.FetchRead{
						From: p.LogStart(), MaxBytes: 1 << 20, CurrentEpoch: -1, LastFetchedEpoch: -1, AnyReplica: true,
					})
				})
			}
		}
	}
}
