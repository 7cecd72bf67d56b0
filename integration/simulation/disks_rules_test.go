package simulation

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// onSmallDisks runs a history on three brokers with disk reserves, and verifies the result.
func onSmallDisks(t *testing.T, history func(d *diskScenario, m []*machine)) {
	t.Helper()
	inScenario(t, func(o *scenario) {
		d := newDiskScenario(o, 3)
		history(d, d.machines)
		d.free()
	})
}

func isCopyPaused(s topology.MemberState) bool { return s.IsCopyPaused }

func (d *diskScenario) awaitPausedCopy(m *machine) {
	d.until("a copy is paused", func() bool {
		return m.isUp() && m.broker.View().Broker(m.id) != nil &&
			slices.ContainsFunc(m.broker.View().Broker(m.id).Members, isCopyPaused)
	})
}

// leaveBehind fills a broker's disk, and writes until that broker cannot follow.
func (d *diskScenario) leaveBehind(m *machine) {
	d.produce(150)
	m.leave(0)
	d.produce(90)
	d.awaitPausedCopy(m)
	d.until("the others have stored everything", func() bool { return d.clients == 0 })
}

// TestLeaderRefusesRecordsForFullFollowers fills the disks of all but one broker.
func TestLeaderRefusesRecordsForFullFollowers(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		d.produce(60)
		due := &message{topic: d.main, due: d.now.Add(5 * time.Second)}
		d.finish("the record is scheduled", d.post(due))
		m[1].leave(0)
		m[2].leave(0)
		d.rounds(80)
		for i := range int32(bulkPartitions) {
			d.onLeader("a record is refused", d.bulk, i, func(p *partition.Partition) error {
				_, err := tryAppend(p, (&message{}).batch(d.now, -1), nil)
				if err == nil {
					d.fail("%s accepts a record", p.Name())
				} else if errors.Is(err, space.ErrFull) {
					return nil
				}
				return err
			})
		}
		if d.checkBroker(m[0])[due.value] > 0 {
			d.fail("a due record has used the reserve")
		}
		if !slices.ContainsFunc(m[0].m.ClusterReport().Groups, func(g topology.GroupReport) bool {
			return g.Problem.IsLasting() && strings.Contains(g.Problem.Description, "full on brokers 2, 3")
		}) {
			d.fail("the report does not name the full disks")
		}
		d.restartOne()
		d.erase(false)
		d.postToAll(d.main, 4)
	})
}

// TestFullDisksElect restarts all brokers on disks without a free byte.
// A restart gives up the space that the Raft logs have preallocated.
func TestFullDisksElect(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		d.postToAll(d.main, 4)
		for _, one := range m {
			d.end(one)
			one.capacity = one.usedBytes()
		}
		for _, one := range m {
			d.start(one)
		}
		d.converge()
		for _, one := range m {
			one.starveRaftLogs()
		}
		for range 40 {
			d.finish("a cancellation is acknowledged", d.post(&message{topic: d.main, cancels: "x"}))
		}
		d.end(m[0])
		d.checkUpkeep()
		d.start(m[0])
	})
}

// starveRaftLogs lets another program take what other writes have left of their draws on the reserve.
func (m *machine) starveRaftLogs() {
	const freshDrawBytes = 20 << 10 // a block, and the slack that comes with each draw
	m.disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: dataDir + "/groups/*/*.log", Before: func(string) {
		if m.disk.Free() < freshDrawBytes {
			m.disk.SetFree(0)
		}
	}})
}

func TestFullLeaderHandsOver(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		m[0].leave(0)
		d.rounds(10)
		terms := func() (sum int) {
			v := m[1].broker.View()
			for _, g := range v.Image.ReplicaGroups() {
				sum += int(v.Leadership(g.ID).Term)
			}
			return sum
		}
		before := terms()
		d.postToAll(d.main, 4)
		d.rounds(150)
		if terms() != before {
			d.fail("the leadership keeps changing")
		}
	})
}

// TestFollowerThatFellBehindFreesItsDisk deletes only records that the follower has, so that its
// leader can still send it every mark.
func TestFollowerThatFellBehindFreesItsDisk(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		d.limits.MarkBytes = 0
		for _, one := range m {
			d.stop(one)
			d.start(one)
			d.converge()
		}
		d.leaveBehind(m[2])
		d.erase(true)
		m[2].cutPower(0.5, d.rng)
		d.erase(false)
		d.converge()
	})
}

