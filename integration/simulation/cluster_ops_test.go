package simulation

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// clusterOps are interleaved with the operations of the workload.
var clusterOps = []op[*cluster]{
	{"exchange", 300, (*cluster).exchangeSome},
	{"follow", 120, (*cluster).follow},
	{"housekeeping", 130, (*cluster).housekeep},
	{"cut off", 40, (*cluster).cutOff},
	{"pause the leader", 10, (*cluster).pauseLeader},
	{"hand over", 20, func(c *cluster) { c.transferFrom(c.serving) }},
	{"inject a fault", 50, (*cluster).injectFault},
	{"start", 40, (*cluster).startOne},
	{"clear faults", 25, (*cluster).clearFaults},
	{"lose a disk", 8, (*cluster).loseDisk},
	{"compare", 15, (*cluster).compare},
	{"probe", 8, (*cluster).probeAnyTime},
}

// takeOver implements start for a cluster, by electing a new leader.
func (w *world) takeOver() {
	for try := 0; ; try++ {
		w.cluster.elect()
		if w.survives(func() {
			w.step = w.load.nextStep()
			w.load.started()
		}) {
			return
		}
		if try > startsMax {
			w.fail(fmt.Errorf("no leader serves in %d tries", try))
		}
		w.reap()
	}
}

// mayBeBroken reports whether the process of a deposed leader may also have failed.
func (w *world) mayBeBroken() bool {
	return w.node.isDown() || w.mayFail() || w.indexFlipped || w.killing
}

// someOther returns a running broker other than the serving one, or nil.
func (c *cluster) someOther() *machine {
	others := c.others()
	if len(others) == 0 {
		return nil
	}
	return oneOf(c.w.rng, others...)
}

// exchangeSome steps some brokers and delivers some frames, with delays, duplicates and losses.
func (c *cluster) exchangeSome() {
	w := c.w
	w.act("exchange", func() error {
		if w.oneIn(4) {
			c.tick()
			c.resumeAll()
		}
		c.isLossy = true
		for range 1 + w.rng.IntN(12) {
			c.step(oneOf(w.rng, c.machines...))
			arriving := min(len(c.network), w.rng.IntN(12))
			delayed := slices.Clone(c.network[arriving:])
			c.network = c.network[:arriving]
			w.rng.Shuffle(arriving, reflect.Swapper(c.network))
			c.deliverFrames()
			c.network = append(delayed, c.network...)
		}
		c.isLossy = false
		c.checkFollowers()
		return nil
	})
}

// follow lets the schedules of a follower make a step.
func (c *cluster) follow() {
	if n := c.someOther(); n != nil && !c.hasTakenOver(n) {
		c.followOn(n)
	}
}

func (c *cluster) followOn(n *machine) (survived bool) {
	c.w.logf("member %d follows", n.id)
	return c.on(n, func() error {
		_, err := n.m.DeliverOnce()
		return err
	})
}

// hasTakenOver reports whether n is a new leader that the workload does not know yet. Such a broker
// is not stepped, because the models would miss its deliveries.
func (c *cluster) hasTakenOver(n *machine) bool { return n.status().Leads && n.status().Term > c.term }

// housekeep runs one background job on a follower.
func (c *cluster) housekeep() {
	if n := c.someOther(); n != nil && !n.status().Leads {
		c.runJob(n, oneOf(c.w.rng, retainJob, compactJob, cleanJob, cleanJob, checkpointJob, flushJob))
	}
}

// followerJob is a background job of a follower.
type followerJob string

const (
	retainJob     followerJob = "retention"
	compactJob    followerJob = "compaction"
	cleanJob      followerJob = "cleaning"
	checkpointJob followerJob = "a checkpoint"
	flushJob      followerJob = "an index flush"
)

func (c *cluster) runJob(n *machine, job followerJob) (survived bool) {
	before := n.m.Metrics()
	c.w.logf("member %d runs %s", n.id, job)
	survived = c.on(n, func() (err error) {
		switch job {
		case retainJob:
			err = n.m.Retain()
		case compactJob:
			n.m.SweepIDs()
			n.m.CompactAll()
		case cleanJob:
			n.m.CleanStaging()
		case checkpointJob:
			err = n.m.CheckpointAll()
		case flushJob:
			err = n.m.FlushIndex()
		}
		if partition.IsTransient(err) && n.diskFailed() {
			return nil
		}
		return err
	})
	if survived && n.m.Metrics().StagingBytes < before.StagingBytes {
		c.w.totals[followerCleanings]++
	}
	return survived
}

// followCleaning lets most followers clean after their leader, under the current faults. They must first learn its
// bounds, apply its record states and write a checkpoint, which random operations seldom do in this order.
func (c *cluster) followCleaning() {
	isServing := c.w.act("spread the bounds", func() error {
		ticks := 0
		c.waitUntil("a moment has passed", func() bool { ticks++; return ticks > 2 })
		return nil
	})
	if !isServing {
		return
	}
	for _, n := range c.others() {
		if !n.status().Leads && !c.w.oneIn(4) && c.followOn(n) && c.runJob(n, checkpointJob) {
			c.runJob(n, cleanJob)
		}
	}
}

