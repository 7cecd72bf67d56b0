package partition

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/names"
)

// Siblings is what the partitions of a topic share, so that a name means the same in all of them
// whatever partition a client chooses for it.
type Siblings struct {
	locks *names.Locks
	// parts are the topic's partitions by their index, nil where one could not be opened. It is set
	// before any of them is served; a topic with one partition needs none of this.
	parts atomic.Pointer[[]*Partition]
	// missing is one that will be there as soon as there is space or a file handle for it; nil is the
	// usual. What it has under a name cannot be known yet.
	missing atomic.Pointer[OfflineError]
	solo    *names.Solo
	// steady has one while the topic is paused, resumed, or given partitions: those must have it, too.
	// It comes before the node's admin, and its holder may wait for a full disk.
	steady chan struct{}
}

// NewSiblings returns those of a topic whose partitions are still to be opened: Set follows.
func NewSiblings() *Siblings {
	return &Siblings{
		locks: names.NewLocks(), solo: names.NewSolo(), steady: make(chan struct{}, 1),
	}
}

// Set tells who the partitions are, by their index: nil where one could not be opened. missing is
// why one is not there that will come by itself, or nil.
func (n *Siblings) Set(parts []*Partition, missing *OfflineError) {
	n.parts.Store(&parts)
	n.missing.Store(missing)
}

// Hold keeps the topic's pause and its number of partitions as they are, for others than the
// caller.
func (n *Siblings) Hold(ctx context.Context) (release func(), err error) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for another change of the topic: %w", ctx.Err())
	}
}

// TryHold is Hold for who must not wait.
func (n *Siblings) TryHold() (release func(), ok bool) {
	select {
	case n.steady <- struct{}{}:
		return func() { <-n.steady }, true
	default:
		return nil, false
	}
}

// EndSolo has all batches lock their names from now on, as a second partition is about to come, and
// waits for those that are on their way without. The caller has called Hold.
func (n *Siblings) EndSolo(ctx context.Context) error { return n.solo.End(ctx) }

// begin comes before anybody looks whether there are other partitions, for a batch that may have
// names; end when it is in its log.
func (n *Siblings) begin() (end func()) {
	if n.all() == nil && n.solo.Enter() {
		return n.solo.Leave
	}
	return func() {}
}

// await returns an error that passes while a partition is missing that may have something under a
// name: it comes back by itself, and then delivers what was replaced or cancelled meanwhile.
func (n *Siblings) await() error {
	if missing := n.missing.Load(); missing != nil {
		return fmt.Errorf("%w: partition %s may have one of the names, and is not open yet: %w",
			ErrStorage, missing.Partition, missing.Err)
	}
	return nil
}

// all returns the topic's partitions, or nil while there is only one and nobody else to ask.
func (n *Siblings) all() []*Partition {
	if mutant.On(mutant.NamesByPartition) {
		return nil
	}
	if parts := n.parts.Load(); parts != nil && (len(*parts) > 1 || n.solo.IsOver()) {
		return *parts
	}
	return nil
}
