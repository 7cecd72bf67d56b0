package share

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// Partition names one.
type Partition struct {
	Topic assignor.TopicID
	Index int32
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
	Claims  []Claim
	Changes []Change
}

// Claim asks for the state of a partition, and for a tenure: the sole right to change it.
type Claim struct {
	Partition   Partition
	LeaderEpoch batch.LeaderEpoch
	// Number rises with each claim in a leader epoch, so that one which comes late is known.
	Number uint64
	Start  batch.Offset // for a group that has no state there yet
	// Former answers NeedsEnd.
	Former *EpochEnd
}

// EpochEnd is where the records of a leader epoch, and of those before it, end in the leader's log.
type EpochEnd struct {
	Epoch batch.LeaderEpoch
	End   batch.Offset // negative if that is not known
}

// Change is what has become of a state in a tenure.
type Change struct {
	Partition Partition
	Tenure    Token
	// Serial counts the changes of the tenure from 1. With 0 nothing is changed: it only asks whether
	// the tenure lasts.
	Serial uint64
	// IsWhole says that State is all of it. Else it builds on the change before.
	IsWhole bool
	State   State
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
	Claims  []Grant
	Changes []Verdict
}

// Grant answers a claim.
type Grant struct {
	Verdict Verdict
	Tenure  Token
	// Round is the same from one reset or loss to the next: within it an offset dies once at most.
	Round Token
	State State
	// Former is the epoch that NeedsEnd asks for.
	Former batch.LeaderEpoch
	// Lost is how many offsets the group had come beyond its end.
	Lost int64
}

// stored is what is durable of a partition.
type stored struct {
	version
	exists bool // Until then the rest is empty.
	// deltaKeys has a bit for each key of a delta that the log may have.
	deltaKeys uint32
	// undecided counts its writes whose outcome is not known. Nothing builds on them.
	undecided int
}

// version is one state of a partition with who may change it.
type version struct {
	State
	round, tenure Token
	leaderEpoch   batch.LeaderEpoch
	claim         uint64 // the number of the one that began the tenure; it is not stored
	serial        uint64
	deltas        int // since the last snapshot
}

const (
	// deltasMax is how many deltas follow a snapshot at most. Their keys are used again after the next
	// one, so compaction leaves no more than so many.
	deltasMax = 31
	// spansFew is up to how many spans a snapshot costs no more than a delta.
	spansFew = 16
)

// Write is records about one partition, to be appended all or none. Its outcome is for Decide.
type Write struct {
	Records   []consumer.Record
	partition Partition
	next      *version // nil removes the state
}

// Exchange judges. The answer may be given once all writes are durable. isFull says that there is
// no memory for its Growth.
func (g *Group) Exchange(
	q *Exchange, topics consumer.Topics, newToken func() Token, isFull bool,
) (a Answer, writes []Write) {
	for _, c := range q.Claims {
		grant := g.claim(c, topics, newToken, isFull)
		if grant.Verdict == Granted {
			writes = append(writes, g.snapshot(c.Partition, version{
				State: grant.State, round: grant.Round, tenure: grant.Tenure, leaderEpoch: c.LeaderEpoch,
				claim: c.Number,
			}))
		}
		a.Claims = append(a.Claims, grant)
	}
	for i := range q.Changes {
		c := &q.Changes[i]
		verdict := g.judge(c)
		if verdict == Granted && c.Serial > 0 {
			writes = append(writes, g.change(c))
		}
		a.Changes = append(a.Changes, verdict)
	}
	return a, writes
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
	case s == nil && !g.isSubscribed(topics, c.Partition.Topic):
		return Grant{Verdict: Unwanted}
	case s == nil && isFull:
		return Grant{Verdict: Again}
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

func (g *Group) change(c *Change) Write {
	s := g.partitions[c.Partition]
	next, base := s.version, s.State
	if c.IsWhole {
		base = State{}
	}
	next.State, next.serial = base.With(c.State), c.Serial
	if c.IsWhole || next.deltas == deltasMax || len(next.Spans) <= spansFew+len(c.State.Spans) {
		return g.snapshot(c.Partition, next)
	}
	next.deltas++
	s.deltaKeys |= 1 << next.deltas
	return g.begin(c.Partition, &next, g.deltaRecord(c, next.deltas))
}

func (g *Group) snapshot(p Partition, next version) Write {
	next.deltas = 0
	return g.begin(p, &next, g.snapshotRecord(p, &next))
}

func (g *Group) begin(p Partition, next *version, records ...consumer.Record) Write {
	g.partition(p).undecided++
	return Write{Records: records, partition: p, next: next}
}

// partition returns what is kept of one, which is made if there is nothing.
func (g *Group) partition(p Partition) *stored {
	s := g.partitions[p]
	if s == nil {
		s = &stored{}
		g.partitions[p] = s
		g.stateBytes += memory.SharePartition
	}
	return s
}

// set makes a version the durable one; nil is none.
func (g *Group) set(s *stored, next *version) {
	g.stateBytes -= int64(cap(s.Spans)) * memory.ShareSpan
	if s.version, s.exists = (version{}), next != nil; s.exists {
		s.version = *next
	}
	g.stateBytes += int64(cap(s.Spans)) * memory.ShareSpan
}

func (g *Group) forgetIfVoid(p Partition, s *stored) {
	if !s.exists && s.undecided == 0 {
		delete(g.partitions, p)
		g.stateBytes -= memory.SharePartition
	}
}

// Decide takes the outcome of a write. Those of one partition come in the order of the log.
func (g *Group) Decide(w Write, isDurable bool) {
	s := g.partitions[w.partition]
	if s.undecided--; isDurable {
		g.set(s, w.next)
	} else {
		s.deltas = deltasMax // A replay may find it all the same, and no delta would follow that.
	}
	g.forgetIfVoid(w.partition, s)
}

// Reset makes the group begin anew at an offset, which the log has reached in a leader epoch, or in
// none that is known. It ends the tenure.
func (g *Group) Reset(
	p Partition, start batch.Offset, in batch.LeaderEpoch, newToken func() Token,
) Write {
	return g.snapshot(p, version{
		State: State{Next: start}, round: newToken(), tenure: newToken(), leaderEpoch: in,
	})
}

// Remove ends the state of all partitions of the topics that are picked.
func (g *Group) Remove(pick func(assignor.TopicID) bool) (writes []Write) {
	for _, p := range g.sortedPartitions() {
		if !pick(p.Topic) {
			continue
		}
		var tombstones []consumer.Record
		for slot, keys := 0, g.partitions[p].deltaKeys|1; keys != 0; slot, keys = slot+1, keys>>1 {
			if keys&1 != 0 {
				tombstones = append(tombstones, consumer.Record{Key: g.stateKey(p, slot)})
			}
		}
		writes = append(writes, g.begin(p, nil, tombstones...))
	}
	return writes
}

func (g *Group) sortedPartitions() []Partition {
	return slices.SortedFunc(maps.Keys(g.partitions), Partition.Compare)
}
