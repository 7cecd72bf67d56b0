package backups

import (
	"crypto/rand"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

var (
	backupCount = flag.Int("backups.count", 3, "backups that TestBackupsUnderLoad takes and restores")
	seed        = flag.Uint64("backups.seed", 1, "seed of the load and the faults")
)

const (
	// Each backup has this many new records of ballast, so that it lasts about a second at slowRate.
	ballastRecords, ballastBytes = 16, 64 << 10
	slowRate                     = "--rate=1MiB"
	// faultWithin is how long after the start of a backup a fault strikes, at the latest.
	faultWithin = 600 * time.Millisecond
)

// taken is a complete backup, with the state of the load before and after it.
type taken struct {
	store
	id            string
	before, after *workload.Checkpoint
	began         time.Time
}

// primary is the site that is backed up.
type primary struct {
	*workload.World
	rng     *mathrand.Rand
	started time.Time
	ballast *kgo.Client
}

func TestBackupsUnderLoad(t *testing.T) {
	harness.Parallel(t)
	dir := store{location: t.TempDir()}
	s3 := seaweed.Start(t)
	bucket := store{"s3://" + seaweed.Bucket + "/primary", s3.Env(s3.Admin)}
	p := startPrimary(t)
	defer p.Abandon()

	var all []taken
	var followers []command
	standby := prepare(t, 3)
	for n := range *backupCount {
		s := dir
		if n%3 == 1 && n < *backupCount-1 {
			s = bucket
		}
		if all = append(all, p.backUp(s, n)); n == 0 {
			followers = dir.startRestore(t, standby, "--follow", "--interval=500ms")
		}
	}
	last := all[len(all)-1]
	for _, f := range followers {
		p.Await(func() error {
			if !f.isRunning() {
				t.Fatalf("the standby has stopped following: %v", f.wait())
			}
			return expect(strings.Contains(f.Logs(), last.id), "the standby lacks backup %s:\n%s", last.id, f.Logs())
		})
	}
	p.AwaitProgress() // These records are in no backup.
	disaster := p.destroy()
	t.Run("standby", func(t *testing.T) { p.failOver(t, standby, followers, last, disaster) })
	for n, b := range all[:len(all)-1] {
		size := []int{1, 5, 3}[(n+n/3)%3]
		t.Run(fmt.Sprintf("backup %d to %d brokers", n+1, size), func(t *testing.T) { p.restore(t, b, size) })
	}
	for _, s := range []store{dir, all[min(1, len(all)-1)].store} {
		spawn(t, s.env, "backup", "verify", s.location, "--all").output()
	}
}

func expect(isTrue bool, format string, args ...any) error {
	if isTrue {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func startPrimary(t *testing.T) *primary {
	p := &primary{World: workload.New(t, *seed, *timeout), rng: mathrand.New(mathrand.NewPCG(*seed, 1))}
	c := prepare(t, 3)
	c.UpAll()
	p.Connect(c)
	p.Create("ballast")
	// The partitions of one replica group have the same preferred leader.
	m, err := harness.Metadata(c.Broker(1).Addr(), "copies")
	p.Must(err)
	preferred := map[int32]bool{}
	for _, partition := range m.Topics[0].Partitions {
		preferred[partition.Replicas[0]] = true
	}
	p.Must(expect(len(preferred) > 1, "the copier's transactions do not span replica groups: %+v", m.Topics[0]))
	p.started, p.ballast = time.Now(), p.Client()
	writeState(p.World)
	p.StartSharers()
	p.StartLoad()
	return p
}

// backUp takes the nth backup. It kills a leader meanwhile, or the command, or a leader beforehand.
func (p *primary) backUp(s store, n int) taken {
	p.AwaitProgress()
	var records []*kgo.Record
	for i := range int32(ballastRecords) {
		value := make([]byte, ballastBytes)
		_, _ = rand.Read(value) // It never fails.
		records = append(records, &kgo.Record{Topic: "ballast", Partition: i % workload.Partitions, Value: value})
	}
	p.ProduceAll(p.ballast, records)

	b, victim := taken{store: s, before: p.Checkpoint(), began: time.Now()}, p.Broker(p.pickLeader())
	killsCommand, killsFirst := n%2 == 1, n%4 == 3
	if killsFirst {
		victim.Kill()
	}
	create := s.create(p.World, slowRate)
	select {
	case <-create.Exited():
	case <-time.After(time.Duration(p.rng.Int64N(int64(faultWithin)))):
	}
	p.LogStep("backup %d to %s: kill the broker at %s (beforehand: %t) and the command (%t), which runs: %t",
		n+1, s.location, victim.Addr(), killsFirst, killsCommand, create.isRunning())
	if killsCommand {
		create.killIfRunning()
	}
	if !killsFirst {
		victim.Kill()
	}
	if killsCommand {
		create = s.create(p.World, slowRate)
	}
	// The command must get past the loss of one broker by itself.
	p.LogStep("%s", create.output())
	b.id, b.after = s.newest(p.T), p.LocalCheckpoint()
	victim.Up()
	p.AwaitInSync()
	return b
}

func (p *primary) pickLeader() int32 {
	switch p.rng.IntN(4) {
	case 0:
		return p.Controller()
	case 1:
		return p.Coordinator(harness.TxnCoordinator, workload.Copier)
	default:
		return p.Leader(workload.Events, p.rng.Int32N(workload.Partitions))
	}
}

// destroy kills all brokers under load, deletes their data, and returns the time of the disaster.
func (p *primary) destroy() time.Time {
	at := time.Now()
	for _, b := range p.Brokers {
		b.Kill()
	}
	p.Abandon()
	for _, b := range p.Brokers {
		b.Wipe()
	}
	return at
}

// failOver takes the steps of a disaster recovery, and logs its cost.
func (p *primary) failOver(t *testing.T, c *harness.Cluster, followers []command, b taken, disaster time.Time) {
	for _, f := range followers {
		must(t, f.Stop())
	}
	b.restore(t, c, b.newest(t))
	c.UpAll()
	r := p.Restored(t, c, b.before, b.after)
	defer r.End()
	checking := time.Now()
	r.VerifyHeld()
	checks := time.Since(checking)
	finish(r.World)
	r.Write()
	serves := time.Since(disaster) - checks
	d := r.Verify()
	checkState(r.World, p.started)
	t.Logf("the last backup began %s before the disaster; the standby served %s after it, without the test's %s of checks",
		disaster.Sub(b.began).Round(time.Millisecond), serves.Round(time.Millisecond), checks.Round(time.Millisecond))
	t.Logf("lost: %d of %d acknowledged records; delivered again: %d scheduled records; read again: %d committed records",
		d.Lost, d.Acknowledged, d.Redelivered, d.Reread)
	if d.Lost == 0 {
		t.Error("no record is lost, although some were acknowledged after the last backup")
	}
	for _, broker := range c.Brokers {
		broker.Kill()
	}
}

// restore restores a backup and compares it. A cluster must also survive the loss of a leader.
func (p *primary) restore(t *testing.T, b taken, size int) {
	c := prepare(t, size)
	b.restore(t, c, b.id)
	c.UpAll()
	r := p.Restored(t, c, b.before, b.after)
	defer r.End()
	r.VerifyHeld()
	finish(r.World)
	victim := c.Broker(c.Leader(workload.Events, 0))
	r.Write()
	victim.Kill() // It may be delivering the overdue records.
	if size > 1 {
		r.Write()
	}
	victim.Up()
	r.AwaitInSync()
	r.Verify()
	checkState(r.World, p.started)
}
