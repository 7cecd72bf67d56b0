package replication

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// cleaner removes expired message IDs, removes finished records from staging logs, and compacts
// partition logs, the dirtiest first. Like Kafka's LogCleaner with one thread, it works on one
// partition at a time. The Manager owns its goroutines.
type cleaner struct {
	m        *Manager
	throttle *throttler
	tasks    *task.Group
}

func newCleaner(m *Manager) *cleaner {
	tasks := task.NewGroup()
	return &cleaner{
		m: m, tasks: tasks,
		throttle: &throttler{
			clock: m.o.Clock, bytesPerSecond: m.o.CompactionBytesPerSecond, quit: tasks.Done(),
		},
	}
}

func (c *cleaner) start() {
	if c.m.o.Manual {
		return
	}
	c.tasks.Go(c.run)
	// A compaction can take hours, so it must not delay this check. The diskKeeper cannot do it
	// either: it must never wait for a deletion, and it outlives the partitions.
	c.tasks.Loop(clock.Real(), diskInterval, nil, func() time.Duration {
		c.checkDisk()
		return diskInterval
	})
}

func (c *cleaner) run() {
	if c.m.knowsConfigs() {
		c.sweepIDs()
	}
	for task.Sleep(c.m.o.Clock, c.m.o.CompactionInterval, c.tasks.Done()) {
		if c.m.knowsConfigs() {
			c.sweepIDs()
			c.cleanStaging()
			c.compactAll()
		}
	}
}

// sweepIDs removes expired message IDs in each partition whose sweep is due.
func (c *cleaner) sweepIDs() {
	for _, p := range c.m.partitions() {
		if err := p.SweepIDs(c.tasks.Done()); err != nil {
			p.JobFailed("removal of expired message IDs", err)
		}
	}
}

const diskInterval = 5 * time.Second

// checkDisk gives up the sorted copies of scheduled records while the disk is nearly full, and has
// them written again afterwards.
func (c *cleaner) checkDisk() {
	wasShort := c.m.node.Schedules.IsDiskShort()
	isShort, mustDrop := c.m.node.Schedules.CheckDisk(c.m.o.FS, c.m.o.DataDir)
	if !mustDrop && (isShort || !wasShort) {
		return
	}
	for _, p := range c.m.partitions() {
		if s := p.Schedule(); s != nil && mustDrop {
			s.DropCopies()
		} else if s != nil {
			s.Wake()
		}
	}
}

// cleanStaging cleans each staging log that has enough finished records.
func (c *cleaner) cleanStaging() {
	for _, p := range c.m.partitions() {
		if err := p.CleanStaging(c.throttle.wait, c.tasks.Done()); err != nil {
			p.JobFailed("cleaning of the staging log", err)
		}
	}
}

// compactAll compacts partitions until none is eligible. A partition that makes no progress is
// skipped until the next check, so the amount of dirty data bounds the loop.
func (c *cleaner) compactAll() {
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
func (c *cleaner) dirtiest(
	stuck map[*partition.Partition]bool,
) (*partition.Partition, partition.CompactionRequest, batch.Offset) {
	request := partition.CompactionRequest{
		MapBytes: c.m.o.CompactionMapBytes, Throttle: c.throttle.wait, Quit: c.tasks.Done(),
	}
	var found *partition.Partition
	var to batch.Offset
	best := -1.0
	for _, p := range c.m.partitions() {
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

// throttler limits the average number of bytes read and written per second. A rate of zero means no
// limit.
type throttler struct {
	clock          clock.Clock
	bytesPerSecond int64
	quit           <-chan struct{}
	// paidUntil is the time, on the scale of Clock.Read, at which the rate limit allows all bytes
	// counted so far.
	paidUntil time.Duration
}

// throttleSleepMin is the delay that must accumulate before the throttler sleeps, because short
// sleeps overshoot.
const throttleSleepMin = 20 * time.Millisecond

// wait counts bytes against the rate limit, and sleeps if necessary. It returns false early if the
// node closes or the channel ended is closed, because the delay for one large batch can be hours.
func (p *throttler) wait(bytes int, ended <-chan struct{}) (ok bool) {
	if task.IsClosed(p.quit) {
		return false
	}
	if p.bytesPerSecond <= 0 {
		return true
	}
	_, now := p.clock.Read()
	cost := float64(bytes) / float64(p.bytesPerSecond) * float64(time.Second)
	p.paidUntil = max(p.paidUntil, now) + time.Duration(cost)
	delay := p.paidUntil - now
	if delay < throttleSleepMin {
		return true
	}
	t := p.clock.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ended:
	case <-p.quit:
	}
	return false
}
