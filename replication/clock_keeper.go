package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

// clockKeeper keeps on disk what the node knows of its clock, and sees to what a step of it would
// have brought forward. One goroutine, owned by Manager.
type clockKeeper struct {
	m    *Manager
	wake chan struct{} // cap 1: the guard has seen a change
	quit chan struct{}
	done sync.WaitGroup

	file lockorder.Mutex[lockorder.Files] // held while the file is written
}

func newClockKeeper(m *Manager) *clockKeeper {
	return &clockKeeper{m: m, wake: make(chan struct{}, 1), quit: make(chan struct{})}
}

// clockRetry is the pause after something could not be put off: its partition waits for it.
const clockRetry = time.Second

// nudge never blocks.
func (k *clockKeeper) nudge() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *clockKeeper) start() {
	k.nudge() // an earlier life may have left something to put off
	if k.m.o.Manual {
		return
	}
	// Stopped and waited for by stop.
	k.done.Go(k.run)
}

func (k *clockKeeper) stop() {
	close(k.quit)
	k.done.Wait()
}

func (k *clockKeeper) run() {
	again := k.m.o.Clock.NewTimer(k.m.o.RetentionInterval)
	defer again.Stop()
	for {
		select {
		case <-k.quit:
			return
		case <-k.wake:
		case <-again.C():
		}
		pause := k.m.o.RetentionInterval
		if !k.tend() {
			pause = min(pause, clockRetry)
		}
		again.Reset(pause)
	}
}

// tendIfWoken does in a Manual manager what the goroutine does elsewhere.
func (k *clockKeeper) tendIfWoken() {
	select {
	case <-k.wake:
		if !k.tend() {
			k.nudge()
		}
	default:
	}
}

// tend writes down what is known of the clock, and puts off what would come too early by it. It
// reports false if that must be tried again, as on a full disk.
func (k *clockKeeper) tend() bool {
	mark := k.m.guard.Unsettled()
	saved := k.saveOrWarn()
	if mark == 0 {
		return true
	}
	if !saved {
		return false
	}
	// The crash that comes here leaves a step in the file that is not settled: the next start begins
	// with it. Without that in the file, it would not know what was put off already.
	everywhere, isDone := true, true
	for _, p := range k.m.partitions() {
		err := p.PutOff(mark, k.quit)
		if errors.Is(err, context.Canceled) {
			return false
		}
		if err != nil {
			p.JobFailed("putting off what was scheduled while the clock was in doubt", err)
		}
		isDone = isDone && (err == nil || p.IsClosed())
		everywhere = everywhere && err == nil
	}
	if !isDone { // The step stays unsettled, which holds back only the partitions that have failed.
		return false
	}
	// A partition that is out of service comes back with the next start, and has put off nothing.
	k.m.guard.Settle(mark, everywhere && !k.m.hasOffline())
	k.saveOrWarn()
	k.m.wakeSchedules()
	return true
}

// save makes durable what the guard knows. Without a bound there is nothing to know: a file of an
// earlier start would only be wrong one day.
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
		return fmt.Errorf("write down what is known of the clock: %w", err)
	}
	return nil
}

func (k *clockKeeper) saveOrWarn() (saved bool) {
	err := k.save()
	if err != nil {
		k.m.o.Logger.Warn("the next start compares the clock with an older time", zap.Error(err))
	}
	return err == nil
}
