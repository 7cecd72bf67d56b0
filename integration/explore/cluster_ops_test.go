package explore

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// clusterOps come between those of the workload.
var clusterOps = []op[*cluster]{
	{"carry", 300, (*cluster).carrySome},
	{"follow", 120, (*cluster).follow},
	{"keep house", 130, (*cluster).keepHouse},
	{"cut off", 40, (*cluster).cutOff},
	{"pause the leader", 10, (*cluster).pauseLeader},
	{"hand over", 20, func(c *cluster) { c.transferFrom(c.serving) }},
	{"harm", 50, (*cluster).harm},
	{"start", 40, (*cluster).startOne},
	{"mend", 25, (*cluster).mend},
	{"lose a disk", 8, (*cluster).loseDisk},
	{"compare", 15, (*cluster).compare},
	{"probe", 8, (*cluster).probeAnyTime},
}

// takeOver is start for a cluster.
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
		w.bury()
	}
}

// mayBeBroken says whether the process of a leader that was deposed may have ended as well.
func (w *world) mayBeBroken() bool { return w.node.isDown() || w.isDoomed() || w.spoiled || w.killing }

// someOther returns a member that is up and does not serve, or nil.
func (c *cluster) someOther() *machine {
	others := c.others()
	if len(others) == 0 {
		return nil
	}
	return oneOf(c.w.rng, others...)
}

// carrySome lets some members advance, and some messages arrive: late, twice, or never.
func (c *cluster) carrySome() {
	w := c.w
	w.act("carry", func() error {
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
			c.carry()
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
		c.w.note("member %d follows", n.id)
		c.on(n, func() error {
			_, err := n.m.DeliverOnce()
			return err
		})
	}
}

// hasTakenOver says that a member leads of which the workload knows nothing yet. It is left alone: the
// books would not know what it delivers.
func (c *cluster) hasTakenOver(n *machine) bool { return n.status().Leads && n.status().Term > c.term }

// keepHouse lets a follower do one of its jobs.
func (c *cluster) keepHouse() {
	n, w := c.someOther(), c.w
	if n == nil || n.status().Leads {
		return
	}
	before := n.m.Metrics()
	job := w.rng.IntN(6)
	w.note("member %d does job %d", n.id, job)
	lived := c.on(n, func() (err error) {
		switch job {
		case 0:
			err = n.m.Retain()
		case 1:
			n.m.SweepIDs()
			n.m.CompactAll()
		case 2, 3:
			n.m.CleanStaging()
		case 4:
			err = n.m.CheckpointAll()
		default:
			err = n.m.FlushIndex()
		}
		if partition.IsTransient(err) && n.diskFailed() {
			return nil
		}
		return err
	})
	if lived && n.m.Metrics().StagingBytes < before.StagingBytes {
		w.totals[followerCleanings]++
	}
}

// cutOff loses all messages of a member, which may be the leader, until the cluster is mended.
func (c *cluster) cutOff() {
	if n := oneOf(c.w.rng, c.machines...); !c.w.quiet && (n != c.serving || c.w.oneIn(2)) {
		c.w.note("member %d is cut off", n.id)
		c.isolated[n] = true
	}
}

// pauseLeader stops the leader without its noticing. It wakes when another one leads.
func (c *cluster) pauseLeader() {
	w, n := c.w, c.serving
	if w.quiet {
		return
	}
	w.note("member %d is paused", n.id)
	w.load.ending(true)
	n.isPaused = true
	w.takeOver()
}

// disturbFormerLeaders lets those that still believe that they lead deliver and take records. Nobody may
// ever see any of that.
func (c *cluster) disturbFormerLeaders() {
	w := c.w
	for _, n := range c.others() {
		if n.isPaused = false; !n.status().Leads || n.status().Term >= c.term {
			continue
		}
		w.note("member %d believes that it leads", n.id)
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
	others := slices.DeleteFunc(slices.Clone(s.Voters), func(id group.MemberID) bool { return id == s.Leader })
	to := oneOf(c.rng, others...)
	c.note("member %d is to lead", to)
	m.broker.Member(dataGroup).Group().HandOver(to)
}

// harm does to a follower what the workloads do to the leader.
func (c *cluster) harm() {
	n, w := c.someOther(), c.w
	if n == nil || w.quiet {
		return
	}
	w.note("member %d:", n.id)
	c.as(n, func() {
		switch w.rng.IntN(6) {
		case 0:
			w.note("power cut")
			w.cutPower(w.randomKeep(), w.rng)
		case 1, 2:
			w.cutAt(1+w.rng.IntN(12), oneOf(w.rng, anyPath, otherPath), w.randomKeep())
		case 3:
			w.killWithin(60)
		case 4:
			w.fillDisk()
		default:
			w.note("stop")
			w.endTasks()
			if err := n.m.Close(); !n.diskFailed() && !n.isDown() && !n.isSpoiled(err) {
				w.judge(err)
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

// converge mends the cluster, and waits until all brokers vote and have all marks. It reports whether the same
// broker still serves.
func (c *cluster) converge() bool {
	return c.w.runUntilIdle() && c.w.act("converge", func() error {
		c.mend()
		quietTicks := 0
		c.waitUntil("all members have all marks", func() bool {
			// A few ticks more make that durable, and let the members greet each other.
			if quietTicks++; !c.isWhole() {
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
	// A torn write beside a lost disk needs a forced recovery, which the incidents of a fleet cover. So the other
	// brokers have no faults until this one has joined again.
	c.w.quiet = true
	c.w.mendDisk()
	c.calm()
	isWhole := c.converge()
	if c.w.quiet = false; !isWhole {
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
		if n.isUp() && isBehind && !c.w.isDown() && n.status().Condition != group.Outdated {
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
