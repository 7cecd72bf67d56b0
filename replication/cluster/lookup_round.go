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
// separately: see remote.askSeparately.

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

// roundPart has the lookups of one batch for one broker. encoded may have their encoding.
type roundPart struct {
	node    int32
	lookups []topicLookup
	encoded []byte
}

// roundPlan has a part for each broker that a batch asks. The first is for the local one.
type roundPlan []roundPart

func (plan roundPlan) index(node int32) int {
	return slices.IndexFunc(plan, func(p roundPart) bool { return p.node == node })
}

// partFor returns the index of a broker's part, and adds one if there is none.
func (plan *roundPlan) partFor(node int32) int {
	if i := plan.index(node); i >= 0 {
		return i
	}
	*plan = append(*plan, roundPart{node: node})
	return len(*plan) - 1
}

// roundReply is the outcome of a roundPart. first is the place of its lookups in the round.
// response is nil after an error, and if the broker has refused the round.
type roundReply struct {
	response *roundResponse
	first    int
	err      error
}

func (r roundReply) standing(id metadata.ReplicaGroupID) (s raftgroup.Standing) {
	if r.response != nil {
		s = r.response.Standings[id]
	}
	return s
}

// exchange returns a reply for each part.
func (rs *rounds) exchange(ctx context.Context, plan roundPlan) []roundReply {
	shares := rs.join(plan[1:])
	defer rs.leave()
	replies := make([]roundReply, len(plan))
	replies[0].response = rs.b.respondTo(plan[0].lookups)
	for i, s := range shares {
		response, err := rs.wait(ctx, s.round)
		replies[1+i] = roundReply{response, s.index, err}
	}
	return replies
}

// join adds each part to the next round for its broker. The caller must then call leave.
func (rs *rounds) join(parts []roundPart) []share {
	for i := range parts {
		if p := &parts[i]; p.encoded == nil {
			for _, q := range p.lookups {
				p.encoded = q.appendTo(p.encoded)
			}
		}
	}
	shares, mu := make([]share, len(parts)), &rs.mu
	mu.Lock()
	mu.lookups++
	mu.joined++
	isDue := max(mu.lookups, mu.sent) < crowdMin
	for i, p := range parts {
		r := mu.next[p.node]
		if r == nil {
			r = &round{call: roundMethod.newCall(rs.b, p.node)}
			mu.next[p.node] = r
		}
		shares[i], r.request.Data = share{r, r.lookups}, append(r.request.Data, p.encoded...)
		r.lookups += len(p.lookups)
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
		r.call.send(roundMethod.Name, roundMethod.Timeout, &r.request)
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

// askAllInRounds returns a result for each of r.others. It is nil for a Raft group that could not
// respond at once, or whose leader is not confirmed.
func (r *remote) askAllInRounds(
	ctx context.Context, l *recordid.Lookup,
) ([]*recordid.LookupResult, error) {
	v, plan := r.b.View(), append(make(roundPlan, 0, 8), roundPart{node: r.b.o.Node})
	for _, id := range r.others {
		if node := v.Leadership(id).Node; node != topology.NoNode {
			plan.partFor(node)
		}
	}
	lookups := []topicLookup{r.lookupIn(l, r.others...)}
	encoded := lookups[0].appendTo(nil)
	for i := range plan {
		plan[i].lookups, plan[i].encoded = lookups, encoded
	}
	responses, indexes := make([]*roundResponse, 0, len(plan)), make([]int, 0, len(plan))
	for _, reply := range r.b.rounds.exchange(ctx, plan) {
		if reply.err != nil {
			return nil, reply.err
		}
		if reply.response != nil {
			responses, indexes = append(responses, reply.response), append(indexes, reply.first)
		}
	}
	return confirmedResults(r.others, responses, indexes), nil
}

func (r *remote) lookupIn(l *recordid.Lookup, groups ...metadata.ReplicaGroupID) topicLookup {
	return topicLookup{r.topic.ID, len(r.topic.Partitions), groups, l}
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
	siblings, r, err := b.siblingsOf(q.topic, q.partitions, id)
	if err != nil {
		return nil
	}
	return r.respond(q.lookup, func(l *recordid.Lookup) *recordid.LookupResult {
		return siblings.TryLookup(l, term)
	})
}
