package upkeep

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// CleanerOptions has what a Cleaner uses of its node.
type CleanerOptions struct {
	Clock                    clock.Clock
	FS                       vfs.FS
	DataDir                  string
	Schedules                *timer.Resources
	Partitions               func() []*partition.Partition
	KnowsConfigs             func() bool // No data is removed until it returns true.
	Interval                 time.Duration
	MapBytes, BytesPerSecond int64 // the limits of a compaction
}

// Cleaner removes expired message IDs, removes finished records from staging logs, erases deleted
// records, and compacts partition logs, the dirtiest first. Like Kafka's LogCleaner with one
// thread, it works on one partition at a time.
type Cleaner struct {
	o        CleanerOptions
	throttle *Throttler
	tasks    *task.Group
}

// NewCleaner returns a cleaner that has not been started.
func NewCleaner(o CleanerOptions) *Cleaner {
	tasks := task.NewGroup()
	throttle := &Throttler{Clock: o.Clock, BytesPerSecond: o.BytesPerSecond, Quit: tasks.Done()}
	return &Cleaner{o: o, throttle: throttle, tasks: tasks}
}

// Start cleans at each interval until Stop.
func (c *Cleaner) Start() {
	c.tasks.Go(c.run)
	// A compaction can take hours, so it must not delay this check. The diskKeeper cannot do it
	// either: it must never wait for a deletion, and it outlives the partitions.
	c.tasks.Loop(clock.Real(), diskInterval, nil, func() time.Duration {
		c.CheckDisk()
		return diskInterval
	})
}

// Stop interrupts the cleaning, and waits for it.
func (c *Cleaner) Stop() { c.tasks.Stop() }

func (c *Cleaner) run() {
	if c.o.KnowsConfigs() {
		c.SweepIDs()
	}
	for task.Sleep(c.o.Clock, c.o.Interval, c.tasks.Done()) {
		if c.o.KnowsConfigs() {
			c.SweepIDs()
			c.CleanStaging()
			c.EraseDeleted()
			c.CompactAll()
		}
	}
}

// SweepIDs removes expired message IDs in each partition whose sweep is due.
func (c *Cleaner) SweepIDs() {
	for _, p := range c.o.Partitions() {
		if err := p.SweepIDs(c.tasks.Done()); err != nil {
			p.JobFailed("removal of expired message IDs", err)
		}
	}
}

const diskInterval = 5 * time.Second

// CheckDisk gives up the sorted copies of scheduled records while the disk is nearly full, and has
// them written again afterwards.
func (c *Cleaner) CheckDisk() {
	wasShort := c.o.Schedules.IsDiskShort()
	isShort, mustDrop := c.o.Schedules.CheckDisk(c.o.FS, c.o.DataDir)
	if !mustDrop && (isShort || !wasShort) {
		return
	}
	for _, p := range c.o.Partitions() {
		if s := p.Schedule(); s != nil && mustDrop {
			s.DropCopies()
		} else if s != nil {
			s.Wake()
		}
	}
}

// CleanStaging cleans each staging log that has enough finished records.
func (c *Cleaner) CleanStaging() {
	for _, p := range c.o.Partitions() {
		if err := p.CleanStaging(c.throttle.Wait, c.tasks.Done()); err != nil {
			p.JobFailed("cleaning of the staging log", err)
		}
	}
}

// EraseDeleted rewrites the first segments that have deleted records.
func (c *Cleaner) EraseDeleted() {
	for _, p := range c.o.Partitions() {
		isSealed, err := p.SealDeleted(c.tasks.Done())
		if err == nil && isSealed {
			err = p.EraseDeleted(c.throttle.Wait)
		}
		if err != nil {
			p.JobFailed("erasure of deleted records", err)
		}
	}
}

// CompactAll compacts partitions until none is eligible. A partition that makes no progress is
// skipped until the next check, so the amount of dirty data bounds the loop.
func (c *Cleaner) CompactAll() {
	stuck := map[*partition.Partition]bool{}
	for !task.IsClosed(c.tasks.Done()) {
		p, request, to := c.dirtiest(stuck)
		if p == nil {
			return
		}
		progress, err := p.Compact(to, request)
		if err != nil {
			p.JobFailed("compaction", err)
		}
		stuck[p] = !progress
	}
}

// dirtiest returns the eligible partition with the highest dirty ratio, or nil. It also returns the
// request and the end offset for its compaction.
func (c *Cleaner) dirtiest(
	stuck map[*partition.Partition]bool,
) (*partition.Partition, partition.CompactionRequest, batch.Offset) {
	request := partition.CompactionRequest{
		MapBytes: c.o.MapBytes, Throttle: c.throttle.Wait, Quit: c.tasks.Done(),
	}
	var found *partition.Partition
	var to batch.Offset
	best := -1.0
	for _, p := range c.o.Partitions() {
		if stuck[p] {
			continue
		}
		plan, due := p.PlanCompaction()
		if due && plan.Ratio() > best {
			found, to, best = p, plan.To, plan.Ratio()
		}
	}
	if found != nil {
		found.Logger().Debug("compacting", zap.Float64("dirty_ratio", best))
	}
	return found, request, to
}

// Throttler limits the average number of bytes read and written per second. A rate of zero means no
// limit.
type Throttler struct {
	Clock          clock.Clock
	BytesPerSecond int64
	Quit           <-chan struct{}
	// paidUntil is the time, on the scale of Clock.Read, at which the rate limit allows all bytes
	// counted so far.
	paidUntil time.Duration
}

// throttleSleepMin is the delay that must accumulate before the throttler sleeps, because short
// sleeps overshoot.
const throttleSleepMin = 20 * time.Millisecond

// Wait counts bytes against the rate limit, and sleeps if necessary. It returns false early if the
// node closes or the channel ended is closed, because the delay for one large batch can be hours.
func (p *Throttler) Wait(bytes int, ended <-chan struct{}) (ok bool) {
	if task.IsClosed(p.Quit) {
		return false
	}
	if p.BytesPerSecond <= 0 {
		return true
	}
	_, now := p.Clock.Read()
	cost := float64(bytes) / float64(p.BytesPerSecond) * float64(time.Second)
	p.paidUntil = max(p.paidUntil, now) + time.Duration(cost)
	delay := p.paidUntil - now
	if delay < throttleSleepMin {
		return true
	}
	t := p.Clock.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ended:
	case <-p.Quit:
	}
	return false
}
