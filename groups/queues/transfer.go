package queues

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// A leader change releases the record locks of Kafka's clients, which drop their acknowledgements
// for the old leader. Before a planned leadership transfer, the leader therefore stops delivering
// records and waits until the acquired records are acknowledged.
const (
	// acknowledgementWaitMax limits the wait for acknowledgements.
	acknowledgementWaitMax = 3 * time.Second
	// transferPause is how long delivery stays paused after the wait. It is longer than Raft's timeout
	// for a leadership transfer.
	transferPause = 1500 * time.Millisecond
	// transferCooldown is the minimum time between two pauses in one term. It keeps an unstable
	// preferred leader from stalling the queue.
	transferCooldown = 8 * time.Second
)

// transfer identifies a planned leadership transfer by Raft group and term.
type transfer struct {
	group metadata.ReplicaGroupID
	term  raftgroup.Term
}

// transfers tracks the leadership transfers that this broker is preparing. Each entry is removed
// after transferCooldown.
type transfers struct {
	tasks *task.Group

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		isReady map[transfer]bool
	}
}

func newTransfers() *transfers {
	t := &transfers{tasks: task.NewGroup()}
	t.mu.isReady = map[transfer]bool{}
	return t
}

// PrepareShutdown permanently stops delivering records, and waits up to acknowledgementWaitMax for
// outstanding acknowledgements. The server must keep serving clients during the call.
func (n *Node) PrepareShutdown() {
	n.awaitAcknowledgements(n.QuiesceForShutdown)
	n.Drain()
}

func (n *Node) awaitAcknowledgements(quiesce func(context.Context)) {
	ctx, cancel := context.WithTimeout(n.transfers.tasks.Context(), acknowledgementWaitMax)
	defer cancel()
	quiesce(ctx)
	if ctx.Err() != nil {
		n.o.Logger.Info("giving up leadership while share group members still hold records; those"+
			" of Kafka clients will be delivered again", zap.Duration("waited", acknowledgementWaitMax))
	}
}

// prepareTransfer is a cluster.TransferHook. The first call for a term starts the pause in the
// background. It reports whether the transfer may proceed.
func (n *Node) prepareTransfer(id metadata.ReplicaGroupID, term raftgroup.Term) bool {
	t, key := n.transfers, transfer{id, term}
	t.mu.Lock()
	defer t.mu.Unlock()
	if task.IsClosed(t.tasks.Done()) || id == metadata.MetadataGroup {
		return true
	}
	isReady, isKnown := t.mu.isReady[key]
	if !isKnown {
		t.mu.isReady[key] = false
		t.tasks.Go(func() { n.pauseForTransfer(key) })
	}
	return isReady
}

func (n *Node) pauseForTransfer(key transfer) {
	t := n.transfers
	isInGroup := func(p share.Partition) bool {
		topic := n.o.Replicas.Image().TopicByID(metadata.TopicID(p.Topic))
		return topic != nil && int(p.Index) < len(topic.Partitions) &&
			topic.Partitions[p.Index].Group == key.group
	}
	var resume func()
	n.awaitAcknowledgements(func(ctx context.Context) { resume = n.Quiesce(ctx, isInGroup) })
	t.mu.Lock()
	t.mu.isReady[key] = true
	t.mu.Unlock()
	task.Sleep(n.o.Replicas.Clock(), transferPause, t.tasks.Done())
	resume()
	task.Sleep(n.o.Replicas.Clock(), transferCooldown, t.tasks.Done())
	t.mu.Lock()
	delete(t.mu.isReady, key)
	t.mu.Unlock()
}
