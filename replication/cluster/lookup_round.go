package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// This file combines ID lookups. A round is one RPC with the lookups of all batches, connections
// and topics that have collected for a broker. Its response has the results of all Raft groups that
// the broker leads, and the standings of its members, from which the caller confirms the leaders. A
// round never waits for a lock or a commit. What it leaves open is asked of each Raft group
// separately: see remote.Lookup.

const (
	// roundBytesMax is the size at which a round is sent without lingering.
	roundBytesMax = 16 << 10
	// With crowdMin lookups in progress or in the last rounds, the next rounds linger. Fewer lookups
	// would not repay the delay.
	crowdMin = 3
	// Rounds linger for lingerFactor times their usual time in queues, but at most for lingerMax.
	lingerFactor, lingerMax = 4, 8 * time.Millisecond
)

// roundTrips estimates how long rounds wait for busy brokers. Lingering saves work for those, but
// cannot shorten the delay of the network.
type roundTrips struct {
	mean    time.Duration // a moving average
	fastest time.Duration // rises slowly, in case the network changes
}

func (t *roundTrips) add(took time.Duration) {
	took = min(took, t.fastest+lingerMax)
	t.mean += (took - t.mean) / 8
	t.fastest = min(took, t.fastest+(took-t.fastest)/1024)
}

func (t *roundTrips) linger() time.Duration {
	return min(lingerFactor*max(t.mean-t.fastest, 0), lingerMax)
}

var roundMethod = Method[Bulk, *roundResponse]{
	Name: "look up IDs", CheckResponse: validRoundResponse,
}

// rounds collects the lookups for other brokers. A lookup joins only a round that has not been
// sent, because the response must be read after the batch has locked its IDs.
type rounds struct {
	b  *Broker
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		next map[int32]*round // the unsent round for each broker; BrokersMax bounds it
		// lookups counts the batches that wait for rounds, joined those in next, and sent those in the
		// last rounds.
		lookups, joined, sent int
		isLingering           bool // a goroutine is about to send next
		trips                 roundTrips
	}
}

// round is one call of roundMethod. Until it is sent, rounds.mu guards it.
type round struct {
	request Bulk // encoded topicLookups
	lookups int
	sentAt  time.Duration
	call    *Call[*roundResponse]

	decode   sync.Once
	response *roundResponse // nil if the broker has refused the round
}

// share is the place of one lookup in a round.
type share struct {
	round *round
	index int
}

// join adds an encoded lookup to the next round for each of the brokers. The caller must then call
// leave.
func (rs *rounds) join(nodes []int32, lookup []byte) []share {
	shares, mu := make([]share, len(nodes)), &rs.mu
	mu.Lock()
	mu.lookups++
	mu.joined++
	isDue := max(mu.lookups, mu.sent) < crowdMin
	for i, node := range nodes {
		r := mu.next[node]
		if r == nil {
			r = &round{call: roundMethod.newCall(rs.b, node)}
			mu.next[node] = r
		}
		shares[i], r.request.Data = share{r, r.lookups}, append(r.request.Data, lookup...)
		r.lookups++
		isDue = isDue || len(r.request.Data) >= roundBytesMax
	}
	lingers, linger := !isDue && !mu.isLingering, mu.trips.linger()
	mu.isLingering = mu.isLingering || lingers
	mu.Unlock()
	if isDue {
		rs.send()
	} else if lingers {
		rs.b.spawn(func() { rs.sendAfter(linger) }) // If the broker is closed, all waits end.
	}
	return shares
}

func (rs *rounds) leave() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.mu.lookups--
}

func (rs *rounds) sendAfter(linger time.Duration) {
	if rs.b.o.Await == nil { // A simulation runs this function at the broker's next step.
		_ = rs.b.pause(rs.b.ctx, linger)
	}
	rs.mu.Lock()
	rs.mu.isLingering = false
	rs.mu.Unlock()
	rs.send()
}

