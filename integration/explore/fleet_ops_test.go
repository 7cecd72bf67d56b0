package explore

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// clientsMax bounds those that are at work at once.
const clientsMax = 8

// farAhead is when named records are due: after all else.
const farAhead = 10 * time.Hour

var fleetOps = []op[*office]{
	{"send", 300, (*office).send},
	{"name", 120, (*office).name},
	{"send twice", 60, (*office).sendTwice},
	{"make a topic", 40, (*office).makeTopic},
	{"delete a topic", 30, (*office).deleteTopic},
	{"grow", 10, (*office).grow},
	{"look", 80, (*office).lookAtOne},
	{"harm", 70, (*office).harm},
	{"cut links", 30, (*office).cutLinks},
	{"start", 90, (*office).startOne},
	{"mend", 40, (*office).mend},
	{"set a clock", 12, (*office).setClock},
	{"keep house", 15, (*office).keepHouse},
	{"spoil", 12, (*office).spoil},
	{"join", 4, (*office).join},
	{"back up", 10, (*office).backUpOne},
	{"incident", 13, (*office).runIncident},
}

// begin makes a cluster in one of the ways that there are, with the hazards of any start.
func (o *office) begin(size int) {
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

// beginSingle lets a node serve alone, and end in either way.
func (o *office) beginSingle(m *machine) {
	m.isSingle = true
	o.start(m)
	o.makeMain(m)
	for range 30 {
		oneOf(o.rng, o.send, o.name, o.sendTwice)()
		o.until("the single node has answered", func() bool { return o.clients == 0 })
	}
	if o.oneIn(2) {
		m.cutPower(o.rng.Float64(), o.rng)
	}
	o.stop(m)
	m.isSingle = false
	o.totals[grownSingles]++
}

func (o *office) makeMain(m *machine) {
	o.main = metadata.TopicID{1}
	spec := replication.TopicSpec{ID: o.main, Name: "main", Partitions: 4, ReplicationFactor: -1}
	if err := o.do(m, func() error { _, err := m.m.CreateTopic(spec, false); return err }); err != nil {
		o.fail("make a topic: %w", err)
	}
	o.made = append(o.made, o.main)
}

// somewhere returns a letter for a partition of a topic, as some broker knows it; nil if none does.
func (o *office) somewhere(id metadata.TopicID) *letter {
	m := oneOf(o.rng, o.machines...)
	if o.clients >= clientsMax || !m.isLive() || m.m == nil || m.m.Image().TopicByID(id) == nil {
		return nil
	}
	return &letter{topic: id, index: o.rng.Int32N(int32(len(m.m.Image().TopicByID(id).Partitions)))}
}

func (o *office) send() {
	if l := o.somewhere(oneOf(o.rng, o.main, oneOf(o.rng, o.made...))); l != nil {
		if o.oneIn(2) {
			l.due = o.now.Add(time.Duration(o.rng.IntN(6000)) * time.Millisecond)
		}
		o.post(l)
	}
}

// name lets two clients at once take or cancel a name, in any partitions.
func (o *office) name() {
	name := fmt.Sprint("n", len(o.letters)/25)
	for range 2 {
		if l := o.somewhere(o.main); l != nil && o.oneIn(5) {
			l.cancels = name
			o.post(l)
		} else if l != nil {
			l.name, l.due = name, o.now.Add(farAhead)
			o.post(l)
		}
	}
}

func (o *office) sendTwice() {
	id := fmt.Sprint("m", len(o.letters)/8)
	for range 2 {
		if l := o.somewhere(o.main); l != nil {
			l.id = id
			o.post(l)
		}
	}
}

// admin has a client ask some broker once, and tells it of a success.
func (o *office) admin(what string, do func(r *replication.Manager) error, then func()) {
	m := oneOf(o.rng, o.machines...)
	o.client(func() {
		var err error
		if !o.ask(m, func(r *replication.Manager) { err = do(r) }) {
			return
		}
		o.note("broker %d is asked to %s: %v", m.id, what, err)
		if errors.Is(err, metadata.ErrCorruptCommand) {
			o.fail("broker %d cannot %s: %w", m.id, what, err)
		}
		if err == nil {
			o.totals[changes]++
			then()
		}
	})
}

func (o *office) makeTopic() {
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
	}, func() { o.made = append(o.made, spec.ID) })
}

func (o *office) deleteTopic() {
	id := o.made[max(0, len(o.made)-1-o.rng.IntN(3))]
	if id != o.main && !o.deleted[id] {
		o.deleted[id] = false
		o.admin("delete "+id.String(), func(r *replication.Manager) error { return r.DeleteTopic(id) },
			func() { o.deleted[id] = true })
	}
}

func (o *office) grow() {
	spec := replication.GrowSpec{ID: o.main, Partitions: 5 + o.rng.Int32N(4)}
	o.admin("grow", func(r *replication.Manager) error {
		_, err := r.AddPartitions(o.ctx(), spec, false)
		return err
	}, func() {})
}

func (o *office) lookAtOne() {
	if m := oneOf(o.rng, o.machines...); m.isUp() && m.blocked == nil {
		o.look(m)
	}
}