// TestBacklogLeavesTheReserve stops a broker while another has fallen behind by more than its reserve.
func TestBacklogLeavesTheReserve(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		d.leaveBehind(m[2])
		d.end(m[0])
		d.rounds(100)
		d.start(m[0])
	})
}

// TestHalfSpentFollowerCatchesUp restarts a broker of a cluster that has been full for long. The
// cluster must survive the loss of another broker afterwards.
func TestHalfSpentFollowerCatchesUp(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		for _, one := range m {
			one.leave(0)
		}
		for m[0].m.Disk().Level < space.HalfSpent || m[2].m.Disk().Level < space.HalfSpent {
			d.finish("a cancellation is acknowledged", d.post(&message{topic: d.main, cancels: "x", padding: bulkBytes}))
		}
		d.stop(m[2])
		d.checkUpkeep()
		d.start(m[2])
		d.converge()
		d.end(m[0])
		d.checkUpkeep()
		d.start(m[0])
	})
}

// TestReturningVoterSparesTheReserve lets a broker return with space while due records wait. A follower with half a
// reserve gets that broker's heartbeats, but at first no Hellos.
func TestReturningVoterSparesTheReserve(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		due := d.now.Add(30 * time.Second)
		for i := range int32(8 * bulkPartitions) {
			l := &message{topic: d.bulk, index: i % bulkPartitions, due: due, padding: bulkBytes}
			d.finish("a record is scheduled", d.post(l))
		}
		m[1].leave(0)
		m[2].leave(0)
		for m[2].m.Disk().Level < space.HalfSpent {
			l := &message{topic: d.main, cancels: "x", padding: bulkBytes}
			d.finish("a cancellation is acknowledged", d.post(l))
		}
		d.until("the records are due", func() bool { return d.now.After(due) })
		d.drops = func(f *frame) bool { return f.from == m[1] && f.to == m[2] && f.isOfData() }
		m[2].broker.Gone(m[1].addr)
		m[1].leave(1 << 30)
		d.rounds(4)
		d.drops = nil
		d.rounds(20)
		if u := m[2].m.Disk(); u.Held < u.Size*3/8 {
			d.fail("the deliveries have left %+v", u)
		}
	})
}

func TestMoveOffAFullDisk(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, m []*machine) {
		// Every Raft group gets partitions that stay, so that each has to be split.
		d.create(m[0], replication.TopicSpec{Name: "other", Partitions: 12, ReplicationFactor: 3})
		d.leaveBehind(m[2])
		d.join()
		d.until("the new broker serves", func() bool { return d.machines[3].isUp() && m[0].broker.View().IsAlive(4) })
		var targets []reassign.Target
		for i := range int32(bulkPartitions) {
			targets = append(targets, target("bulk", i, 1, 2, 4))
		}
		plan := d.startOperation(moving(d.scenario, targets...))
		d.until("the move has freed the disk", func() bool {
			return d.hasEnded(plan.Operation) && m[2].m.Disk().Level < space.Full
		})
		d.comeToRest()
		d.expectReplicas("bulk", 0, []int32{1, 2, 4})
	})
}

// TestCopyPausesBeforeTheReserve lets another program take the space on which a plan has counted.
func TestCopyPausesBeforeTheReserve(t *testing.T) {
	onSmallDisks(t, func(d *diskScenario, _ []*machine) {
		d.produce(150)
		d.join()
		d.converge()
		spare := d.machines[3]
		plan := d.startOperation(removing(d.scenario, 3))
		spare.leave(testReserveBytes * 3 / 2)
		d.awaitPausedCopy(spare)
		d.rounds(50)
		if u := spare.m.Disk(); u.Level != space.Low || u.Held != u.Size {
			d.fail("the copies have left %+v", u)
		}
		if waits := d.progressOf(plan.Operation).WaitsFor; !strings.Contains(waits, "disk of broker 4") {
			d.fail("the removal waits for %q", waits)
		}
		d.postToAll(d.main, 4)
		d.admin("cancel", func(r *replication.Manager) error {
			_, err := r.Reassigner().Cancel(d.ctx(), 0)
			return err
		}, func() {})
		d.comeToRest()
	})
}
