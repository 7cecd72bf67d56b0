package simulation

import (
	"flag"
	"runtime/debug"
	"testing"

	"github.com/chronosdb/chronosdb/log"
)

var (
	backupSeed  = flag.String("backup.seed", "", "the seeds of histories with backups to run, separated by commas")
	backupSeeds = flag.Int("backup.seeds", 0, "how many random seeds of histories with backups to run")
	backupSteps = flag.Int("backup.ops", 4, "backups per seed")
)

// Counters of backups.
const (
	backupsTaken        counter = "backups"
	killedBackups       counter = "backup clients killed"
	cutsTaken           counter = "backup cuts taken"
	failedCuts          counter = "backup cuts refused"
	lostCuts            counter = "reads of lost cuts"
	faultsInCuts        counter = "faults during backup cuts"
	faultsInReads       counter = "faults between reads"
	shrunkInBackups     counter = "logs shrunk during backups"
	acksInCuts          counter = "writes acknowledged during backup cuts"
	deposedLeaders      counter = "leaders deposed unawares"
	continuedElsewhere  counter = "logs continued from another replica"
	restoresChecked     counter = "restores checked"
	interruptedRestores counter = "restores interrupted"
	standbyUpdates      counter = "updates of standby sites"
	openTransactions    counter = "open transactions restored"
	halfMarked          counter = "decided transactions restored"
	compactedRecords    counter = "compacted records in restored logs"
	cleanedLogs         counter = "cleaned staging logs restored"
)

var backups = exploration{
	test: "TestBackups", flags: "backup", history: historyOfBackups, chunk: 2, fullOps: 4, meanSeeds: 20,
	minima: []minimum{
		{backupsTaken, 4, 4},
		{restoresChecked, 4, 4},
		{acksInCuts, 50, 0},
		{failedCuts, 1, 0},
		{faultsInCuts, 0.5, 0},
		{shrunkInBackups, 0.25, 0},
		{continuedElsewhere, 0.25, 0},
		{interruptedRestores, 1, 0},
		{openTransactions, 1, 0},
		{halfMarked, 0.5, 0},
		{compactedRecords, 30, 0},
		{cleanedLogs, 3, 0},
		{deliveries, 80, 0},
	},
}

// TestBackups explores random histories in which a site is backed up, and each backup is restored.
func TestBackups(t *testing.T) {
	switch {
	case *backupSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		backups.runHere(t, *backupSeed, *backupSteps)
	case *backupSeeds > 0:
		backups.explore(t, randomSeeds(*backupSeeds), *backupSteps)
	default:
		t.Skip("run with -backup.seeds or -backup.seed; TestFewBackups runs always")
	}
}

// TestFewBackups runs the same few histories every time.
func TestFewBackups(t *testing.T) {
	e, few := backups, 3
	e.meanSeeds = 3 // Random seeds may all be single nodes, but these are not.
	e.explore(t, firstSeeds(few), *backupSteps)
}

func historyOfBackups(seed uint64, ops int) (totals, error) {
	s := newSite(seed, []int{1, 3, 5, 1, 3, 4, 1, 3, 3}[seed%9])
	if s.isSingle() {
		s.machines[0].options.FsyncMode = []log.Mode{log.Batch, log.EveryEvent, log.Periodic}[seed%9/3]
	}
	err := s.run(func() {
		s.open()
		c := newBackupClient(s)
		standby := c.newTarget(oneOf(s.rng, 1, 3))
		for len(c.taken) < ops {
			c.betweenBackups()
			if b := c.backUpDisturbed(); b != nil {
				standby.restoreAll(b)
				s.totals[standbyUpdates]++
			}
		}
		s.settle()
		var state string
		for _, b := range c.taken {
			state = c.checkRestore(b, oneOf(s.rng, 1, 1, 3, 3, 5))
		}
		if followed := standby.check(); followed != state {
			s.fail("the standby site has\n%s\nand a fresh restore\n%s", followed, state)
		}
	})
	s.totals[seedsRun]++
	return s.totals, err
}

// checkRestore restores a backup on new machines, checks them, and returns their state at the start.
func (c *backupClient) checkRestore(b *takenBackup, size int) string {
	r := c.newTarget(size)
	r.restoreAll(b)
	return r.check()
}

func (c *backupClient) betweenBackups() {
	for range 1 + c.rng.IntN(5) {
		c.busy(c.rng.IntN(25))
		oneOf(c.rng, c.shrinkSome, c.shrinkSome, c.changeMetadata, c.changeMetadata, c.harm, c.moveSome, c.clearFaults)()
	}
	c.busy(c.rng.IntN(8))
}

// backUpDisturbed takes a backup during a few random faults.
func (c *backupClient) backUpDisturbed() *takenBackup {
	left := c.rng.IntN(5)
	spend := func(oneIn int, counted counter) bool {
		if left == 0 || !c.oneIn(oneIn) {
			return false
		}
		left--
		c.totals[counted]++
		return true
	}
	c.beforeRetry = func() {
		c.via = nil
		if c.oneIn(3) {
			c.clearFaults()
		}
		c.busy(2)
	}
	c.beforeRead = func() {
		switch {
		case spend(20, faultsInReads):
			oneOf(c.rng, c.harm, c.harm, c.changeMetadata, c.moveSome, c.kill, c.cancel)()
		case spend(10, shrunkInBackups):
			c.busy(15)
			c.shrinkSome()
		case c.oneIn(4):
			c.busy(1)
		}
	}
	c.duringCut = func(take *task) {
		c.disturbCut(take, func() {
			if spend(12, faultsInCuts) {
				oneOf(c.rng, c.harm, c.harm, c.changeMetadata)()
			}
		})
	}
	switch m := oneOf(c.rng, c.machines...); {
	case !c.isSingle() && spend(4, deposedLeaders):
		c.depose(m)
		c.via = oneOf(c.rng, m, nil)
	case spend(4, shrunkInBackups):
		c.shrinkDuringCut(m)
	}
	defer func() { c.via = nil }()
	return c.backUp()
}

// shrinkDuringCut lets a machine shrink its logs during the next attempt to take a cut.
func (c *backupClient) shrinkDuringCut(m *machine) {
	c.settle()
	c.busy(3)
	later := c.duringCut
	c.duringCut = func(take *task) {
		shrinking := c.shrinkLogs(m)
		c.disturbCut(take, func() {})
		c.finish("the logs are shrunk", shrinking)
		c.duringCut = later
	}
}
