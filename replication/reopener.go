package replication

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// reopenInterval is the interval between attempts to open offline partitions. An attempt stops at
// the first resource shortage, which would affect the other partitions too.
const reopenInterval = time.Second

// reopener retries partitions that failed to open because of a full disk, too few file descriptors
// or a read error. A corrupt partition stays offline until the next start. The reopener runs one
// goroutine, which the Manager owns.
type reopener struct {
	m        *Manager
	wake     task.Signal
	tasks    *task.Group
	reported int // number of partitions logged as offline; owned by the goroutine
}

func newReopener(m *Manager) *reopener {
	return &reopener{m: m, wake: task.NewSignal(), tasks: task.NewGroup()}
}

// request asks for an attempt to open the offline partitions. It never blocks.
func (r *reopener) request() { r.wake.Notify() }

func (r *reopener) start() {
	if r.m.o.Manual {
		return
	}
	r.request() // Open may have left partitions offline.
	r.tasks.Loop(r.m.o.Clock, task.UntilWoken, r.wake, func() time.Duration {
		if r.reopen() {
			return task.UntilWoken
		}
		return reopenInterval
	})
}

// slotRef identifies a partition that has to be reopened.
type slotRef struct {
	topic metadata.TopicID
	index int32
	// isUnreadable is true if a read error is the cause.
	isUnreadable bool
}

// reopen tries to open the offline partitions, and reports whether none is left to retry. It logs
// once that partitions are offline, and once that all are back.
func (r *reopener) reopen() (done bool) {
	missing, cause := r.missing()
	if len(missing) > 0 && r.reported == 0 {
		r.m.o.Logger.Warn("partitions are offline because disk space or file descriptors have run out,"+
			" or reads fail; they are opened as soon as possible",
			zap.Int("partitions", len(missing)), zap.Error(cause))
		r.reported = len(missing)
	}
	done = true
	for _, at := range missing {
		if task.IsClosed(r.tasks.Done()) {
			return true
		}
		if !r.m.reopenSlot(at) {
			if done = false; !at.isUnreadable { // A read error may affect only this partition.
				return false
			}
		}
	}
	if !done {
		return false
	}
	if r.reported > 0 {
		r.m.o.Logger.Info("partitions that were offline because of a full disk, too few file "+
			"descriptors or read errors are open again",
			zap.Int("partitions", r.reported))
		r.reported = 0
	}
	return true
}

// missing lists the partitions that failed to open with a transient error, and returns one of those
// errors.
func (r *reopener) missing() (all []slotRef, cause error) {
	r.m.mu.RLock()
	defer r.m.mu.RUnlock()
	for id, slots := range r.m.mu.slots {
		for i, s := range slots {
			if s.needsReopen() {
				all, cause = append(all, slotRef{id, int32(i), log.IsReadError(s.offline)}), s.offline
			}
		}
	}
	return all, cause
}

// reopenSlot opens an offline partition. It returns false if it must be retried. A partition that
// turns out to be corrupt stays offline.
func (m *Manager) reopenSlot(at slotRef) bool {
	m.admin.Lock() // Prevent a concurrent deletion of the topic.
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
		release, ok := s.partition.TryBlockPropagation()
		if !ok {
			return false // Propagation may be waiting for disk space, and freeing space needs admin.
		}
		defer release()
		others = append(others, s.partition)
	}
	siblings := slots[at.index].siblings
	release, ok := siblings.TryHold()
	if !ok {
		return false // The holder may be waiting for admin.
	}
	defer release()
	s := m.openSlot(t, at.index, partition.Spec{Siblings: siblings})
	slots[at.index] = s
	linkSiblings(slots)
	if p := s.partition; p != nil {
		// As at startup, propagate before the first delivery. Another partition may have cancelled or
		// replaced records that are pending here.
		m.propagateAtStart(append(others, p)...)
		p.Start()
		// The partition may have been created while the topic was paused.
		m.pauseNewPartitions(others, []*partition.Partition{p})
	}
	m.putIntoService(at, s)
	return !s.needsReopen()
}

// putIntoService publishes the slot of a reopened partition. It then checks whether the partition
// has already failed, because takeOffline could not find the slot before.
func (m *Manager) putIntoService(at slotRef, s slot) {
	m.mu.Lock()
	m.mu.slots[at.topic][at.index] = s
	m.mu.Unlock()
	if s.partition != nil {
		m.takeOffline(s.partition)
	}
}
