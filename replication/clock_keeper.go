package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// clockKeeper saves the state of the clock guard. After a clock step, it also postpones the pending
// records that the step would make due too early. It runs one goroutine, which the Manager owns.
type clockKeeper struct {
	m     *Manager
	wake  task.Signal // signals a change of the guard's state
	tasks *task.Group

	file lockorder.Mutex[lockorder.Files] // held while the file is written
}

func newClockKeeper(m *Manager) *clockKeeper {
	return &clockKeeper{m: m, wake: task.NewSignal(), tasks: task.NewGroup()}
}

// clockRetry is the retry interval after postponing has failed. The affected partition delivers
// nothing until postponing succeeds.
const clockRetry = time.Second

// notify wakes the goroutine. It never blocks.
func (k *clockKeeper) notify() { k.wake.Notify() }

func (k *clockKeeper) start() {
	k.notify() // The previous run may have left a clock step unfinished.
	if k.m.o.Manual {
		return
	}
	interval := k.m.o.RetentionInterval
	k.tasks.Loop(k.m.o.Clock, interval, k.wake, func() time.Duration {
		if k.reconcile() {
			return interval
		}
		return min(interval, clockRetry)
	})
}

// reconcileIfWoken does the goroutine's work in a Manual manager.
func (k *clockKeeper) reconcileIfWoken() {
	select {
	case <-k.wake:
		if !k.reconcile() {
			k.notify()
		}
	default:
	}
}

// reconcile saves the clock state, and postpones the records that a clock step would make due too
// early. It returns false if it must be retried, for example on a full disk.
func (k *clockKeeper) reconcile() bool {
	mark := k.m.guard.Unsettled()
	saved := k.saveOrWarn()
	if mark == 0 {
		return true
	}
	if !saved {
		return false
	}
	// The file lists the step as unsettled at this point, so the next start resumes it after a crash.
	// Without that entry, recovery could not tell which records were already postponed.
	everywhere, isDone := true, true
	for _, p := range k.m.partitions() {
		err := p.Postpone(mark, k.tasks.Done())
		if errors.Is(err, context.Canceled) {
			return false
		}
		if err != nil {
			p.JobFailed("postponing records that were scheduled while the clock was untrusted", err)
		}
		isDone = isDone && (err == nil || p.IsClosed())
		everywhere = everywhere && err == nil
	}
	if !isDone { // The step stays unsettled, which holds back only the partitions that have failed.
		return false
	}
	// An offline partition has postponed nothing, so the guard must keep the step for the next start.
	k.m.guard.Settle(mark, everywhere && !k.m.hasOffline())
	k.saveOrWarn()
	k.m.wakeSchedules()
	return true
}

// save makes the guard's state durable. If the guard is disabled, save removes any file from an
// earlier run, because that file would become stale.
func (k *clockKeeper) save() error {
	k.file.Lock()
	defer k.file.Unlock()
	path := k.m.clockPath()
	r, ok := k.m.guard.Record()
	if !ok {
		if _, err := k.m.o.FS.Stat(path); err != nil {
			return nil
		}
		return errors.Join(k.m.o.FS.Remove(path), k.m.o.FS.SyncDir(k.m.o.DataDir))
	}
	if err := k.m.o.FS.WriteFileAtomic(path, r.Encode()); err != nil {
		return fmt.Errorf("write the clock state file: %w", err)
	}
	return nil
}

func (k *clockKeeper) saveOrWarn() (saved bool) {
	err := k.save()
	if err != nil {
		k.m.o.Logger.Warn("cannot save the clock state; the next start will compare the clock with an "+
			"older time", zap.Error(err))
	}
	return err == nil
}
