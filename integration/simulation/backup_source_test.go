package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const storeDir = "/store"

// backupClient takes the backups of a site. It is the cut.Source of backup.Create, and runs the simulation during
// each call.
type backupClient struct {
	*site
	disk  *vfs.Crash // has the store
	clock *clock.Manual
	taken []*takenBackup

	// via, if set, is the only machine that the client talks to.
	via *machine
	// duringCut runs the simulation until one attempt to take a cut has ended.
	duringCut func(take *task)
	// beforeRead and beforeRetry may be nil.
	beforeRead, beforeRetry func()

	// acceptsRollback is set after the site has lost records that a backup has.
	acceptsRollback bool

	// late has the delayed frames.
	late     []frame
	last     takenBackup
	readFrom map[partitionOf]int32 // the broker that has served each partition last
	// kill ends the running backup as SIGKILL does. After cancel it can still save its progress in the store.
	kill, cancel func()
	chunkBytes   int
	readBytes    int // of all backups
}

// takenBackup is a backup with the model's knowledge of its cut.
type takenBackup struct {
	*backup.Manifest
	began, ended int // the logical times between which the cut was taken
	endedAt      time.Time
	starts       map[partitionOf]batch.Offset
}

func newBackupClient(s *site) *backupClient {
	c := &backupClient{
		site: s, disk: vfs.NewCrash(s.rng.Uint64()), clock: clock.NewManual(s.now), readFrom: map[partitionOf]int32{},
	}
	c.duringCut, c.chunkBytes = c.awaitCut, oneOf(s.rng, 0, 4<<10, 20<<10)
	return c
}

func (c *backupClient) store() objectstore.Store { return objectstore.NewDir(c.disk, storeDir) }

// backUp takes a backup. It returns nil if the client was killed.
func (c *backupClient) backUp() *takenBackup {
	ctx, cancel := context.WithCancel(c.ctx())
	defer cancel()
	proc := &processFS{FS: c.disk}
	c.cancel, c.kill = cancel, func() {
		c.logf("the backup client is killed")
		proc.end()
		cancel()
	}
	c.logf("a backup begins")
	c.clock.Advance(c.now.Sub(c.clock.Now()))
	result, err := backup.Create(ctx, c, objectstore.NewDir(proc, storeDir), backup.CreateOptions{
		Clock: c.clock, Workers: 1, Wait: c.wait, ChunkBytes: c.chunkBytes, AcceptRollback: c.acceptsRollback,
	})
	if err != nil && ctx.Err() != nil {
		c.totals[killedBackups]++
		return nil
	}
	if err != nil {
		c.fail("take a backup: %w", err)
	}
	c.disk = c.disk.Crash(0, c.rng) // A complete backup is durable.
	b := c.last
	b.Manifest, err = backup.Load(c.ctx(), c.store(), result.ID)
	if err != nil {
		c.fail("load the backup: %w", err)
	}
	c.logf("backup %s is complete; its cut was taken between the times %d and %d", b.ID, b.began, b.ended)
	c.taken = append(c.taken, &b)
	c.totals[backupsTaken]++
	return &b
}

func (c *backupClient) wait(ctx context.Context, d time.Duration) error {
	if c.beforeRetry != nil {
		c.beforeRetry()
	}
	c.rounds(int(d/roundTime) + 1)
	c.clock.Advance(c.now.Sub(c.clock.Now()))
	return ctx.Err()
}

// ask sends a request to a broker, and calls await to run the simulation until it has ended.
func (c *backupClient) ask(ctx context.Context, await func(*task), do func(cut.Source) error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m := c.via
	if serving := c.serving(); m == nil && len(serving) > 0 {
		m = oneOf(c.rng, serving...)
	}
	var err error
	await(c.spawn(nil, func() {
		if !c.call(m, func(r *replication.Manager) { err = do(r.Cuts()) }) {
			err = fmt.Errorf("%w: the connection is lost", cut.ErrUnavailable)
		}
	}))
	return err
}

// awaitResponse lets time pass only if the request needs it.
func (c *backupClient) awaitResponse(request *task) {
	for i := 0; i < 2 && !request.isDone; i++ {
		c.moment()
	}
	c.until("a broker has responded to the backup client", func() bool {
		if !request.isDone && c.beforeRetry != nil && c.oneIn(20) {
			c.beforeRetry()
		}
		return request.isDone
	})
}

// awaitCut lets a cut run undisturbed.
func (c *backupClient) awaitCut(take *task) {
	for i := 0; i < 10 && !take.isDone; i++ {
		c.moment()
	}
	c.awaitResponse(take)
}

