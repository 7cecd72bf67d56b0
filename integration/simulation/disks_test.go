package simulation

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var (
	disksSeed  = flag.String("disks.seed", "", "the seeds of fleets with small disks, separated by commas")
	disksSeeds = flag.Int("disks.seeds", 0, "how many random seeds of fleets with small disks to run")
	disksSteps = flag.Int("disks.ops", 16, "operations per seed of fleets with small disks")
)

// Counters of fleets with small disks.
const (
	fullClusters  counter = "full clusters checked"
	fullElections counter = "elections on full disks"
	pausedCopies  counter = "disks emptied with a paused copy"
)

const (
	testReserveBytes = 1 << 20
	bulkBytes        = 16 << 10 // the size of a record in the topic bulk
	bulkPartitions   = 3
)

var smallDisks = exploration{
	test: "TestSmallDisks", flags: "disks", history: historyOfSmallDisks, chunk: 3, fullOps: 16, meanSeeds: 6,
	minima: []minimum{{acked, 50, 1}, {fullClusters, 0.5, 0}, {fullElections, 0.1, 0}, {pausedCopies, 0.1, 0}},
}

// TestSmallDisks explores random histories in which clients and other programs fill the disks.
func TestSmallDisks(t *testing.T) {
	switch {
	case *disksSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		smallDisks.runHere(t, *disksSeed, *disksSteps)
	case *disksSeeds > 0:
		smallDisks.explore(t, randomSeeds(*disksSeeds), *disksSteps)
	default:
		t.Skip("run with -disks.seeds or -disks.seed; TestFewSmallDisks runs always")
	}
}

// TestFewSmallDisks runs the same few histories every time.
func TestFewSmallDisks(t *testing.T) {
	smallDisks.explore(t, firstSeeds(6), *disksSteps)
}

// diskScenario is a scenario on disks of a limited size. The topic bulk fills them.
type diskScenario struct {
	*scenario
	bulk   metadata.TopicID
	erased map[string]bool // the values that DeleteRecords has deleted
}

// mountLimit applies the machine's capacity to a new process.
func (m *machine) mountLimit() {
	if m.capacity > 0 {
		m.disk.SetFree(max(0, m.capacity-m.usedBytes()))
	}
}

func (m *machine) usedBytes() int64 {
	usage, _ := m.fs.GetDiskUsage("/") // It fails only without power.
	return int64(usage.UsedBytes)
}

// leave lets another program take or return space, so that so many bytes are free.
func (m *machine) leave(bytes int64) {
	m.f.logf("the disk of broker %d has %d bytes free", m.id, bytes)
	m.capacity = m.usedBytes() + bytes
	m.disk.SetFree(bytes)
	if m.isUp() {
		m.m.KeepReserve()
	}
}

func newDiskScenario(o *scenario, size int) *diskScenario {
	d := &diskScenario{scenario: o, erased: map[string]bool{}}
	o.diskReserve, o.limits.MessageBytes = testReserveBytes, 4*bulkBytes
	o.afterRound = d.afterRound
	o.start(o.add())
	for len(o.machines) < size {
		o.join()
	}
	o.converge()
	o.makeMain(o.machines[0])
	d.bulk = o.create(o.machines[0], replication.TopicSpec{
		Name: "bulk", Partitions: bulkPartitions, ReplicationFactor: 3,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "65536"},
	}).ID
	// The first scheduled record of a partition waits for DeleteRecords, which a task cannot do.
	for i := range int32(bulkPartitions) {
		o.finish("a staging log exists", o.post(&message{topic: d.bulk, index: i, due: o.now}))
	}
	o.converge()
	return d
}

func (d *diskScenario) afterRound() {
	d.watch()
	for _, m := range d.up() {
		if d.sharer != nil && d.sharer.oneIn(10) {
			m.collect()
		}
		m.m.KeepReserve()
		if m.m.Disk().Level == space.Exhausted {
			d.fail("broker %d has spent its reserve: %+v", m.id, m.m.Disk())
		}
	}
}

func (d *diskScenario) countFull() (n int) {
	for _, m := range d.up() {
		if m.m.Disk().Level >= space.Full {
			n++
		}
	}
	return n
}

// produce sends n large records, of which some are scheduled. It stops when the cluster refuses them.
func (d *diskScenario) produce(n int) {
	for waited := 0; n > 0 && waited < 60; d.round() {
		for waited++; n > 0 && d.clients < clientsMax; n, waited = n-1, 0 {
			l := &message{topic: d.bulk, index: d.rng.Int32N(bulkPartitions), padding: bulkBytes}
			if d.oneIn(8) {
				l.due = d.now.Add(time.Duration(d.rng.IntN(8000)) * time.Millisecond)
			}
			d.post(l)
		}
	}
}

// onLeader calls do with the leader of a partition until it succeeds.
func (d *diskScenario) onLeader(what string, id metadata.TopicID, index int32, do func(p *partition.Partition) error) {
	d.until(what, func() bool {
		m := d.leaderOf(id, index)
		if m == nil || !m.isUp() {
			return false
		}
		p, err := m.m.Partition(id, index)
		return err == nil && d.do(m, func() error { return do(p) }) == nil
	})
}

