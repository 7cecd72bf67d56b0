package explore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// clusterOps come between those of the workload.
var clusterOps = []op[*cluster]{
	{"carry", 300, (*cluster).carry},
	{"follow", 120, (*cluster).follow},
	{"keep house", 130, (*cluster).keepHouse},
	{"cut off", 40, (*cluster).cutOff},
	{"pause the leader", 10, (*cluster).pauseLeader},
	{"hand over", 20, (*cluster).handOver},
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
func (c *cluster) someOther() *member {
	others := c.others()
	if len(others) == 0 {
		return nil
	}
	return oneOf(c.w.rng, others...)
}

// carry lets some members advance, and some messages arrive: late, twice, or never.
func (c *cluster) carry() {
	w := c.w
	w.act("carry", func() error {
		if w.oneIn(4) {
			c.tick()
		}
		for range 1 + w.rng.IntN(12) {
			if err := c.advance(oneOf(w.rng, c.members...)); err != nil {
				return err
			}
			for range min(len(c.network), w.rng.IntN(6)) {
				i := w.rng.IntN(min(len(c.network), 4))
				m := c.network[i]
				if !w.oneIn(20) {
					c.network = slices.Delete(c.network, i, i+1)
				}
				if !w.oneIn(10) {
					c.deliver(m)
				}
			}
		}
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
func (c *cluster) hasTakenOver(n *member) bool { return n.status().Leads && n.status().Term > c.term }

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
	if n := oneOf(c.w.rng, c.members...); !c.w.quiet && (n != c.serving || c.w.oneIn(2)) {
		c.w.note("member %d is cut off", n.id)
		n.isCutOff = true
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
		if n.isPaused = false; !n.status().Leads || n.status().Term >= c.term || len(c.topics) == 0 {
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

func (c *cluster) handOver() {
	if n := c.someOther(); n != nil {
		c.w.note("member %d is to lead", n.id)
		c.serving.m.Group().HandOver(n.id)
	}
}

// harm does to a follower what the workloads do to the leader.
func (c *cluster) harm() {
	n, w := c.someOther(), c.w
	if n == nil || w.quiet {
		return
	}
	w.note("member %d:", n.id)
	c.on(n, func() error {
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
			if err := n.m.Close(); err != nil && !n.diskFailed() || n.node.isDown() {
				return err
			}
			n.endProcess()
		}
		return nil
	})
}

func (c *cluster) startOne() {
	if i := slices.IndexFunc(c.members, func(n *member) bool { return !n.isUp() && !n.isGone }); i >= 0 {
		c.start(c.members[i])
	}
}

// converge mends the cluster, and lets time go by until all that are wanted vote, and have all marks. It
// reports whether the same member still serves.
func (c *cluster) converge() bool {
	w := c.w
	return w.runUntilIdle() && w.act("converge", func() error {
		c.mend()
		quietTicks := 0
		return c.until("all members have all marks", func() bool {
			leader := c.serving.status()
			isEqual := !leader.Changing && len(leader.Learners) == 0 && slices.Equal(leader.Voters, c.wanted)
			for _, id := range c.wanted {
				n := c.members[id-1]
				isEqual = isEqual && n.isUp() && n.status().Applied == leader.Last && n.status().Last == leader.Last
			}
			// A few ticks more make that durable, and let the members greet each other.
			if quietTicks++; !isEqual {
				quietTicks = 0
			}
			return quietTicks > 3 || w.isDown()
		})
	})
}

// loseDisk lets a disk die, or go back to an image of earlier, and has its member replaced.
func (c *cluster) loseDisk() {
	w := c.w
	if w.quiet || !c.converge() {
		return
	}
	n := c.members[oneOf(w.rng, c.wanted...)-1]
	if n == c.serving {
		return
	}
	if n.image == nil && w.oneIn(2) {
		n.image = n.fs.CrashClone(1, w.rng)
		return
	}
	w.note("the disk of member %d is lost; an old one comes: %v", n.id, n.image != nil)
	w.totals[lostDisks]++
	c.remove(n)
	if n.image != nil {
		n.isGone = false
		n.mount(n.image)
		n.disarmCut()
		c.bringBack(n)
	}
	c.wanted = append(slices.DeleteFunc(slices.Clone(c.wanted), func(id group.MemberID) bool { return id == n.id }),
		c.add(nil).id)
	for _, other := range c.up() {
		w.judge(other.m.Group().Want(c.wanted))
	}
	c.mend()
}

// bringBack starts a member with an old disk, which must find that out from the others.
func (c *cluster) bringBack(n *member) {
	w := c.w
	n.isGone = true // whatever becomes of this process
	if c.start(n); !n.isUp() {
		return
	}
	behind := n.status().Last < c.serving.status().Last
	w.act("the old disk meets the others", func() error {
		ticks := 0
		return c.until("a moment has passed", func() bool { ticks++; return ticks > 4 })
	})
	if n.isUp() && behind && n.status().Condition != group.Outdated {
		w.fail(errors.New("a member with an old disk takes part"))
	}
	c.remove(n)
}
