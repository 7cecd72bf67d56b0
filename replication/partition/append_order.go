package partition

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A pause or an open transaction holds the records that are due at once, and lets plain records
// pass. Holding those too would take away their offsets, and their place in the transaction. This
// file shows such batches to the share groups, which report who breaks a queue's order.

// Hold identifies a pause, or an open transaction with scheduled records.
type Hold struct {
	Partition metadata.PartitionNumber
	Producer  batch.ProducerID // batch.NoProducerID for a pause
	// Instance differs between two holds with the same other fields, if the first has held a record.
	Instance int64
}

// HeldBatch is a new batch that was appended during a hold.
type HeldBatch struct {
	Hold
	Topic string
	Batch batch.Batch
	Names batch.ControlNames
	Now   clock.UnixMs
	Owner staging.Owner
}

// OrderWatcher watches the topics whose queues order jobs by key. Its methods must not block.
type OrderWatcher interface {
	// IsOrdered may run with Partition.mu held.
	IsOrdered(topic string) bool
	// WatchOrder must not keep the batch.
	WatchOrder(HeldBatch)
}

// SetOrderWatcher sets the watcher of all partitions. It may be called at any time.
func (n *Node) SetOrderWatcher(w OrderWatcher) { n.orderWatcher.Store(&w) }

// watcherOf returns nil unless a queue orders the jobs of the topic.
func (n *Node) watcherOf(topic string) OrderWatcher {
	if w := n.orderWatcher.Load(); w != nil && (*w).IsOrdered(topic) {
		return *w
	}
	return nil
}

// watchOrder is called after an append.
func (p *Partition) watchOrder(b batch.Batch, st *appendState) {
	isPaused := p.IsPaused()
	if !st.isAllNew || !isPaused && !b.IsTransactional() {
		return
	}
	w := p.node.watcherOf(p.topic)
	if w == nil {
		return
	}
	hold, isHeld := p.holdOf(b.ProducerID(), isPaused)
	if isHeld {
		w.WatchOrder(HeldBatch{
			Hold: hold, Topic: p.topic, Batch: b, Names: validator.ControlNames(st.cfg),
			Now: clock.ToMs(p.node.Clock.Now()), Owner: st.options.Owner,
		})
	}
}

func (p *Partition) holdOf(id batch.ProducerID, isPaused bool) (_ Hold, isHeld bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isPaused { // A resume delivers the held records, so the next pause has a later delivery.
		return Hold{p.number, batch.NoProducerID, int64(p.mu.lastDeliveryMs)}, true
	}
	first, _, isHeld := p.mu.producerState.TxnStaged.Next(id)
	return Hold{p.number, id, int64(first)}, isHeld
}

// keepOrderLocked keeps a producer's next plain record behind the due records that its commit has
// just released. Only an ordered queue is worth that wait.
func (p *Partition) keepOrderLocked(r *releasedBatch, end batch.Offset) {
	gate := p.mu.producerState.Gate(r.batch.ProducerID())
	if gate != nil && r.info.DueNow > 0 && p.node.watcherOf(p.topic) != nil {
		gate.Track(progress.Staging, end, true)
	}
}
