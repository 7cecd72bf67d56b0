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

	isServed  bool
	forwarder atomic.Pointer[Forwarder]
}

// NewQueues returns the Queues of a node. isServed means that the node will serve share groups.
func NewQueues(isServed bool) *Queues {
	return &Queues{
		FirstFloors: newWorklist(), Floors: newWorklist(), Tidying: newWorklist(),
		Recalls: newWorklist(), isServed: isServed,
	}
}

// areServed returns false if no share group can ever get a job that is delivered now.
func (q *Queues) areServed() bool { return q != nil && q.isServed }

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
