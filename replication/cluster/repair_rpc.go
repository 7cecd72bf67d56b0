package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// What brokers ask of each other for a repair.

type (
	// batchesRequest asks for the intact batches of a log from an offset on.
	batchesRequest struct {
		Group metadata.ReplicaGroupID `json:"Group"`
		Log   logID                   `json:"Log"`
		From  log.Offset              `json:"From"`
	}
	// verifyRequest asks a broker to check all its logs of a group. The response says whether it has
	// done so lately and found them intact.
	verifyRequest struct {
		Group metadata.ReplicaGroupID `json:"Group"`
	}
)

var (
	// A log that is not open is read from the start of a segment, which takes a while.
	batchesVerb = Verb[batchesRequest, []byte]{Name: "batches", Patience: 15 * time.Second}
	verifyVerb  = Verb[verifyRequest, bool]{Name: "verify"}
)

const (
	// responseBytes is the size at which a response with batches ends.
	responseBytes = 1 << 20
	// intactFor is how long a broker reports a verification, and sourceIntactFor how long the one
	// that has asked relies on it.
	intactFor, sourceIntactFor = 3 * repairPauseMax, time.Hour
	// refusalsMax is after how many refused requests a source with an older version counts as
	// verified, because it cannot verify.
	refusalsMax = 3
)

func (b *Broker) serveRepairs() {
	b.repairs.mu.Lock()
	b.repairs.mu.asked = map[metadata.ReplicaGroupID]bool{}
	b.repairs.mu.intactUntil = map[metadata.ReplicaGroupID]ticks{}
	b.repairs.mu.Unlock()
	b.repairs.work = map[*runner]*repairWork{}
	batchesVerb.Serve(b, b.serveBatches)
	verifyVerb.Serve(b, b.serveVerify)
}

// serveBatches reads the files, so it also works for a member that is damaged.
func (b *Broker) serveBatches(_ context.Context, q *batchesRequest) ([]byte, error) {
	for _, l := range b.logsOf(q.Group) {
		if l.id != q.Log || l.id == ownLogID || q.From < 0 {
			continue
		}
		batches, err := l.Copy(q.From, responseBytes)
		if len(batches) > 0 {
			err = nil
		}
		return batches, err
	}
	return nil, fmt.Errorf("it has no such log in group %d", q.Group)
}

// fetchBatches returns the batches of the first of some brokers that has any.
func (b *Broker) fetchBatches(nodes []int32, q *batchesRequest) []byte {
	for _, node := range nodes {
		if batches, err := batchesVerb.Ask(b.life, b, node, q); err == nil && len(batches) > 0 {
			return batches
		}
	}
	return nil
}

// peersIn returns the other brokers of a group that are up.
func (b *Broker) peersIn(id metadata.ReplicaGroupID) (nodes []int32) {
	if g := b.store.Image().ReplicaGroup(id); g != nil {
		for _, m := range g.Members {
			if m.Node != b.o.Node && b.hears(m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
	}
	return nodes
}

func (b *Broker) serveVerify(_ context.Context, q *verifyRequest) (bool, error) {
	r := b.runnerOf(q.Group)
	if r == nil {
		return false, errors.New("it is no member of that group")
	}
	if r.Status().Condition >= group.Copying { // It lacks bytes, or checks its logs anyway.
		return false, nil
	}
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	if b.now() < b.repairs.mu.intactUntil[q.Group] {
		return true, nil
	}
	b.repairs.mu.asked[q.Group] = true
	b.repairs.nudge()
	return false, nil
}

func (b *Broker) isAskedToVerify(id metadata.ReplicaGroupID) bool {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	return b.repairs.mu.asked[id]
}

// noteIntact ends a verification.
func (b *Broker) noteIntact(id metadata.ReplicaGroupID) {
	b.repairs.mu.Lock()
	defer b.repairs.mu.Unlock()
	if b.repairs.mu.asked[id] {
		delete(b.repairs.mu.asked, id)
		b.repairs.mu.intactUntil[id] = b.now() + ticksIn(intactFor)
	}
}

// sourceCheck is what is known about the replicas from which a member could be rebuilt.
type sourceCheck struct {
	intactUntil ticks
	refusals    int // in a row
}

func (c *sourceCheck) isIntact(now ticks) bool { return now < c.intactUntil }

// checkSources asks the other members to verify their logs. That also makes them repair what keeps
// them from serving batches. The response of a member that is known to lag does not count.
func (b *Broker) checkSources(id metadata.ReplicaGroupID, c *sourceCheck) {
	inSync := b.View().Leadership(id).InSync
	var isIntact, hasResponse, hasRefusal bool
	for _, node := range b.peersIn(id) {
		call := verifyVerb.Begin(b, node, &verifyRequest{id})
		ok, err := call.Wait(b.life)
		if len(inSync) == 0 || slices.Contains(inSync, node) {
			isIntact, hasResponse = isIntact || ok, hasResponse || err == nil
			hasRefusal = hasRefusal || call.isRefusedByOlderVersion()
		}
	}
	if c.refusals++; hasResponse || !hasRefusal {
		c.refusals = 0
	}
	if isIntact || c.refusals >= refusalsMax {
		c.intactUntil = b.now() + ticksIn(sourceIntactFor)
	}
}