// send sends the rounds for all brokers together, so that their batches also share a commit.
func (rs *rounds) send() {
	rs.mu.Lock()
	all := rs.mu.next
	rs.mu.next, rs.mu.sent, rs.mu.joined = map[int32]*round{}, rs.mu.joined, 0
	rs.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(all)) {
		r := all[node]
		_, r.sentAt = rs.b.o.Clock.Read()
		roundMethod.send(r.call, &r.request)
	}
}

// wait returns the round's response. Both results are nil if the broker has responded with an
// error.
func (rs *rounds) wait(ctx context.Context, r *round) (*roundResponse, error) {
	if err := rs.b.wait(ctx, r.call.Done(), 2*callTimeout); err != nil {
		return nil, err
	}
	if r.call.pending.response == nil {
		return nil, r.call.Err()
	}
	r.decode.Do(func() {
		r.response, _ = r.call.result()
		_, now := rs.b.o.Clock.Read()
		rs.mu.Lock()
		defer rs.mu.Unlock()
		rs.mu.trips.add(now - r.sentAt)
	})
	return r.response, nil
}

// lookUpInRounds returns a result for each of r.others. It is nil for a Raft group that could not
// respond at once, or whose leader is not confirmed.
func (r *remote) lookUpInRounds(
	ctx context.Context, l *recordid.Lookup,
) ([]*recordid.LookupResult, error) {
	q := topicLookup{r.topic.ID, len(r.topic.Partitions), r.others, l}
	v, nodes := r.b.View(), append(make([]int32, 0, 8), r.b.o.Node)
	for _, id := range r.others {
		if node := v.Leadership(id).Node; node != topology.NoNode && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	shares := r.b.rounds.join(nodes[1:], q.appendTo(nil))
	defer r.b.rounds.leave()
	responses := append(make([]*roundResponse, 0, len(nodes)), r.b.respondTo([]topicLookup{q}))
	indexes := make([]int, 1, len(nodes))
	for _, s := range shares {
		response, err := r.b.rounds.wait(ctx, s.round)
		if err != nil {
			return nil, err
		}
		if response != nil {
			responses, indexes = append(responses, response), append(indexes, s.index)
		}
	}
	return confirmedResults(r.others, responses, indexes), nil
}

// confirmedResults returns for each Raft group the result of its confirmed leader, or nil. indexes
// has the place of the lookup in each round.
func confirmedResults(
	groups []metadata.ReplicaGroupID, responses []*roundResponse, indexes []int,
) []*recordid.LookupResult {
	all := make([]*recordid.LookupResult, len(groups))
	standings := make([]raftgroup.Standing, len(responses))
	for i, id := range groups {
		for k, response := range responses {
			standings[k] = response.Standings[id]
		}
		for k, s := range standings {
			if s.IsConfirmedBy(standings) {
				all[i] = responses[k].resultOf(indexes[k], id)
			}
		}
	}
	return all
}

// respondTo runs the lookups of a round in the Raft groups that this broker leads.
func (b *Broker) respondTo(lookups []topicLookup) *roundResponse {
	response := &roundResponse{Standings: standings{}}
	for i, q := range lookups {
		for _, id := range q.groups {
			s, isRead := response.Standings[id]
			if m := b.Member(id); !isRead && m != nil && m.Group() != nil {
				s = m.Group().Standing()
				response.Standings[id] = s
			}
			if len(s.Voters) == 0 {
				continue
			}
			if found := b.tryLookup(q, id, s.Term); found == nil || !found.IsEmpty() {
				response.Findings = append(response.Findings, finding{i, id, found})
			}
		}
	}
	return response
}

// tryLookup returns nil after any error, which the separate lookup will report or wait out.
func (b *Broker) tryLookup(
	q topicLookup, id metadata.ReplicaGroupID, term raftgroup.Term,
) *recordid.LookupResult {
	siblings, err := b.siblingsOf(q.topic, q.partitions, id)
	if err != nil {
		return nil
	}
	return siblings.TryLookup(q.lookup, term)
}
