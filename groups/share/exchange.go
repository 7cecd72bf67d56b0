package share

import (
	"bytes"
	"cmp"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Partition identifies a topic partition.
type Partition struct {
	Topic assignor.TopicID `json:"Topic"`
	Index int32            `json:"Index"`
}

// Compare orders by topic and index.
func (p Partition) Compare(other Partition) int {
	return cmp.Or(bytes.Compare(p.Topic[:], other.Topic[:]), cmp.Compare(p.Index, other.Index))
}

// Token is a random unique identifier, used for fencing tokens and state epochs. It is never 0.
type Token uint64

// Exchange is a request from a partition leader to a group's coordinator. It names each partition
// at most once. It may safely be duplicated, delayed or lost.
type Exchange struct {
	Claims  []Claim  `json:"Claims"`
	Changes []Change `json:"Changes"`
	// Flow is nil unless the group has limits or priorities.
	Flow *flow.Report `json:"Flow,omitempty"`
	// Holders are the IDs of workers whose locks the leader renews if they are members.
	Holders []string `json:"Holders,omitempty"`
}

// Claim asks for the state of a partition and for a new fencing token, which gives the exclusive
// right to change that state.
type Claim struct {
	Partition   Partition         `json:"Partition"`
	LeaderEpoch batch.LeaderEpoch `json:"LeaderEpoch"`
	// Number increases with each claim in a leader epoch, so that the coordinator can detect a delayed
	// claim.
	Number uint64       `json:"Number"`
	Start  batch.Offset `json:"Start"` // used if the partition has no state yet
	// LacksStart means that the leader is still searching remote storage for Start. All brokers of a
	// cluster with tiered storage know this field.
	LacksStart bool `json:"LacksStart,omitempty"`
	// PrevEpoch is set when the claim is retried after NeedsEpochEnd.
	PrevEpoch *EpochEnd `json:"Former"`
}

// EpochEnd is the end offset of a leader epoch in the current leader's log.
type EpochEnd struct {
	Epoch batch.LeaderEpoch `json:"Epoch"`
	End   batch.Offset      `json:"End"` // negative if unknown
}

// Change is an update of a partition's state by the holder of the fencing token.
type Change struct {
	Partition    Partition `json:"Partition"`
	FencingToken Token     `json:"Tenure"`
	// Serial numbers the changes of one fencing token, starting at 1. Serial 0 changes nothing and
	// only checks that the token is still valid.
	Serial uint64 `json:"Serial"`
	// IsSnapshot means that State is the full state. Otherwise State is a delta on top of the previous
	// change.
	IsSnapshot bool  `json:"IsWhole"`
	State      State `json:"State"`
	// Totals replaces the stored totals. It is nil if Serial is 0.
	Totals *Totals `json:"Totals,omitempty"`
}

// Verdict is the coordinator's result for a claim or a change.
type Verdict uint8

// The verdicts.
const (
	// Granted means that the claim or change was accepted and is durable.
	Granted Verdict = iota
	// Retry means that the leader should try again soon. A change must be resent as a snapshot.
	Retry
	// Fenced means that a later leader has claimed the partition, or that its state was reset or
	// removed.
	Fenced
	// NotSubscribed means that the group has no state in the topic and no member subscribes to it.
	NotSubscribed
	// NeedsEpochEnd means that the state is from an earlier leader epoch, and the claim must include
	// the end offset of that epoch. The log may have been truncated since, and new records may have
	// reused the offsets.
	NeedsEpochEnd
)

// ExchangeResponse has one result for each claim and each change of an Exchange, in the same order.
type ExchangeResponse struct {
	Claims  []Grant      `json:"Claims"`
	Changes []Verdict    `json:"Changes"`
	Flow    *flow.Advice `json:"Flow,omitempty"` // the response to Exchange.Flow
	// AreMembers has an element for each of Exchange.Holders.
	AreMembers []bool `json:"AreMembers,omitempty"`
}

// Grant is the response to a claim.
type Grant struct {
	Verdict      Verdict `json:"Verdict"`
	FencingToken Token   `json:"Tenure"`
	// StateEpoch changes only on an offset reset or a log truncation. Within one state epoch, an
	// offset is dead-lettered at most once.
	StateEpoch Token `json:"Round"`
	State      State `json:"State"`
	// Totals is nil unless the claim is granted.
	Totals *Totals `json:"Totals,omitempty"`
	// Baseline is the position up to which the group ignores cutoffs.
	Baseline entry.Position `json:"Baseline,omitzero"`
	// PrevEpoch is the leader epoch whose end offset NeedsEpochEnd asks for.
	PrevEpoch batch.LeaderEpoch `json:"Former"`
	// Lost is the number of offsets by which the state was rewound because the log was truncated.
	Lost int64 `json:"Lost"`
}

const (
	// responseBytesMax limits the states in one ExchangeResponse. Once it is reached, the remaining
	// claims get Retry.
	responseBytesMax = 2 << 20
	// changeBytesMax bounds the spans that one write stores, so that it fits into an append. A leader
	// stays far below it.
	changeBytesMax = 8 << 20
)

// Exchange handles a leader's claims and changes. The response may be sent only when all returned
// writes are durable. isFull means that the memory reported by Growth is not available.
func (g *Group) Exchange(
	q *Exchange, at consumer.Moment, newToken func() Token, isFull bool,
) (a ExchangeResponse, writes []Write) {
	bytes := int64(0)
	for _, c := range q.Claims {
		writes = g.repeatFailed(writes, c.Partition)
		grant := Grant{Verdict: Retry}
		if bytes < responseBytesMax {
			grant = g.claim(c, at.Topics, newToken, isFull)
		}
		if grant.Verdict == Granted {
			writes, bytes = append(writes, g.grant(c, &grant, at)), bytes+grant.State.bytes
		}
		a.Claims = append(a.Claims, grant)
	}
	for i := range q.Changes {
		c := &q.Changes[i]
		writes = g.repeatFailed(writes, c.Partition)
		verdict := g.checkChange(c)
		if verdict == Granted && c.Serial > 0 {
			if w, fits := g.change(c); fits {
				writes = append(writes, w)
			} else {
				verdict = Fenced
			}
		}
		a.Changes = append(a.Changes, verdict)
	}
	for _, id := range q.Holders {
		a.AreMembers = append(a.AreMembers, g.members[id] != nil)
	}
	if q.Flow != nil {
		a.Flow = new(g.advise(q, &a, at))
	}
	return a, writes
}

// grant returns the write that stores a new fencing token, and completes the grant.
func (g *Group) grant(c Claim, grant *Grant, at consumer.Moment) Write {
	s := g.partition(c.Partition)
	grant.Baseline = s.baseline // A claim sets none, because it may come long after the join.
	next := version{
		State: grant.State, stateEpoch: grant.StateEpoch, token: grant.FencingToken,
		leaderEpoch: c.LeaderEpoch, baseline: grant.Baseline,
		claim: c.Number, account: g.accountOf(c.Partition, at.Topics),
	}
	next.AddDropped(s.Len()-next.Len(), Drop{at.NowMs, s.Next - 1, DropTruncation})
	grant.Totals = new(next.Totals)
	if s.isLarge() && next.isLarge() {
		return g.beginWrite(c.Partition, &next, g.sweepRecord(c.Partition, &next, State{Next: next.Next}))
	}
	return g.snapshot(c.Partition, next)
}

// Growth returns the memory to reserve for an exchange. Only new partitions count. Changes are
// never rejected for lack of memory, because acknowledgements are needed to shrink a state.
func (g *Group) Growth(q *Exchange) (bytes int64) {
	for _, c := range q.Claims {
		if g.partitions[c.Partition] == nil {
			bytes += memory.SharePartition
		}
	}
	return bytes
}

func (g *Group) claim(c Claim, topics consumer.Topics, newToken func() Token, isFull bool) Grant {
	switch s := g.partitions[c.Partition]; {
	case s != nil && s.inFlight > 0:
		return Grant{Verdict: Retry}
	case s == nil && !g.isSubscribed(topics, c.Partition.Topic) && !g.hasState(c.Partition.Topic):
		return Grant{Verdict: NotSubscribed}
	case s == nil && isFull:
		return Grant{Verdict: Retry}
	case s == nil && g.isAdded(c.Partition):
		return Grant{StateEpoch: newToken(), FencingToken: newToken()}
	case s == nil && c.LacksStart:
		return Grant{Verdict: Retry}
	case s == nil:
		return Grant{State: State{Next: c.Start}, StateEpoch: newToken(), FencingToken: newToken()}
	case c.LeaderEpoch < s.leaderEpoch:
		return Grant{Verdict: Fenced}
	case c.LeaderEpoch == s.leaderEpoch && c.Number < s.claim:
		return Grant{Verdict: Retry}
	case c.LeaderEpoch <= s.leaderEpoch, s.leaderEpoch == batch.NoLeaderEpoch:
		return Grant{State: s.State, StateEpoch: s.stateEpoch, FencingToken: newToken()}
	case c.PrevEpoch == nil || c.PrevEpoch.Epoch != s.leaderEpoch:
		return Grant{Verdict: NeedsEpochEnd, PrevEpoch: s.leaderEpoch}
	case c.PrevEpoch.End < 0, c.PrevEpoch.End >= s.Next:
		return Grant{State: s.State, StateEpoch: s.stateEpoch, FencingToken: newToken()}
	default:
		// The log was truncated by a power loss in the periodic sync mode, or by the loss of its only
		// disk. New records reuse the offsets and their dead letters need different message IDs, so a new
		// state epoch starts.
		return Grant{
			State: s.With(State{Next: c.PrevEpoch.End}), StateEpoch: newToken(), FencingToken: newToken(),
			Lost: int64(s.Next - c.PrevEpoch.End),
		}
	}
}

func (g *Group) checkChange(c *Change) Verdict {
	switch s := g.partitions[c.Partition]; {
	case s != nil && s.inFlight > 0:
		return Retry
	case s == nil, s.token != c.FencingToken:
		return Fenced
	case c.Serial == 0, c.Serial == s.serial+1, c.IsSnapshot && c.Serial > s.serial:
		return Granted
	default:
		return Retry // The change is stale, or its predecessor was lost.
	}
}

// change returns the write of a change that was granted, unless it is too large to store.
func (g *Group) change(c *Change) (_ Write, fits bool) {
	s := g.partitions[c.Partition]
	next, base, change := s.version, s.State, c.State
	if c.IsSnapshot {
		base = State{}
	}
	next.State, next.serial = base.With(change), c.Serial
	if c.Totals != nil {
		next.Totals = *c.Totals
	}
	sweeps := s.isLarge() && next.isLarge()
	if sweeps && c.IsSnapshot {
		change = s.changeTo(next.State)
	}
	switch {
	case change.bytes > changeBytesMax || next.records > recordsMax:
		return Write{}, false
	case sweeps:
		return g.beginWrite(c.Partition, &next, g.sweepRecord(c.Partition, &next, change)), true
	case c.IsSnapshot, s.isLarge(), s.sweepKeys > 0, s.lastWriteFailed, next.deltas >= deltasMax,
		next.spans <= spansFew+change.spans:
		return g.snapshot(c.Partition, next), true
	}
	next.deltas++
	s.deltaKeys |= 1 << next.deltas
	return g.beginWrite(c.Partition, &next, g.deltaRecord(c, next.deltas)), true
}

// Reset moves the group to the offset start and invalidates the fencing token. epoch is the leader
// epoch in which the log had reached start, or NoLeaderEpoch if that is unknown. Unfinished and
// undelivered records below start count as dropped. The stored baseline never falls.
func (g *Group) Reset(
	p Partition, start batch.Offset, epoch batch.LeaderEpoch, baseline entry.Position,
	at consumer.Moment, newToken func() Token,
) (_ Write, dropped int64) {
	next := version{
		Next: start, stateEpoch: newToken(), token: newToken(), leaderEpoch: epoch,
		account: g.accountOf(p, at.Topics), baseline: entry.Later(baseline, g.partition(p).baseline),
	}
	if s := g.partition(p); s.exists || g.isAdded(p) {
		dropped = s.With(next.State).Len() + int64(max(start-s.Next, 0))
		next.AddDropped(dropped, Drop{at.NowMs, start - 1, DropReset})
	}
	return g.snapshot(p, next), dropped
}
