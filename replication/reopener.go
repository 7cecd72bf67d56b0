package replication

import (
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// reopenPause is the pause between two tries to open what is offline. One partition is tried first:
// what it lacks, the others lack as well.
const reopenPause = time.Second

// reopener opens partitions that a full disk, a lack of file descriptors or a read error has kept
// from being opened. A corrupt one stays offline until a start. One goroutine, owned by Manager.
type reopener struct {
	m    *Manager
	wake chan struct{} // capacity 1
	quit chan struct{}
	done sync.WaitGroup
	told int // how many partitions it has said are offline; by its goroutine
}

func newReopener(m *Manager) *reopener {
	return &reopener{m: m, wake: make(chan struct{}, 1), quit: make(chan struct{})}
}

// want says that there may be something to open. It never blocks.
func (r *reopener) want() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *reopener) start() {
	if r.m.o.Manual {
		return
	}
	r.want() // for what Open has left
	// Stopped and waited for by stop.
	r.done.Go(r.run)
}

func (r *reopener) stop() {
	close(r.quit)
	r.done.Wait()
}

func (r *reopener) run() {
	again := r.m.o.Clock.NewTimer(reopenPause)
	again.Stop()
	defer again.Stop()
	for {
		select {
		case <-r.quit:
			return
		case <-r.wake:
		case <-again.C():
		}
		if !r.reopen() {
			again.Reset(reopenPause)
		}
	}
}

// place is where a partition is missing.
type place struct {
	topic metadata.TopicID
	index int32
	// isUnreadable says that a read error is the cause.
	isUnreadable bool
}

// reopen opens what it can, and reports whether nothing is left to be opened. It says once that
// partitions are offline, and once that all are back.
func (r *reopener) reopen() (done bool) {
	missing, why := r.missing()
	if len(missing) > 0 && r.told == 0 {
		r.m.o.Logger.Warn("partitions are offline because disk space or file descriptors have run out,"+
			" or reads fail; they are opened as soon as possible",
			zap.Int("partitions", len(missing)), zap.Error(why))
		r.told = len(missing)
	}
	done = true
	for _, at := range missing {
		select {
		case <-r.quit:
			return true
		default:
		}
		if !r.m.reopenSlot(at) {
			if done = false; !at.isUnreadable { // A read error may be of that one partition.
				return false
			}
		}
	}
	if !done {
		return false
	}
	if r.told > 0 {
		r.m.o.Logger.Info("partitions that were offline for want of space or file handles are open again",
			zap.Int("partitions", r.told))
		r.told = 0
	}
	return true
}

// missing lists the partitions that were not opened for a reason that may have passed.
func (r *reopener) missing() (all []place, why error) {
	r.m.mu.RLock()
	defer r.m.mu.RUnlock()
	for id, slots := range r.m.mu.slots {
		for i, s := range slots {
			if s.isMissing() {
				all, why = append(all, place{id, int32(i), log.IsReadError(s.offline)}), s.offline
			}
		}
	}
	return all, why
}

// reopenSlot opens a partition that is offline. It is false if that is to be tried again. One that
// turns out to be damaged stays offline for that.
func (m *Manager) reopenSlot(at place) bool {
	m.admin.Lock() // The topic may be deleted meanwhile.
	defer m.admin.Unlock()
	t := m.store.Image().TopicByID(at.topic)
	if t == nil {
		return true
	}
	m.mu.RLock()
	slots := slices.Clone(m.mu.slots[at.topic])
	m.mu.RUnlock()
	var others []*partition.Partition
	for _, s := range slots {
		if s.partition == nil {
			continue
		}
		release, ok := s.partition.TryHoldTelling()
		if !ok {
			return false // That may wait for a full disk, and admin is what makes room on it.
		}
		defer release()
		others = append(others, s.partition)
	}
	siblings := slots[at.index].siblings
	release, ok := siblings.TryHold()
	if !ok {
		return false // Whoever holds it may wait for admin.
	}
	defer release()
	s := m.openSlot(t, at.index, partition.Spec{Siblings: siblings})
	slots[at.index] = s
	introduce(slots)
	if p := s.partition; p != nil {
		// Before it delivers anything, as at a start: what it has may have ended in another one.
		m.tellAgain(append(others, p)...)
		p.Start()
		// It may have been made while the topic was paused.
		m.pauseNewcomers(others, []*partition.Partition{p})
	}
	m.putIntoService(at, s)
	return !s.isMissing()
}

// putIntoService shows a partition that has come back. It may have failed before anybody could find
// it.
func (m *Manager) putIntoService(at place, s slot) {
	m.mu.Lock()
	m.mu.slots[at.topic][at.index] = s
	m.mu.Unlock()
	if s.partition != nil {
		m.takeOffline(s.partition)
	}
}
