package simulation

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// clientsMax bounds the number of concurrent clients.
const clientsMax = 8

// farAhead is the delay of records with schedule IDs. They become due only at the end of a history.
const farAhead = 10 * time.Hour

var fleetOps = []op[*scenario]{
	{"send", 300, (*scenario).send},
	{"schedule ID", 120, (*scenario).sendScheduleID},
	{"send twice", 60, (*scenario).sendTwice},
	{"make a topic", 40, (*scenario).makeTopic},
	{"delete a topic", 30, (*scenario).deleteTopic},
	{"grow", 10, (*scenario).grow},
	{"check", 80, (*scenario).checkOneBroker},
	{"inject a fault", 70, (*scenario).injectFault},
	{"cut links", 30, (*scenario).cutLinks},
	{"start", 90, (*scenario).startOne},
	{"clear faults", 40, (*scenario).clearFaults},
	{"set a clock", 12, (*scenario).setClock},
	{"housekeeping", 15, (*scenario).housekeep},
	{"lose a replica", 12, (*scenario).loseReplica},
	{"join", 4, (*scenario).join},
	{"back up", 10, (*scenario).backUpOne},
	{"incident", 13, (*scenario).runIncident},
}

// begin forms a cluster through --peers, through --join or from a single node, with random power
// cuts.
func (o *scenario) begin(size int) {
	first := o.add()
	switch o.rng.IntN(3) {
	case 0:
		peers := map[int32]string{}
		for id := range int32(size) {
			peers[id+1] = addrOf(id + 1)
		}
		for len(o.machines) < size {
			o.add()
		}
		for _, m := range o.machines {
			m.flags.Peers = peers
		}
	case 1:
		o.beginSingle(first)
	}
	for len(o.machines) < size {
		o.add().flags.Join = []string{addrOf(1)}
	}
	for _, m := range o.machines {
		if o.oneIn(2) {
			m.armCut(1+o.rng.IntN(60), anyPath, o.rng.Float64(), o.rng)
		}
		o.start(m)
	}
	o.rounds(o.rng.IntN(40))
	o.converge()
	if o.main.IsZero() {
		o.makeMain(oneOf(o.rng, o.machines...))
	}
}

// beginSingle runs m as a single node, and then stops it cleanly or with a power cut.
func (o *scenario) beginSingle(m *machine) {
	m.isSingle = true
	o.start(m)
	o.makeMain(m)
	for range 30 {
		oneOf(o.rng, o.send, o.sendScheduleID, o.sendTwice)()
		o.until("the single node has responded", func() bool { return o.clients == 0 })
	}
	if o.oneIn(2) {
		m.cutPower(o.rng.Float64(), o.rng)
	}
	o.stop(m)
	m.isSingle = false
	o.totals[grownSingles]++
}

func (o *scenario) makeMain(m *machine) {
	o.main = metadata.TopicID{1}
	spec := replication.TopicSpec{ID: o.main, Name: "main", Partitions: 4, ReplicationFactor: -1}
	if err := o.do(m, func() error { _, err := m.m.CreateTopic(spec, false); return err }); err != nil {
		o.fail("make a topic: %w", err)
	}
	o.created = append(o.created, o.main)
}

// randomMessage returns a message for a random partition of a topic. It returns nil if too many
// clients are active, or if a randomly chosen broker is down or lacks the topic.
func (o *scenario) randomMessage(id metadata.TopicID) *message {
	m := oneOf(o.rng, o.machines...)
	if o.clients >= clientsMax || !m.isLive() || m.m == nil || m.m.Image().TopicByID(id) == nil {
		return nil
	}
	return &message{topic: id, index: o.rng.Int32N(int32(len(m.m.Image().TopicByID(id).Partitions)))}
}

func (o *scenario) send() {
	if l := o.randomMessage(oneOf(o.rng, o.main, oneOf(o.rng, o.created...))); l != nil {
		if o.oneIn(2) {
			l.due = o.now.Add(time.Duration(o.rng.IntN(6000)) * time.Millisecond)
		}
		o.post(l)
	}
}

// sendScheduleID makes two concurrent clients schedule or cancel the same ID, in random partitions.
func (o *scenario) sendScheduleID() {
	name := fmt.Sprint("n", len(o.messages)/25)
	for range 2 {
		if l := o.randomMessage(o.main); l != nil && o.oneIn(5) {
			l.cancels = name
			o.post(l)
		} else if l != nil {
			l.scheduleID, l.due = name, o.now.Add(farAhead)
			o.post(l)
		}
	}
}

func (o *scenario) sendTwice() {
	id := fmt.Sprint("m", len(o.messages)/8)
	for range 2 {
		if l := o.randomMessage(o.main); l != nil {
			l.id = id
			o.post(l)
		}
	}
}

