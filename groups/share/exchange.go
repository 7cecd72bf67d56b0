package share

import (
	"bytes"
	"cmp"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// Partition names one.
type Partition struct {
	Topic assignor.TopicID `json:"Topic"`
	Index int32            `json:"Index"`
}

// Compare orders by topic and index.
func (p Partition) Compare(other Partition) int {
	return cmp.Or(bytes.Compare(p.Topic[:], other.Topic[:]), cmp.Compare(p.Index, other.Index))
}

// Token is a random number that names something once and for all. It is never 0.
type Token uint64

// Exchange is what the leader of some partitions asks of a group's coordinator. It names each
// partition once, and bears being repeated, delayed or lost.
type Exchange struct {
	Claims  []Claim  `json:"Claims"`
	Changes []Change `json:"Changes"`
}

// Claim asks for the state of a partition, and for a tenure: the sole right to change it.
type Claim struct {
	Partition   Partition         `json:"Partition"`
	LeaderEpoch batch.LeaderEpoch `json:"LeaderEpoch"`
	// Number rises with each claim in a leader epoch, so that one which comes late is known.
	Number uint64       `json:"Number"`
	Start  batch.Offset `json:"Start"` // for a group that has no state there yet
	// Former answers NeedsEnd.
	Former *EpochEnd `json:"Former"`
}

// EpochEnd is where the records of a leader epoch, and of those before it, end in the leader's log.
type EpochEnd struct {
	Epoch batch.LeaderEpoch `json:"Epoch"`
	End   batch.Offset      `json:"End"` // negative if that is not known
}

// Change is what has become of a state in a tenure.
type Change struct {
	Partition Partition `json:"Partition"`
	Tenure    Token     `json:"Tenure"`
	// Serial counts the changes of the tenure from 1. With 0 nothing is changed: it only asks whether
	// the tenure lasts.
	Serial uint64 `json:"Serial"`
	// IsWhole says that State is all of it. Else it builds on the change before.
	IsWhole bool  `json:"IsWhole"`
	State   State `json:"State"`
	// Totals replace the stored ones. An older leader sends none.
	Totals *Totals `json:"Totals,omitempty"`
}

// Verdict is what has become of a claim or a change.
type Verdict uint8

// The verdicts.
const (
	// Granted is durable.
	Granted Verdict = iota
	// Again means that it may be asked again soon; a change as a whole.
	Again
	// Fenced means that a later leader has claimed the partition, or that its state was reset or
	// removed.
	Fenced
	// Unwanted means that the group has no state there, and no member that subscribes to the topic.
	Unwanted
	// NeedsEnd means that the state is from an earlier leader epoch. The claim has to say where that
	// ends, for the log may have lost records since, and given their offsets to others.
	NeedsEnd
)

// Answer has an element for each of an Exchange.
type Answer struct {
	Claims  []Grant   `json:"Claims"`
	Changes []Verdict `json:"Changes"`
}

// Grant answers a claim.
type Grant struct {
	Verdict Verdict `json:"Verdict"`
	Tenure  Token   `json:"Tenure"`
	// Round is the same from one reset or loss to the next: within it an offset dies once at most.
	Round Token `json:"Round"`
	State State `json:"State"`
	// Totals is nil if the coordinator is too old to keep them.
	Totals *Totals `json:"Totals,omitempty"`
	// Former is the epoch that NeedsEnd asks for.
	Former batch.LeaderEpoch `json:"Former"`
	// Lost is how many offsets the group had come beyond its end.
	Lost int64 `json:"Lost"`
}

const (
	// answerBytesMax bounds the states in one Answer, but for the first.
	answerBytesMax = 2 << 20
	// changeBytesMax bounds the spans that one write stores, so that it fits into an append. A leader
	// stays far below it.
	changeBytesMax = 8 << 20
)

// Exchange judges. The answer may be given once all writes are durable. isFull says that there is
// no memory for its Growth.
func (g *Group) Exchange(
	q *Exchange, at consumer.Moment, newToken func() Token, isFull bool,
) (a Answer, writes []Write) {
	bytes := int64(0)
	for _, c := range q.Claims {
		writes = g.repeatFailed(writes, c.Partition)
		grant := Grant{Verdict: Again}
		if bytes < answerBytesMax {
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
		verdict := g.judge(c)
		if verdict == Granted && c.Serial > 0 {
			if w, fits := g.change(c); fits {
				writes = append(writes, w)
			} else {
				verdict = Fenced
			}
		}
		a.Changes = append(a.Changes, verdict)
	}
	return a, writes
}

// grant stores a new tenure, and gives the grant its totals.
func (g *Group) grant(c Claim, grant *Grant, at consumer.Moment) Write {
	s := g.partition(c.Partition)
	next := version{
		State: grant.State, round: grant.Round, tenure: grant.Tenure, leaderEpoch: c.LeaderEpoch,
		claim: c.Number, account: g.accountOf(c.Partition, at.Topics),
	}
	next.AddDropped(s.Len()-next.Len(), Drop{clock.ToMs(at.Now), s.Next - 1, DropTruncation})
	grant.Totals = new(next.Totals)
	if s.isLarge() && next.isLarge() {
		return g.begin(c.Partition, &next, g.sweepRecord(c.Partition, &next, State{Next: next.Next}))
	}
	return g.snapshot(c.Partition, next)
}

// Growth is the memory that an exchange is to make sure of: that of partitions that are new.
// Changes are never refused, for acknowledgements are what makes a state smaller.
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
	case s != nil && s.undecided > 0:
		return Grant{Verdict: Again}
	case s == nil && !g.isAdded(c.Partition) && !g.isSubscribed(topics, c.Partition.Topic):
		return Grant{Verdict: Unwanted}
	case s == nil && isFull:
		return Grant{Verdict: Again}
	case s == nil && g.isAdded(c.Partition):
		return Grant{Round: newToken(), Tenure: newToken()}
	case s == nil:
		return Grant{State: State{Next: c.Start}, Round: newToken(), Tenure: newToken()}
	case c.LeaderEpoch < s.leaderEpoch && !mutant.On(mutant.ShareOldLeaderClaims):
		return Grant{Verdict: Fenced}
	case c.LeaderEpoch == s.leaderEpoch && c.Number < s.claim && !mutant.On(mutant.ShareLateClaimWins):
		return Grant{Verdict: Again}
	case c.LeaderEpoch <= s.leaderEpoch, s.leaderEpoch == batch.NoLeaderEpoch:
		return Grant{State: s.State, Round: s.round, Tenure: newToken()}
	case c.Former == nil || c.Former.Epoch != s.leaderEpoch:
		return Grant{Verdict: NeedsEnd, Former: s.leaderEpoch}
	case c.Former.End < 0, c.Former.End >= s.Next, mutant.On(mutant.ShareLossUnseen):
		return Grant{State: s.State, Round: s.round, Tenure: newToken()}
	default:
		// A power cut in the mode periodic, or the loss of its only disk, has taken the log's end. Other
		// records have those offsets, and their letters need other ids: so it is another round.
		return Grant{
			State: s.With(State{Next: c.Former.End}), Round: newToken(), Tenure: newToken(),
			Lost: int64(s.Next - c.Former.End),
		}
	}
}