func (o *office) harm() {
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
		o.note("broker %d is killed", m.id)
		o.totals[kills]++
		o.end(m)
	case 5:
		o.note("broker %d is paused", m.id)
		m.isPaused = true
	case 6:
		o.note("broker %d finds no room", m.id)
		m.disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: "*.log", Times: 1 + o.rng.IntN(8), Err: vfs.ErrNoSpace})
	case 7:
		o.note("all lose power")
		for _, m := range o.up() {
			m.cutPower(oneOf(o.rng, 0, 0.5, 1), o.rng)
		}
	default:
		if !m.isPaused {
			o.stop(m)
		}
	}
}

// cutLinks loses what goes to and from one broker, what goes one way, or some of everything.
func (o *office) cutLinks() {
	a, b := oneOf(o.rng, o.machines...), oneOf(o.rng, o.machines...)
	switch o.rng.IntN(4) {
	case 0:
		o.isolate(a)
	case 1:
		o.note("nothing goes from %d to %d", a.id, b.id)
		o.loses = func(one *frame) bool { return one.from == a && one.to == b }
	case 2:
		o.note("broker %d hears nothing of the metadata", a.id)
		o.loses = func(one *frame) bool { return one.to == a && one.isOfMetadata() }
	default:
		o.note("frames are lost, late and repeated")
		o.isLossy = true
	}
}

// isOfMetadata reads the head of a frame: see replication/cluster/FORMAT.md.
func (f *frame) isOfMetadata() bool { return f.data[1] == 1 && f.data[3+int(f.data[2])+2] == 0 }

func (o *office) startOne() {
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

// mend lets all brokers run and talk.
func (o *office) mend() {
	o.note("all is mended")
	o.loses, o.isLossy = nil, false
	for _, m := range o.machines {
		m.isPaused = false
		m.clock.Set(o.now)
		if m.disarmCut(); m.isRunning && !m.isLive() {
			o.end(m)
		}
		if !m.isRunning {
			o.restart(m)
		}
		m.mendDisk()
	}
}

// converge mends everything, and waits until the fleet is whole.
func (o *office) converge() {
	o.mend()
	steady := 0
	o.until("the cluster is whole", func() bool {
		if slices.ContainsFunc(o.machines, func(m *machine) bool { return !m.isRunning }) {
			o.mend()
		}
		o.acceptClocks()
		if steady++; o.clients > 0 || !o.isWhole() {
			steady = 0
		}
		return steady > 3
	})
}

// acceptClocks types what a broker asks for that was started after its clock had been wrong: it cannot tell that
// it is right now.
func (o *office) acceptClocks() {
	for _, m := range o.machines {
		if o.totals[jumps] > 0 && m.isUp() && m.m.ClockState().AtStart {
			o.note("the clock of %d is accepted", m.id)
			m.m.AcceptClock()
		}
	}
}

// setClock lets one clock be a little off, or an hour.
func (o *office) setClock() {
	for _, m := range o.machines {
		m.clock.Set(o.now)
	}
	m, off := oneOf(o.rng, o.machines...), oneOf(o.rng, 400*time.Millisecond, time.Hour)
	if o.skew = 400 * time.Millisecond; o.oneIn(2) {
		off = -off
	}
	if m.isUp() {
		o.note("the clock of %d is off by %v", m.id, off)
		m.clock.Set(o.now.Add(off))
		o.totals[jumps]++
	}
}

// keepHouse lets a broker write snapshots and clean. It holds locks while it waits, so all else rests.
func (o *office) keepHouse() {
	o.converge()
	m := oneOf(o.rng, o.machines...)
	o.note("broker %d keeps house", m.id)
	m.check(o.do(m, func() error {
		m.m.CleanStaging()
		return m.m.CheckpointAll()
	}))
}

// spoil takes a disk away, or lets a partition meet damage, while the others have everything.
func (o *office) spoil() {
	o.converge()
	m := oneOf(o.rng, o.machines...)
	if o.oneIn(2) {
		o.wipe(m)
		o.start(m)
	} else if p, err := m.m.Partition(o.main, o.rng.Int32N(4)); err == nil {
		o.note("%s of broker %d is damaged", p.Name(), m.id)
		o.totals[damagedReplicas]++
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

func (o *office) join() {
	if len(o.machines) < 5 {
		m := o.add()
		m.flags.Join = []string{addrOf(1), addrOf(2)}
		o.start(m)
	}
}

// history runs random operations, and judges what they have left.
func (o *office) history(size, ops int) (totals, error) {
	err := o.run(func() {
		o.afterRound, o.scrubEvery = o.watch, scrubInterval
		o.begin(size)
		weights := 0
		for _, one := range fleetOps {
			weights += one.weight
		}
		for range ops {
			i, lot := 0, o.rng.IntN(weights)
			for ; lot >= fleetOps[i].weight; i++ {
				lot -= fleetOps[i].weight
			}
			fleetOps[i].do(o)
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		o.finishAll()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// lostCallRounds are more than a broker waits for a call whose frame was lost, and deliveries with it.
const lostCallRounds = 60

// finishAll lets everything come due, and judges.
func (o *office) finishAll() {
	o.converge()
	o.pass(farAhead + time.Hour)
	o.rounds(lostCallRounds)
	o.converge()
	o.until("deleted topics are forgotten", func() bool { return len(o.machines[0].m.Image().Deleted()) == 0 })
	o.judge()
}
