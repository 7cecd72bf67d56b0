package upkeep

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

// HousekeeperOptions has what a Housekeeper uses of its node.
type HousekeeperOptions struct {
	Clock             clock.Clock
	Logger            *zap.Logger
	Index             *index.Pebble
	Inventory         *inventory.Inventory
	Partitions        func() []*partition.Partition
	KnowsConfigs      func() bool // No data is removed until it returns true.
	SaveClock         func() (saved bool)
	RetentionLimits   func() map[*partition.Partition]batch.Offset
	RetentionInterval time.Duration
	TailBytesMax      int64
}

// Housekeeper runs the periodic jobs that must not delay requests: checkpoints, retention and the
// expiry of idle producers. It has one goroutine, and a second while it flushes the index.
type Housekeeper struct {
	o       HousekeeperOptions
	Wake    task.Signal // signals that checkpoints may be needed
	reclaim task.Signal // requests a retention check ahead of its time
	tasks   *task.Group
	flushes atomic.Int64 // index flush requests since flushing began; 0 if idle
	tails   tails

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		requested map[*partition.Partition]struct{} // partitions that need a checkpoint
	}
}

// NewHousekeeper returns a housekeeper that has not been started.
func NewHousekeeper(o HousekeeperOptions) *Housekeeper {
	k := &Housekeeper{o: o, Wake: task.NewSignal(), tasks: task.NewGroup()}
	k.reclaim = task.NewSignal()
	k.mu.requested = map[*partition.Partition]struct{}{}
	return k
}

// RequestRetention requests a retention check of all partitions. It never blocks.
func (k *Housekeeper) RequestRetention() { k.reclaim.Notify() }

// RequestCheckpoint queues a checkpoint of p. It never blocks.
func (k *Housekeeper) RequestCheckpoint(p *partition.Partition) {
	k.mu.Lock()
	k.mu.requested[p] = struct{}{}
	k.mu.Unlock()
	k.Wake.Notify()
}

// Start runs the jobs until Stop.
func (k *Housekeeper) Start() { k.tasks.Go(k.run) }

// Stop interrupts the jobs, and waits for them.
func (k *Housekeeper) Stop() { k.tasks.Stop() }

// Backlog returns the sum of all tails, the number of requested checkpoints, and whether the index
// is being flushed in the background.
func (k *Housekeeper) Backlog() (tailBytes int64, checkpoints int, isFlushing bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tails.bytes.Load(), len(k.mu.requested), k.flushes.Load() > 0
}

func (k *Housekeeper) run() {
	check := k.o.Clock.NewTimer(k.o.RetentionInterval)
	defer check.Stop()
	round, trickle := newIdleTimer(k.o.Clock, tailRound), newIdleTimer(k.o.Clock, trickleInterval)
	defer round.Stop()
	defer trickle.Stop()
	for {
		k.o.Inventory.Save() // Checkpoints change it.
		round.armIf(k.tails.bytes.Load() > 0)
		trickle.armIf(k.needsTrickle())
		select {
		case <-k.tasks.Done():
			return
		case <-k.Wake:
			k.Checkpoints()
			k.KeepPace()
		case <-round.C():
			round.isArmed = false
			k.AgeTails()
		case <-trickle.C():
			trickle.isArmed = false
			k.Trickle()
		case <-k.reclaim:
			k.Retention()
		case <-check.C():
			k.Retention()
			check.Reset(k.o.RetentionInterval)
		}
	}
}

// Checkpoints performs all requested checkpoints, and then flushes the schedule index once. Without
// that flush, the next start would replay the logs from the index's last automatic flush.
func (k *Housekeeper) Checkpoints() {
	k.mu.Lock()
	requested := k.mu.requested
	k.mu.requested = map[*partition.Partition]struct{}{}
	k.mu.Unlock()
	for p := range requested {
		k.checkpoint(p)
	}
	if len(requested) == 0 {
		return
	}
	k.startFlush()
}

func (k *Housekeeper) checkpoint(p *partition.Partition) {
	if err := p.Checkpoint(k.tasks.Done()); err != nil {
		p.JobFailed("checkpoint", err)
	}
}

// startFlush makes the index durable on a separate goroutine. On a full disk the flush waits for
// space, so it must not block retention. Requests that arrive during a flush are merged into one
// more flush. Stop waits for the goroutine.
func (k *Housekeeper) startFlush() {
	if k.flushes.Add(1) > 1 {
		return
	}
	k.tasks.Go(func() {
		for requests := int64(0); !k.flushes.CompareAndSwap(requests, 0); {
			requests = k.flushes.Load()
			if err := k.FlushIndex(); err != nil {
				k.o.Logger.Warn(
					"cannot flush the schedule index; the next start will replay more of the logs", zap.Error(err))
			}
		}
	})
}

// Retention enforces retention once in every partition.
func (k *Housekeeper) Retention() {
	// Save the clock state first, so that the next start knows the time by which records were deleted.
	k.o.SaveClock()
	if !k.o.KnowsConfigs() {
		return
	}
	limits := k.o.RetentionLimits()
	for _, p := range k.o.Partitions() {
		if task.IsClosed(k.tasks.Done()) {
			return
		}
		if err := p.EnforceRetention(limits[p], k.tasks.Done()); err != nil {
			p.JobFailed("retention", err)
		}
	}
}

// FlushIndex makes the index durable, and tells each partition up to which offset its message IDs
// are flushed.
func (k *Housekeeper) FlushIndex() error {
	known := map[*partition.Partition]batch.Offset{}
	for _, p := range k.o.Partitions() {
		if end, ok := p.IDsIndexed(); ok {
			known[p] = end
		}
	}
	if err := k.o.Index.Flush(); err != nil {
		return err
	}
	for p, end := range known {
		p.SetIDsFlushed(end)
	}
	return nil
}