// cutOff drops all messages of a broker, which may be the leader, until clearFaults.
func (c *cluster) cutOff() {
	if n := oneOf(c.w.rng, c.machines...); !c.w.quiet && (n != c.serving || c.w.oneIn(2)) {
		c.w.logf("member %d is cut off", n.id)
		c.isolated[n] = true
	}
}

// pauseLeader freezes the leader until another leader has been elected.
func (c *cluster) pauseLeader() {
	w, n := c.w, c.serving
	if w.quiet {
		return
	}
	w.logf("member %d is paused", n.id)
	w.load.ending(true)
	n.isPaused = true
	w.takeOver()
}

// disturbFormerLeaders makes deposed leaders that have not stepped down yet deliver and accept
// records. Consumers must never see those writes.
func (c *cluster) disturbFormerLeaders() {
	w := c.w
	for _, n := range c.others() {
		n.isPaused = false
		if !n.status().Leads || n.status().Term >= c.term {
			continue
		}
		w.logf("member %d believes that it leads", n.id)
		w.totals[zombies]++
		raw := w.build(-1, -1, []batch.RecordFields{{
			TimestampMs: clock.UnixMs(w.wallMs()), Key: []byte("0"),
			Value: []byte("of a former leader"),
		}})
		c.on(n, func() error {
			p, err := n.m.Partition(w.topic, 0)
			if err == nil {
				_, err = tryAppend(p, raw, partition.NewOrigin())
			}
			if _, stepErr := n.m.DeliverOnce(); err == nil || n.isFull(err) {
				err = stepErr
			}
			return err
		})
	}
}

// transferFrom asks a leader to transfer its leadership to a random other voter.
func (c *cluster) transferFrom(m *machine) {
	s := m.status()
	others := slices.DeleteFunc(slices.Clone(s.Voters), func(id raftgroup.MemberID) bool { return id == s.Leader })
	to := oneOf(c.rng, others...)
	c.logf("member %d is to lead", to)
	m.broker.Member(dataGroup).Group().TransferLeadership(to)
}

// injectFault crashes or stops a follower, or fills its disk.
func (c *cluster) injectFault() {
	n, w := c.someOther(), c.w
	if n == nil || w.quiet {
		return
	}
	w.logf("member %d:", n.id)
	c.as(n, func() {
		switch w.rng.IntN(6) {
		case 0:
			w.logf("power cut")
			w.cutPower(w.randomKeep(), w.rng)
		case 1, 2:
			w.cutAt(1+w.rng.IntN(12), oneOf(w.rng, anyPath, otherPath), w.randomKeep())
		case 3:
			w.killWithin(60)
		case 4:
			w.fillDisk()
		default:
			w.logf("stop")
			w.endTasks()
			if err := n.m.Close(); !n.diskFailed() && !n.isDown() && !n.isIndexFailure(err) {
				w.noError(err)
			}
			n.endProcess()
		}
	})
	c.checkFollowers()
}

func (c *cluster) startOne() {
	if i := slices.IndexFunc(c.machines, func(n *machine) bool { return !n.isRunning }); i >= 0 {
		c.start(c.machines[i])
	}
}

// converge clears the faults, and waits until all brokers are voters and have caught up. It reports
// whether the same broker still serves.
func (c *cluster) converge() bool {
	return c.w.runUntilIdle() && c.w.act("converge", func() error {
		c.clearFaults()
		quietTicks := 0
		c.waitUntil("all members have caught up", func() bool {
			// A few more ticks make that state durable, and let the members contact each other.
			quietTicks++
			if !c.isConverged() {
				quietTicks = 0
			}
			return quietTicks > 3 || c.w.isDown()
		})
		return nil
	})
}

// loseDisk gives a follower an empty disk. If the follower has a backup, it first starts from that, and must learn
// from its peers that the disk is stale.
func (c *cluster) loseDisk() {
	n := oneOf(c.rng, c.machines...)
	if c.w.quiet || n == c.serving {
		return
	}
	// A torn write together with a lost disk needs a forced recovery, which the fleet's incidents
	// cover. The other brokers therefore get no faults until this one has rejoined.
	c.w.quiet = true
	c.w.clearDiskFaults()
	c.stopFaults()
	isConverged := c.converge()
	c.w.quiet = false
	if !isConverged {
		return
	}
	if n.backup == nil && c.oneIn(2) {
		n.backup = n.fs.CrashClone(1, c.rng)
		return
	}
	if n.backup != nil {
		c.end(n)
		n.mount(n.backup)
		n.backup, n.isRestored = nil, true
		c.start(n)
		isBehind, ticks := n.isUp() && n.status().Last < c.serving.status().Last, 0
		c.waitUntil("a moment has passed", func() bool { ticks++; return ticks > 4 })
		if n.isUp() && isBehind && !c.w.isDown() && n.status().Condition != raftgroup.StaleDisk {
			c.fail("broker %d takes part with a stale disk", n.id)
		}
	}
	c.wipe(n)
	c.w.act("replace a disk", func() error {
		c.start(n)
		c.waitUntil("the broker has joined", func() bool { return c.w.isDown() || n.isUp() && n.broker.Serves() })
		return nil
	})
}