// admin sends one admin request to a random broker, and calls onSuccess if it succeeds.
func (o *scenario) admin(what string, do func(r *replication.Manager) error, onSuccess func()) {
	m := oneOf(o.rng, o.machines...)
	o.client(func() {
		var err error
		if !o.call(m, func(r *replication.Manager) { err = do(r) }) {
			return
		}
		o.logf("broker %d is asked to %s: %v", m.id, what, err)
		if errors.Is(err, metadata.ErrCorruptCommand) {
			o.fail("broker %d cannot %s: %w", m.id, what, err)
		}
		if err == nil {
			o.totals[changes]++
			onSuccess()
		}
	})
}

func (o *scenario) makeTopic() {
	o.events++
	spec := replication.TopicSpec{
		ID: metadata.TopicID{2, byte(o.events >> 8), byte(o.events)}, Name: fmt.Sprint("t", o.rng.IntN(3)),
		Partitions: 1 + o.rng.Int32N(3), ReplicationFactor: oneOf[int16](o.rng, -1, 2, 3),
	}
	if o.oneIn(5) {
		spec.Partitions, spec.ReplicationFactor, spec.Assignment = -1, -1, map[int32][]int32{0: {3, 1, 2}}
	}
	o.admin("make "+spec.Name, func(r *replication.Manager) error {
		_, err := r.CreateTopic(spec, false)
		return err
	}, func() { o.created = append(o.created, spec.ID) })
}

func (o *scenario) deleteTopic() {
	id := o.created[max(0, len(o.created)-1-o.rng.IntN(3))]
	if id != o.main && !o.deleted[id] {
		o.deleted[id] = false
		o.admin("delete "+id.String(), func(r *replication.Manager) error { return r.DeleteTopic(id) },
			func() { o.deleted[id] = true })
	}
}

func (o *scenario) grow() {
	spec := replication.GrowSpec{ID: o.main, Partitions: 5 + o.rng.Int32N(4)}
	o.admin("grow", func(r *replication.Manager) error {
		_, err := r.AddPartitions(o.ctx(), spec, false)
		return err
	}, func() {})
}

func (o *scenario) checkOneBroker() {
	if m := oneOf(o.rng, o.machines...); m.isUp() && m.blocked == nil {
		o.checkBroker(m)
	}
}

func (o *scenario) injectFault() {
	m := oneOf(o.rng, o.machines...)
	if !m.isUp() {
		return
	}
	switch o.rng.IntN(9) {
	case 0:
		m.cutPower(o.rng.Float64(), o.rng)
	case 1, 2, 3:
		m.armCut(1+o.rng.IntN(25), oneOf(o.rng, anyPath, otherPath), o.rng.Float64(), o.rng)
	case 4:
		o.logf("broker %d is killed", m.id)
		o.totals[kills]++
		o.end(m)
	case 5:
		o.logf("broker %d is paused", m.id)
		m.isPaused = true
	case 6:
		o.logf("the disk of broker %d is full", m.id)
		m.disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: "*.log", Times: 1 + o.rng.IntN(8), Err: vfs.ErrNoSpace})
	case 7:
		o.logf("all lose power")
		for _, m := range o.up() {
			m.cutPower(oneOf(o.rng, 0, 0.5, 1), o.rng)
		}
	default:
		if !m.isPaused {
			o.stop(m)
		}
	}
}

// cutLinks isolates a broker, cuts one direction of a link, drops a broker's metadata traffic, or
// makes the network lossy.
func (o *scenario) cutLinks() {
	a, b := oneOf(o.rng, o.machines...), oneOf(o.rng, o.machines...)
	switch o.rng.IntN(4) {
	case 0:
		o.isolate(a)
	case 1:
		o.logf("nothing goes from %d to %d", a.id, b.id)
		o.drops = func(one *frame) bool { return one.from == a && one.to == b }
	case 2:
		o.logf("broker %d receives no metadata", a.id)
		o.drops = func(one *frame) bool { return one.to == a && one.isOfMetadata() }
	default:
		o.logf("frames are lost, late and repeated")
		o.isLossy = true
	}
}

// isOfMetadata reads the head of a frame: see replication/cluster/FORMAT.md.
func (f *frame) isOfMetadata() bool {
	rest := f.data[3+int(f.data[2]):]
	for range 2 { // the sender's node ID and disk incarnation
		_, n := binary.Uvarint(rest)
		rest = rest[n:]
	}
	return f.data[1] == 1 && rest[0] == 0
}