// Take implements cut.Source.
func (c *backupClient) Take(ctx context.Context, mayLack ...string) (taken *cut.Cut, err error) {
	began := c.stamp()
	err = c.ask(ctx, c.duringCut, func(s cut.Source) (err error) {
		c.logf("a cut begins at time %d", began)
		taken, err = s.Take(c.ctx(), mayLack...)
		c.last = takenBackup{began: began, ended: c.stamp(), endedAt: c.now}
		return err
	})
	c.logf("the cut ends: %v", err)
	if err != nil {
		c.totals[failedCuts]++
		return nil, err
	}
	c.consumeAll()
	c.last.starts = maps.Clone(c.starts)
	c.totals[cutsTaken]++
	return taken, nil
}

// Read implements cut.Source. It shortens some reads, so that more can happen between them.
func (c *backupClient) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	if c.beforeRead != nil {
		c.beforeRead()
	}
	r.MaxBytes = min(r.MaxBytes, oneOf(c.rng, 1, r.MaxBytes, r.MaxBytes))
	var got []byte
	err := c.ask(ctx, c.awaitResponse, func(s cut.Source) (err error) {
		got, err = s.Read(c.ctx(), nil, r)
		return err
	})
	at := partitionOf{r.TopicID, r.Index}
	switch {
	case errors.Is(err, cut.ErrGone):
		c.totals[lostCuts]++
	case err == nil && r.After != nil && c.readFrom[at] != r.Broker:
		c.totals[continuedElsewhere]++
	}
	if err != nil {
		c.logf("a read of %s from broker %d fails: %v", at, r.Broker, err)
		return dst, err
	}
	c.readFrom[at], c.readBytes = r.Broker, c.readBytes+len(got)
	return append(dst, got...), nil
}

// Renew implements cut.Source.
func (c *backupClient) Renew(ctx context.Context, id cut.ID) error {
	return c.ask(ctx, c.awaitResponse, func(s cut.Source) error { return s.Renew(c.ctx(), id) })
}

// Release implements cut.Source.
func (c *backupClient) Release(ctx context.Context, id cut.ID) error {
	return c.ask(ctx, c.awaitResponse, func(s cut.Source) error { return s.Release(c.ctx(), id) })
}

// Record implements cut.Source.
func (c *backupClient) Record(ctx context.Context, b cut.Completed) error {
	return c.ask(ctx, c.awaitResponse, func(s cut.Source) error { return s.Record(c.ctx(), b) })
}

// The frames of a cut, by a part of their bodies.
const (
	holdFrames    = `"hold for cut"`
	resumeFrames  = `"resume after cut"`
	resumedFrames = `"PauseMicros"`
)

func (f *frame) has(text string) bool { return f.isRPC() && bytes.Contains(f.data, []byte(text)) }

// delay keeps back the frames that match, each at most once.
func (c *backupClient) delay(matches func(f *frame) bool) {
	seen := map[string]bool{}
	c.delays = func(f frame) bool {
		if !matches(&f) || seen[string(f.data)] {
			return false
		}
		seen[string(f.data)], c.late = true, append(c.late, f)
		return true
	}
}

// sendLate lets one of the delayed frames arrive.
func (c *backupClient) sendLate(i int) {
	c.logf("a delayed frame from broker %d reaches broker %d", c.late[i].from.id, c.late[i].to.id)
	c.network, c.late = append(c.network, c.late[i]), slices.Delete(c.late, i, i+1)
}

func (c *backupClient) endDelays() {
	for c.delays = nil; len(c.late) > 0; {
		c.sendLate(0)
	}
}

// disturbCut delays the requests and responses of a cut relative to each other, while clients write. The goroutine
// that coordinates the cut may be stalled, and so miss its own timeout. meddle runs at each step.
func (c *backupClient) disturbCut(take *task, meddle func()) {
	c.delay(func(f *frame) bool { return f.has(holdFrames) || f.has(resumeFrames) || f.has(resumedFrames) })
	slowness := oneOf(c.rng, 30, 30, 4)
	for i := 0; i < 60 && !take.isDone; i++ {
		if len(c.late) > 0 && c.oneIn(3) {
			c.sendLate(c.rng.IntN(len(c.late)))
		}
		before := c.totals[acked]
		c.writeSomething()
		meddle()
		take.isStalled = len(c.late) > 0 && !c.oneIn(10)
		if c.oneIn(slowness) {
			c.round()
		} else {
			c.moment()
		}
		c.totals[acksInCuts] += c.totals[acked] - before
	}
	take.isStalled = false
	c.endDelays()
	c.awaitResponse(take)
}