// checkUpkeep checks that all acknowledged records of the main topic can be read, and that a
// cancellation succeeds, however full the disks are.
func (d *diskScenario) checkUpkeep() {
	if d.countFull() >= 2 {
		d.totals[fullClusters]++
	}
	wanted := slices.DeleteFunc(slices.Clone(d.messages), func(l *message) bool {
		return l.topic != d.main || l.acked == 0 || !l.due.IsZero() || l.cancels+l.id != ""
	})
	for i := range int32(4) {
		var values map[string]batch.Offset
		d.onLeader("a leader serves fetches", d.main, i, func(p *partition.Partition) (err error) {
			if err = p.InEpoch(p.LeaderEpoch()).Check(); err == nil {
				values, err = valuesOf(p)
			}
			return err
		})
		for _, l := range wanted {
			if _, ok := values[l.value]; !ok && l.index == i {
				d.fail("%s cannot be read", l)
			}
		}
	}
	l := &message{topic: d.main, index: d.rng.Int32N(4), cancels: fmt.Sprint("n", d.rng.IntN(len(d.messages)/25+1))}
	d.finish("a cancellation is acknowledged", d.post(l))
}

func valuesOf(p *partition.Partition) (map[string]batch.Offset, error) {
	values := map[string]batch.Offset{}
	return values, p.ReadAll(p.LogStart(), func(b batch.Batch) error {
		r, err := batch.NewReader(b, 1<<20)
		for ok := err == nil; ok; {
			var record batch.Record
			if record, ok, err = r.Next(); ok {
				values[string(record.Value)] = b.LastOffset()
			}
		}
		return err
	})
}

func (d *diskScenario) isInSync() bool {
	v := d.up()[0].broker.View()
	groups := v.Image.ReplicaGroups()
	return len(d.up()) == len(d.machines) && !slices.ContainsFunc(groups, func(g *metadata.ReplicaGroup) bool {
		return len(v.Leadership(g.ID).InSync) < len(g.Members) || slices.ContainsFunc(g.Nodes(), func(node int32) bool {
			return d.machines[node-1].m.Disk().Level >= space.HalfSpent
		})
	})
}

// restartOne ends a broker. The others must carry on if none of them has fallen behind.
func (d *diskScenario) restartOne() {
	m, mayLoseOne := oneOf(d.rng, d.machines...), d.isInSync()
	d.interrupt(m)
	if mayLoseOne {
		if d.countFull() >= 2 {
			d.totals[fullElections]++
		}
		d.checkUpkeep()
	}
	d.start(m)
	d.until("the broker serves", func() bool { return m.isUp() })
}

// erase deletes the records of bulk, or the older half of them, and checks that every broker
// deletes their segments, also one that has fallen behind.
func (d *diskScenario) erase(isHalf bool) {
	for _, m := range d.up() {
		if self := m.broker.View().Broker(m.id); self != nil && slices.ContainsFunc(self.Members, isCopyPaused) {
			d.totals[pausedCopies]++
		}
	}
	for i := range int32(bulkPartitions) {
		to := batch.Offset(0)
		d.onLeader("DeleteRecords succeeds", d.bulk, i, func(p *partition.Partition) error {
			if to = p.HighWatermark(); isHalf {
				to = (to + p.LogStart()) / 2
			}
			values, err := valuesOf(p)
			if err == nil {
				_, err = p.DeleteRecords(d.ctx(), to)
			}
			for value, offset := range values {
				d.erased[value] = d.erased[value] || offset < p.LogStart()
			}
			return err
		})
		for _, m := range d.up() {
			d.until(fmt.Sprintf("broker %d has deleted bulk-%d below %d", m.id, i, to), func() bool {
				p, err := m.m.Partition(d.bulk, i)
				if err != nil {
					return true // The broker has no replica.
				}
				m.check(d.do(m, func() error { return p.Checkpoint(nil) }))
				return !p.Replica().Log(0).HasSegmentBelow(to)
			})
		}
	}
}

// free frees all disks, and checks that no erased record is delivered again.
func (d *diskScenario) free() {
	for _, m := range d.machines {
		m.leave(1 << 30)
	}
	for _, l := range d.messages {
		l.mayBeLost = l.mayBeLost || d.erased[l.value]
	}
	d.finishAll()
	for _, m := range d.machines {
		for value := range d.checkBroker(m) {
			if d.erased[value] {
				d.fail("broker %d shows %s again after its deletion", m.id, value)
			}
		}
	}
}

func historyOfSmallDisks(seed uint64, ops int) (totals, error) {
	o := newScenario(seed)
	o.sharer = newSharer(seed)
	err := o.run(func() {
		d := newDiskScenario(o, 3+int(seed%3/2))
		if d.sharer != nil {
			d.shareFirst()
		}
		for _, m := range d.machines {
			m.leave(d.rng.Int64N(3 << 20))
		}
		fillOne := func() { oneOf(d.rng, d.machines...).leave(oneOf(d.rng, 0, d.rng.Int64N(2<<20))) }
		produce := func() { d.produce(20 + d.rng.IntN(60)) }
		for range ops {
			oneOf(d.rng, d.send, d.sendScheduleID, d.sendTwice)()
			oneOf(d.rng, produce, produce, produce, fillOne, d.checkUpkeep, d.restartOne, func() { d.erase(d.oneIn(2)) })()
			d.totals[operations]++
			d.rounds(d.rng.IntN(30))
		}
		d.free()
	})
	o.totals[seedsRun]++
	return o.totals, err
}