func (o *scenario) startOne() {
	for _, m := range o.machines {
		if !m.isRunning && o.oneIn(2) {
			m.clock.Set(o.now)
			if o.oneIn(4) {
				m.armCut(1+o.rng.IntN(30), anyPath, o.rng.Float64(), o.rng)
			}
			o.start(m)
		}
	}
}

// clearFaults lets all brokers run and reach each other.
func (o *scenario) clearFaults() {
	o.logf("the faults are cleared")
	o.drops, o.isLossy = nil, false
	for _, m := range o.machines {
		m.isPaused = false
		m.clock.Set(o.now)
		m.disarmCut()
		if m.isRunning && !m.isLive() {
			o.end(m)
		}
		if !m.isRunning {
			o.restart(m)
		}
		m.clearDiskFaults()
	}
}

// converge clears all faults, and waits until the fleet has converged.
func (o *scenario) converge() {
	o.clearFaults()
	steady := 0
	o.until("the cluster has converged", func() bool {
		if slices.ContainsFunc(o.machines, func(m *machine) bool { return !m.isRunning }) {
			o.clearFaults()
		}
		o.acceptClocks()
		steady++
		if o.clients > 0 || !o.isConverged() {
			steady = 0
		}
		return steady > 3
	})
}

// acceptClocks runs chronos clock accept on each broker that restarted after its clock was wrong.
// Such a broker cannot tell that its clock is correct again.
func (o *scenario) acceptClocks() {
	for _, m := range o.machines {
		if o.totals[jumps] > 0 && m.isUp() && m.m.ClockState().AtStart {
			o.logf("the clock of %d is accepted", m.id)
			m.m.AcceptClock()
		}
	}
}

// setClock skews one broker's clock by 400 ms or by an hour.
func (o *scenario) setClock() {
	for _, m := range o.machines {
		m.clock.Set(o.now)
	}
	m, off := oneOf(o.rng, o.machines...), oneOf(o.rng, 400*time.Millisecond, time.Hour)
	o.skew = 400 * time.Millisecond
	if o.oneIn(2) {
		off = -off
	}
	if m.isUp() {
		o.logf("the clock of %d is off by %v", m.id, off)
		m.clock.Set(o.now.Add(off))
		o.totals[jumps]++
	}
}

// housekeep cleans and checkpoints one broker. These jobs hold locks while they wait, so the fleet
// must be idle.
func (o *scenario) housekeep() {
	o.converge()
	m := oneOf(o.rng, o.machines...)
	o.logf("broker %d runs housekeeping", m.id)
	m.check(o.do(m, func() error {
		m.m.CleanStaging()
		return m.m.CheckpointAll()
	}))
}

// loseReplica wipes a disk or marks a replica as corrupt, while the other replicas are complete.
func (o *scenario) loseReplica() {
	o.converge()
	m := oneOf(o.rng, o.machines...)
	if o.oneIn(2) {
		o.wipe(m)
		o.start(m)
	} else if p, err := m.m.Partition(o.main, o.rng.Int32N(4)); err == nil {
		o.logf("%s of broker %d is corrupt", p.Name(), m.id)
		o.totals[corruptReplicas]++
		p.JobFailed("a test", log.ErrCorrupt)
	}
	for range 3 {
		o.send()
		o.rounds(o.rng.IntN(12))
	}
	if m.isLive() && o.oneIn(2) {
		m.armCut(1+o.rng.IntN(60), anyPath, o.rng.Float64(), o.rng)
		o.rounds(30)
	}
	o.converge()
}

func (o *scenario) join() {
	if len(o.machines) < 5 {
		m := o.add()
		m.flags.Join = []string{addrOf(1), addrOf(2)}
		o.start(m)
	}
}

// history runs random operations and verifies the result.
func (o *scenario) history(size, ops int) (totals, error) {
	err := o.run(func() {
		o.afterRound, o.scrubEvery = o.watch, scrubInterval
		o.begin(size)
		weights := 0
		for _, one := range fleetOps {
			weights += one.weight
		}
		for range ops {
			i, choice := 0, o.rng.IntN(weights)
			for ; choice >= fleetOps[i].weight; i++ {
				choice -= fleetOps[i].weight
			}
			fleetOps[i].do(o)
			o.stepSharing()
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		o.finishAll()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// lostCallRounds exceeds the timeout of a lost RPC, which can delay deliveries.
const lostCallRounds = 60

// finishAll makes all records due and verifies the result.
func (o *scenario) finishAll() {
	o.converge()
	o.passTime(farAhead + time.Hour)
	o.rounds(lostCallRounds)
	o.converge()
	o.until("deleted topics are forgotten", func() bool { return len(o.machines[0].m.Image().Deleted()) == 0 })
	o.verify()
}
