package partition

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// Queues connects the partitions of a node to its share groups, which open later.
type Queues struct {
	// Floors lists the partitions that need timer.Schedule.BeginFloor, and Tidying those that need
	// TakeRisen.
	Floors, Tidying *Worklist

	// isExpected means that Attach will be called. Until then, any partition may have a queue.
	isExpected bool
	groups     atomic.Pointer[ShareGroups]
}

// ShareGroups tells whether a node has share groups.
type ShareGroups struct {
	// Exist must not block. It may return true until Loaded is closed.
	Exist  func() bool
	Loaded <-chan struct{} // nil if Exist does not depend on it
}

// NewQueues returns the Queues of a node. isExpected means that the node will serve share groups.
func NewQueues(isExpected bool) *Queues {
	return &Queues{Floors: newWorklist(), Tidying: newWorklist(), isExpected: isExpected}
}

// Attach is called when the node begins to serve share groups.
func (q *Queues) Attach(groups ShareGroups) { q.groups.Store(&groups) }

func (q *Queues) areServed() bool { return q != nil && (q.isExpected || q.groups.Load() != nil) }

func (q *Queues) exist() bool {
	if !q.areServed() {
		return false
	}
	groups := q.groups.Load()
	return groups == nil || groups.Exist()
}

func (q *Queues) needFloor(p *Partition) {
	if q.areServed() {
		q.Floors.Add(p)
	}
}

func (q *Queues) needTidying(p *Partition) {
	if q.areServed() {
		q.Tidying.Add(p)
	}
}

// loadWaitMax bounds awaitLoaded.
const loadWaitMax = 2 * time.Second

// awaitLoaded keeps a node without share groups from storing a cutoff just after its start, which
// would make older versions refuse its directory.
func (q *Queues) awaitLoaded(ctx context.Context) {
	groups := q.groups.Load()
	if groups != nil && groups.Loaded != nil && !task.IsClosed(groups.Loaded) {
		ctx, cancel := context.WithTimeout(ctx, loadWaitMax)
		defer cancel()
		select {
		case <-groups.Loaded:
		case <-ctx.Done():
		}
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
