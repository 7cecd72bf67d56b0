package partition

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Queues connects the partitions of a node to its share groups, which open later.
type Queues struct {
	// FirstFloors and Floors list the partitions that need timer.Schedule.BeginFloor, at once and
	// again. Tidying lists those that need TakeRisen, and Recalls those that need BeginRecall.
	FirstFloors, Floors, Tidying, Recalls *Worklist

	// isExpected means that Attach will be called. Until then, any partition may have a queue.
	isExpected bool
	hasGroups  atomic.Pointer[func() bool]
	forwarder  atomic.Pointer[Forwarder]
}

// NewQueues returns the Queues of a node. isExpected means that the node will serve share groups.
func NewQueues(isExpected bool) *Queues {
	return &Queues{
		FirstFloors: newWorklist(), Floors: newWorklist(), Tidying: newWorklist(),
		Recalls: newWorklist(), isExpected: isExpected,
	}
}

// Attach is called when the node begins to serve share groups. hasGroups must not block, and
// returns false only if there is none.
func (q *Queues) Attach(hasGroups func() bool) { q.hasGroups.Store(&hasGroups) }

func (q *Queues) areServed() bool { return q != nil && (q.isExpected || q.hasGroups.Load() != nil) }

func (q *Queues) exist() bool {
	if !q.areServed() {
		return false
	}
	hasGroups := q.hasGroups.Load()
	return hasGroups == nil || (*hasGroups)()
}

func (q *Queues) needFloor(p *Partition, isFirst bool) {
	switch {
	case !q.areServed():
	case isFirst:
		q.FirstFloors.Add(p)
	default:
		q.Floors.Add(p)
	}
}

func (q *Queues) needTidying(p *Partition) {
	if q.areServed() {
		q.Tidying.Add(p)
	}
}

// Worklist is a set of partitions that wait for one goroutine.
type Worklist struct {
	// Added is signaled after a partition was added.
	Added task.Signal

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		parts map[*Partition]struct{}
	}
}

func newWorklist() *Worklist {
	w := &Worklist{Added: task.NewSignal()}
	w.mu.parts = map[*Partition]struct{}{}
	return w
}

// Add adds a partition.
func (w *Worklist) Add(p *Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.parts[p] = struct{}{}
	w.Added.Notify()
}

// Take empties the set, and returns the partitions that are still open.
func (w *Worklist) Take() []*Partition {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer clear(w.mu.parts)
	return slices.DeleteFunc(slices.Collect(maps.Keys(w.mu.parts)),
		func(p *Partition) bool { return p.closed.Load() })
}
