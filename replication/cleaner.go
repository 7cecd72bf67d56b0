package replication

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// cleaner removes message ids that have expired, frees staging logs of what has been settled, and
// compacts partition logs, the dirtiest first. It does one at a time, as Kafka's LogCleaner does
// with its one thread. One goroutine, owned by Manager.
type cleaner struct {
	m    *Manager
	pace *pacer
	quit chan struct{}
	done sync.WaitGroup
}

func newCleaner(m *Manager) *cleaner {
	quit := make(chan struct{})
	return &cleaner{
		m: m, quit: quit,
		pace: &pacer{clock: m.o.Clock, bytesPerSecond: m.o.CompactionBytesPerSecond, quit: quit},
	}
}

func (c *cleaner) start() {
	if c.m.o.Manual {
		return
	}
	// Stopped and waited for by stop.
	c.done.Go(c.run)
}

func (c *cleaner) stop() {
	close(c.quit)
	c.done.Wait()
}

func (c *cleaner) run() {
	if c.m.knowsConfigs() {
		c.sweepIDs()
	}
	look := c.m.o.Clock.NewTimer(c.m.o.CompactionInterval)
	defer look.Stop()
	for {
		select {
		case <-c.quit:
			return
		case <-look.C():
			if c.m.knowsConfigs() {
				c.sweepIDs()
				c.cleanStaging()
				c.cleanAll()
			}
			look.Reset(c.m.o.CompactionInterval)
		}
	}
}

// sweepIDs forgets message ids that do not count any more, in the partitions where it is time.
func (c *cleaner) sweepIDs() {
	for _, p := range c.m.partitions() {
		if err := p.SweepIDs(c.quit); err != nil {
			p.JobFailed("removal of old message ids", err)
		}
	}
}

// cleanStaging frees the staging logs of which too much is settled.
func (c *cleaner) cleanStaging() {
	for _, p := range c.m.partitions() {
		if err := p.CleanStaging(c.pace.wait, c.quit); err != nil {
			p.JobFailed("cleaning of the staging log", err)
		}
	}
}

// cleanAll compacts until there is nothing left that is due. A partition with which it does not get
// on is left for the next look; so the number of turns is bounded by what there is to compact.
func (c *cleaner) cleanAll() {
	stuck := map[*partition.Partition]bool{}
	for {
		select {
		case <-c.quit:
			return
		default:
		}
		p, order, to := c.dirtiest(stuck)
		if p == nil {
			return
		}
		progress, err := p.Compact(to, order)
		if err != nil {
			p.JobFailed("compaction", err)
		}
		stuck[p] = !progress
	}
}

// dirtiest chooses the partition of which the greatest share was not compacted yet, among those
// that are due.
func (c *cleaner) dirtiest(
	stuck map[*partition.Partition]bool,
) (*partition.Partition, partition.CompactionRequest, batch.Offset) {
	order := partition.CompactionRequest{
		MapBytes: c.m.o.CompactionMapBytes, Pace: c.pace.wait, Quit: c.quit,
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
	return found, order, to
}

// pacer bounds how many bytes are read and written in a second, on average. Its zero rate bounds
// nothing.
type pacer struct {
	clock          clock.Clock
	bytesPerSecond int64
	quit           <-chan struct{}
	free           time.Duration // when the bytes so far are paid for, as Clock.Read counts
}

// paceStep is how much is saved up before it waits: short sleeps are long ones.
const paceStep = 20 * time.Millisecond

// wait pays for some bytes. It gives up when the node is closed, or who pays has ended: what a pass
// owes for one large batch may take hours.
func (p *pacer) wait(bytes int, ended <-chan struct{}) (goOn bool) {
	select {
	case <-p.quit:
		return false
	default:
	}
	if p.bytesPerSecond <= 0 {
		return true
	}
	_, now := p.clock.Read()
	cost := float64(bytes) / float64(p.bytesPerSecond) * float64(time.Second)
	p.free = max(p.free, now) + time.Duration(cost)
	owed := p.free - now
	if owed < paceStep {
		return true
	}
	t := p.clock.NewTimer(owed)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ended:
	case <-p.quit:
	}
	return false
}
