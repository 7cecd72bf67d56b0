package simulation

import (
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// withBackups runs a history on a site that has some records, and then checks each backup on a single node. The
// client talks to broker 1, and clears the faults before it tries again.
func withBackups(t *testing.T, size int, history func(c *backupClient, m []*machine)) {
	t.Helper()
	inSite(t, newSite(1, size), history)
}

func inSite(t *testing.T, s *site, history func(c *backupClient, m []*machine)) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	if err := s.run(func() {
		s.open()
		s.busy(10)
		s.settle()
		c := newBackupClient(s)
		c.via, c.beforeRetry = s.machines[0], s.clearFaults
		history(c, s.machines)
		s.settle()
		for _, b := range c.taken {
			c.checkRestore(b, 1)
		}
	}); err != nil {
		t.Fatal(err)
	}
}

func (s *site) moments(n int) {
	for range n {
		s.moment()
	}
}

// backUpStalled takes a backup. In its first cut it delays a frame that has the text and is from or to a machine, and
// stalls the coordinator while meanwhile runs.
func (c *backupClient) backUpStalled(text string, m *machine, meanwhile func()) *takenBackup {
	c.duringCut = func(take *task) {
		c.duringCut = c.awaitCut
		c.delay(func(f *frame) bool { return f.has(text) && (f.to == m || f.from == m) })
		for i := 0; len(c.late) == 0; i++ {
			c.moment()
			if i == 20 {
				c.fail("the cut sends no frame with %s", text)
			}
		}
		take.isStalled = true
		c.moment()
		meanwhile()
		c.endDelays()
		c.moment()
		take.isStalled = false
		c.awaitCut(take)
	}
	return c.backUp()
}

// writeInOrder writes to the partition of broker 1, and after the acknowledgement to that of broker 2.
func (c *backupClient) writeInOrder() {
	c.client(func() {
		c.produce(toMain(0))
		c.produce(toMain(1))
	})
	c.moments(20)
}

func (c *backupClient) wantCount(of counter, want int64) {
	if c.totals[of] != want {
		c.fail("there were %d %s, want %d", c.totals[of], of, want)
	}
}

func TestALeaderAcknowledgesNothingUntilAllHold(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.backUpStalled(holdFrames, m[1], c.writeInOrder)
		c.wantCount(failedCuts, 0)
	})
}

func TestACutFailsIfOneHoldEndsBeforeAnotherBegins(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.backUpStalled(holdFrames, m[1], func() {
			before := c.totals[acked]
			c.rounds(3)
			c.writeInOrder()
			c.wantCount(acked, before+2) // Producers do not wait for a coordinator that is stuck.
		})
	})
}

func TestADeposedLeaderHasNoPartInACut(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.depose(m[2])
		c.via = m[2]
		c.backUp()
	})
}

func TestACutHasATopicThatItsCoordinatorDidNotKnow(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.drops = func(f *frame) bool { return f.to == m[2] && f.isOfMetadata() }
		c.finish("the topic exists", c.addTopic(m[0]))
		if len(c.created) != 2 {
			c.fail("the topic was not created")
		}
		c.finish("a record is acknowledged", c.submit(&write{topic: c.created[1]}))
		c.via, c.drops = m[2], nil
		c.backUp()
	})
}

// A client copies a topic's records elsewhere, and then deletes the topic. A backup must have one of the two.
func TestACutLacksNoTopicThatIsDeletedAfterIt(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.finish("the topic exists", c.addTopic(m[0]))
		c.settle()
		c.backUpStalled(resumedFrames, m[1], func() {
			c.finish("the copy is acknowledged", c.submit(toMain(0)))
			c.finish("the topic is deleted", c.dropTopic(m[0]))
		})
	})
}

func TestACutAtEachStepOfATransaction(t *testing.T) {
	for name, size := range map[string]int{"single node": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			withBackups(t, size, func(c *backupClient, m []*machine) {
				// Each transaction is one step behind the one before it.
				first := c.pay(0, true)
				for i := int32(1); !first.isDone; i++ {
					c.moment()
					c.pay(i%4, i%5 > 0)
				}
				if size == 1 {
					c.backUp()
				} else {
					c.backUpStalled(holdFrames, m[1], func() { c.moments(20) })
				}
				c.settle()
				c.checkRestore(c.taken[0], 3)
				if c.totals[openTransactions] < 3 || c.totals[halfMarked] < 2 {
					c.fail("the cut has met too few transactions: %s", c.totals)
				}
			})
		})
	}
}

func TestALeaderDiesOrIsCutOffDuringACut(t *testing.T) {
	for _, text := range []string{holdFrames, resumeFrames} {
		for _, fault := range []func(*fleet, *machine){(*fleet).end, (*fleet).isolate} {
			withBackups(t, 3, func(c *backupClient, m []*machine) {
				c.backUpStalled(text, m[1], func() {
					c.writeInOrder()
					fault(c.fleet, m[1])
				})
				if c.totals[failedCuts] == 0 {
					c.fail("a cut has succeeded without one of the leaders")
				}
			})
		}
	}
}

// atRead runs fn once, before the nth read from now.
func (c *backupClient) atRead(nth int, fn func()) {
	c.beforeRead = func() {
		nth--
		if nth == 0 {
			fn()
		}
	}
}

func TestALeaderDiesWhileItsLogsAreRead(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, m []*machine) {
		c.backUp()
		c.busy(10)
		c.beforeRetry = nil
		c.atRead(1, func() {
			m[1].cutPower(0, c.rng)
			c.end(m[1])
			c.busy(5)
		})
		c.backUp()
		c.wantCount(cutsTaken, 3)
		if c.totals[continuedElsewhere] == 0 {
			c.fail("no log was continued from another replica")
		}
	})
}

