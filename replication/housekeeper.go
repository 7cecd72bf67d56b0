package replication

import (
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// housekeeper runs the periodic jobs that must not delay requests: checkpoints, retention and the
// expiry of idle producers. The Manager owns its goroutine. A second goroutine runs while the
// schedule index is being flushed.
type housekeeper struct {
	m       *Manager
	wake    task.Signal // signals that checkpoints may be needed
	reclaim task.Signal // requests a retention check ahead of its time
	tasks   *task.Group
	flushes atomic.Int64 // index flush requests since flushing began; 0 if idle
	tails   tails

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		requested map[*partition.Partition]struct{} // partitions that need a checkpoint
	}
}

func newHousekeeper(m *Manager) *housekeeper {
	k := &housekeeper{m: m, wake: task.NewSignal(), tasks: task.NewGroup()}
	k.reclaim = task.NewSignal()
	k.mu.requested = map[*partition.Partition]struct{}{}
	return k
}

func (k *housekeeper) notify() { k.wake.Notify() }

// requestRetention requests a retention check of all partitions. It never blocks.
func (k *housekeeper) requestRetention() { k.reclaim.Notify() }

// requestCheckpoint queues a checkpoint of p. It never blocks.
func (k *housekeeper) requestCheckpoint(p *partition.Partition) {
	k.mu.Lock()
	k.mu.requested[p] = struct{}{}
	k.mu.Unlock()
	k.notify()
}

func (k *housekeeper) start() {
	if !k.m.o.Manual {
		k.tasks.Go(k.run)
	}
}

func (k *housekeeper) run() {
	check := k.m.o.Clock.NewTimer(k.m.o.RetentionInterval)
	defer check.Stop()
	round, trickle := newIdleTimer(k.m.o.Clock, tailRound), newIdleTimer(k.m.o.Clock, trickleInterval)
	defer round.Stop()
	defer trickle.Stop()
	for {
		k.m.inventory.Save() // Checkpoints change it.
		round.armIf(k.tails.bytes.Load() > 0)
		trickle.armIf(k.needsTrickle())
		select {
		case <-k.tasks.Done():
			return
		case <-k.wake:
			k.checkpoints()
			k.keepPace()
		case <-round.C():
			round.isArmed = false
			k.ageTails()
		case <-trickle.C():
			trickle.isArmed = false
			k.trickle()
		case <-k.reclaim:
			k.retention()
		case <-check.C():
			k.retention()
			check.Reset(k.m.o.RetentionInterval)
		}
	}
}

// checkpoints performs all requested checkpoints, and then flushes the schedule index once. Without
// that flush, the next start would replay the logs from the index's last automatic flush.
func (k *housekeeper) checkpoints() {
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
	k.flushIndex()
}

func (k *housekeeper) checkpoint(p *partition.Partition) {
	if err := p.Checkpoint(k.tasks.Done()); err != nil {
		p.JobFailed("checkpoint", err)
	}
}

// flushIndex makes the index durable on a separate goroutine. On a full disk the flush waits for
// space, so it must not block retention. Requests that arrive during a flush are merged into one
// more flush. Stop waits for the goroutine.
func (k *housekeeper) flushIndex() {
	if k.flushes.Add(1) > 1 {
		return
	}
	k.tasks.Go(func() {
		for requests := int64(0); !k.flushes.CompareAndSwap(requests, 0); {
			requests = k.flushes.Load()
			if err := k.m.flushIndex(); err != nil {
				k.m.o.Logger.Warn(
					"cannot flush the schedule index; the next start will replay more of the logs", zap.Error(err))
			}
		}
	})
}

// retention enforces retention once in every partition.
func (k *housekeeper) retention() {
	// Save the clock state first, so that the next start knows the time by which records were deleted.
	k.m.clocks.saveOrWarn()
	if !k.m.knowsConfigs() {
		return
	}
	limits := k.m.retentionLimits()
	for _, p := range k.m.partitions() {
		if task.IsClosed(k.tasks.Done()) {
			return
		}
		if err := p.EnforceRetention(limits[p], k.tasks.Done()); err != nil {
			p.JobFailed("retention", err)
		}
	}
}

// flushIndex makes the index durable, and tells each partition up to which offset its message IDs
// are flushed.
func (m *Manager) flushIndex() error {
	known := map[*partition.Partition]batch.Offset{}
	for _, p := range m.partitions() {
		if end, ok := p.IDsIndexed(); ok {
			known[p] = end
		}
	}
	if err := m.index.Flush(); err != nil {
		return err
	}
	for p, end := range known {
		p.SetIDsFlushed(end)
	}
	return nil
}