func (g *Group) judge(c *Change) Verdict {
	switch s := g.partitions[c.Partition]; {
	case s != nil && s.undecided > 0:
		return Again
	case s == nil, s.tenure != c.Tenure && !mutant.On(mutant.ShareTenureIgnored):
		return Fenced
	case c.Serial == 0, c.Serial == s.serial+1, c.IsWhole && c.Serial > s.serial,
		mutant.On(mutant.ShareSerialIgnored):
		return Granted
	default:
		return Again // It was overtaken, or what it builds on was lost.
	}
}

// change returns the write of a change that was granted, unless it is too large to store.
func (g *Group) change(c *Change) (_ Write, fits bool) {
	s := g.partitions[c.Partition]
	next, base, change := s.version, s.State, c.State
	if c.IsWhole {
		base = State{}
	}
	next.State, next.serial = base.With(change), c.Serial
	if c.Totals != nil {
		next.Totals = *c.Totals
	}
	sweeps := s.isLarge() && next.isLarge()
	if sweeps && c.IsWhole {
		change = s.changeTo(next.State)
	}
	switch {
	case change.bytes > changeBytesMax || next.records > recordsMax:
		return Write{}, false
	case sweeps:
		return g.begin(c.Partition, &next, g.sweepRecord(c.Partition, &next, change)), true
	case c.IsWhole, s.isLarge(), s.sweepKeys > 0, s.isInDoubt, next.deltas == deltasMax,
		next.spans <= spansFew+change.spans:
		return g.snapshot(c.Partition, next), true
	}
	next.deltas++
	s.deltaKeys |= 1 << next.deltas
	return g.begin(c.Partition, &next, g.deltaRecord(c, next.deltas)), true
}

// Reset makes the group begin anew at an offset, which the log has reached in a leader epoch, or in
// none that is known. It ends the tenure. The unfinished records below start count as dropped.
func (g *Group) Reset(
	p Partition, start batch.Offset, in batch.LeaderEpoch, at consumer.Moment, newToken func() Token,
) (_ Write, dropped int64) {
	next := version{
		State: State{Next: start}, round: newToken(), tenure: newToken(), leaderEpoch: in,
		account: g.accountOf(p, at.Topics),
	}
	if s := g.partition(p); s.exists || g.isAdded(p) {
		dropped = s.With(next.State).Len() + int64(max(start-s.Next, 0))
		next.AddDropped(dropped, Drop{clock.ToMs(at.Now), start - 1, DropReset})
	}
	return g.snapshot(p, next), dropped
}
