package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// The RPC requests of a repair.

type (
	// batchesRequest asks for the intact batches of a log, starting at an offset.
	batchesRequest struct {
		Group metadata.ReplicaGroupID `json:"Group"`
		Log   logID                   `json:"Log"`
		From  log.Offset              `json:"From"`
	}
	// verifyRequest asks a broker to verify all its logs in a Raft group. The response is true if it
	// has recently done so and found them intact.
	verifyRequest struct {
		Group metadata.ReplicaGroupID `json:"Group"`
	}
)

var (
	// A log that is not open is read from the start of a segment, which takes a while.
	batchesMethod = Method[batchesRequest, []byte]{Name: "batches", Timeout: 15 * time.Second}
	verifyMethod  = Method[verifyRequest, bool]{Name: "verify"}
)

const (
	// responseBytes is the target size of a response with batches.
	responseBytes = 1 << 20
	// intactFor is how long a broker reports a successful verification. sourceIntactFor is how long
	// the requester relies on it.
	intactFor, sourceIntactFor = 3 * repairPauseMax, time.Hour
)

func (b *Broker) serveRepairs() {
	b.repairs.mu.Lock()
	b.repairs.mu.requested = map[metadata.ReplicaGroupID]bool{}
	b.repairs.mu.intactUntil = map[metadata.ReplicaGroupID]topology.Ticks{}
	b.repairs.mu.Unlock()
	b.repairs.work = map[*runner]*repairWork{}
	batchesMethod.Serve(b, b.serveBatches)
	verifyMethod.Serve(b, b.serveVerify)
}

// serveBatches reads directly from the files, so it also works on a corrupt member.
func (b *Broker) serveBatches(_ context.Context, q *batchesRequest) ([]byte, error) {
	for _, l := range b.logsOf(q.Group) {
		if l.id != q.Log || l.id == raftLogID || q.From < 0 {
			continue
		}
		batches, err := l.Copy(q.From, responseBytes)
		if len(batches) > 0 {
			err = nil
		}
		return batches, err
	}
	return nil, fmt.Errorf("no such log in replica group %d", q.Group)
}

// fetchBatches queries nodes in order and returns the first non-empty response.
func (b *Broker) fetchBatches(nodes []int32, q *batchesRequest) []byte {
	for _, node := range nodes {
		if batches, err := batchesMethod.At(b.ctx, b.peers, node, q); err == nil && len(batches) > 0 {
			return batches
		}
	}
	return nil
}

// peersIn returns the other live brokers of a Raft group.
func (b *Broker) peersIn(id metadata.ReplicaGroupID) (nodes []int32) {
	if g := b.store.Image().ReplicaGroup(id); g != nil {
		for _, m := range slices.Concat(g.Members, g.Leaving) {
			if m.Node != b.o.Node && b.isAlive(m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}

func (b *Broker) serveVerify(_ context.Context, q *verifyRequest) (bool, error) {
	r := b.runnerOf(q.Group)
	if r == nil {
		return false, errors.New("this broker is not a member of the replica group")
	}
	if r.Status().Condition >= raftgroup.Copying {
		// A member that is Copying or worse lacks data or is under repair.
		return false, nil
	}
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	if b.now() < b.repairs.mu.intactUntil[q.Group] {
		return true, nil
	}
	b.repairs.mu.requested[q.Group] = true
	b.repairs.signal()
	return false, nil
}

func (b *Broker) isVerifyRequested(id metadata.ReplicaGroupID) bool {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	return b.repairs.mu.requested[id]
}

// recordIntact records the success of a requested verification.
func (b *Broker) recordIntact(id metadata.ReplicaGroupID) {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	if b.repairs.mu.requested[id] {
		delete(b.repairs.mu.requested, id)
		b.repairs.mu.intactUntil[id] = b.now() + ticksIn(intactFor)
	}
}

// sourceCheck tracks whether an intact replica exists from which a member could be rebuilt.
type sourceCheck struct {
	intactUntil topology.Ticks
}

func (c *sourceCheck) isIntact(now topology.Ticks) bool { return now < c.intactUntil }

// checkSources asks the other members to verify their logs, which also makes them repair their own
// corruption. Responses from members that are known to be outside the ISR are ignored.
func (b *Broker) checkSources(id metadata.ReplicaGroupID, c *sourceCheck) {
	inSync := b.View().Leadership(id).InSync
	isIntact := false
	for _, node := range b.peersIn(id) {
		ok, _ := verifyMethod.At(b.ctx, b.peers, node, &verifyRequest{id}) // The caller asks again.
		if ok && (len(inSync) == 0 || slices.Contains(inSync, node)) {
			isIntact = true
		}
	}
	if isIntact {
		c.intactUntil = b.now() + ticksIn(sourceIntactFor)
	}
}

// forgetVerifications drops the requests and results for Raft groups that have left this broker.
func (b *Broker) forgetVerifications() {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	maps.DeleteFunc(b.repairs.mu.requested, func(id metadata.ReplicaGroupID, _ bool) bool {
		return b.runnerOf(id) == nil
	})
	maps.DeleteFunc(b.repairs.mu.intactUntil, func(id metadata.ReplicaGroupID, _ topology.Ticks) bool {
		return b.runnerOf(id) == nil
	})
}