// shrinkAtFirstRead schedules large records in two topics. After the next cut it lets them be delivered, and removes
// them from all logs.
func (c *backupClient) shrinkAtFirstRead() {
	fill := func() {
		for range 12 {
			for _, w := range []*write{toMain(0), {topic: offsetsTopic, key: "k"}} {
				w.due, w.padding = c.now.Add(time.Second), 4000
				c.finish("a record is acknowledged", c.submit(w))
			}
		}
	}
	fill()
	c.atRead(1, func() {
		fill()
		c.rounds(12)
		c.settle()
		c.deleteRecords(0, batch.Offset(len(c.consumed[partitionOf{mainTopic, 0}])))
		for _, one := range c.machines {
			c.finish("the logs are shrunk", c.shrinkLogs(one))
		}
	})
}

func TestLogsShrinkWhileTheyAreRead(t *testing.T) {
	for _, size := range []int{1, 3} {
		withBackups(t, size, func(c *backupClient, _ []*machine) {
			c.shrinkAtFirstRead()
			c.backUp()
			c.wantCount(cutsTaken, 1)
			b := c.backUp()
			c.settle()
			c.checkRestore(b, 3)
			if c.totals[cleanedLogs] == 0 || c.totals[compactedRecords] == 0 {
				c.fail("the second backup has no shrunk logs: %s", c.totals)
			}
		})
	}
}

func TestABackupResumesAfterItsClientHasEnded(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, _ []*machine) {
		c.chunkBytes = 4 << 10
		c.atRead(4, func() { c.kill() })
		c.backUp()
		c.busy(5)
		c.atRead(6, func() { c.cancel() })
		c.backUp()
		c.wantCount(killedBackups, 2)
		c.busy(5)
		before := c.readBytes
		if b := c.backUp(); int64(c.readBytes-before) >= b.Bytes {
			c.fail("the last attempt has read %d bytes for a backup of %d", c.readBytes-before, b.Bytes)
		}
	})
}

// In periodic mode a backup may have acknowledged records that a power failure then takes from the node.
func TestABackupDoesNotContinueRecordsThatTheNodeHasLost(t *testing.T) {
	s := newSite(1, 1)
	s.machines[0].options.FsyncMode = log.Periodic
	inSite(t, s, func(c *backupClient, m []*machine) {
		at := partitionOf{mainTopic, 0}
		writes, end, disk := len(c.writes), len(c.consumed[at]), m[0].fs.CrashClone(0, nil)
		c.finish("a record is acknowledged", c.submit(toMain(0)))
		c.checkRestore(c.backUp(), 1)
		c.end(m[0])
		m[0].mount(disk)
		c.acceptsRollback = true
		c.writes, c.consumed[at], c.taken = c.writes[:writes], c.consumed[at][:end], nil
		c.settle()
		for range 2 {
			c.finish("a record is acknowledged", c.submit(toMain(0)))
		}
		c.backUp()
	})
}

func TestThreeBrokersBecomeOneAndFiveAndFiveThree(t *testing.T) {
	for _, sizes := range [][2]int{{3, 5}, {5, 3}} {
		withBackups(t, sizes[0], func(c *backupClient, _ []*machine) {
			c.busy(10)
			b := c.backUp()
			c.settle()
			if c.checkRestore(b, sizes[1]) != c.checkRestore(b, 1) {
				c.fail("%d brokers and a single node start in different states", sizes[1])
			}
		})
	}
}

// twoBackups takes two backups with writes before each.
func (c *backupClient) twoBackups() (older, newer *takenBackup) {
	older = c.backUp()
	c.busy(15)
	newer = c.backUp()
	c.settle()
	return older, newer
}

func TestABrokerThatHasRestoredAnotherBackupStaysOut(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, _ []*machine) {
		older, newer := c.twoBackups()
		r := c.newTarget(3)
		r.restoreAll(newer)
		stray := r.machines[2]
		stray.mount(vfs.NewCrash(1))
		r.restoreOn(stray, older)
		r.afterRound = nil
		for _, m := range r.machines {
			m.mayBeRefused = true
			r.start(m)
		}
		r.rounds(80)
		if stray.isUp() && stray.broker.Serves() || !r.machines[0].isUp() || r.machines[0].broker.View().IsAlive(stray.id) {
			c.fail("brokers of different backups have formed a cluster, or the majority has not: %s", r.describe())
		}
		for _, m := range r.machines {
			r.end(m)
			m.mayBeRefused = false
		}
		stray.mount(vfs.NewCrash(1))
		r.restoreOn(stray, newer)
		r.check()
	})
}

// The second restore of a broker gives it the disk incarnation of the first, without the writes since.
func TestABrokerThatIsRestoredTwiceLosesNoWrite(t *testing.T) {
	withBackups(t, 3, func(c *backupClient, _ []*machine) {
		b := c.backUp()
		c.settle()
		r := c.newTarget(3)
		r.restoreAll(b)
		r.afterResume = func() {
			again := r.machines[0]
			r.end(r.machines[2])
			for i := range int32(4) {
				r.finish("a record is acknowledged", r.submit(toMain(i)))
			}
			r.end(again)
			r.end(r.machines[1])
			again.mount(vfs.NewCrash(1))
			r.restoreOn(again, b)
			again.isRestored = true
			r.start(again)
			r.start(r.machines[2]) // These two are a majority that lacks the writes.
			r.rounds(5)
			r.start(r.machines[1])
			r.until("the broker asks for an empty directory", func() bool {
				return again.refusal != nil && asksForEmptyDisk.MatchString(again.refusal.Error())
			})
			r.wipe(again)
			r.settle()
		}
		r.check()
	})
}
