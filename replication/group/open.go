package group

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// ErrOtherMember means that a folder has the group's log of another member.
var ErrOtherMember = errors.New("the disk is another member's")

// Open recovers a member, or makes one. The host's partitions are open, and follow. The first
// Advance cuts their logs to the newest mark, and tells them what is committed.
//
// A member whose Raft log is corrupt cannot be opened, except with Options.SurvivesCorruptLog. One
// that has lost bytes of its partitions is opened, and is Damaged.
func Open(o Options) (*Group, error) {
	o.ensureDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.SurvivesCorruptLog {
		return openDespiteCorruption(o)
	}
	return openIntact(o)
}

func openIntact(o Options) (*Group, error) {
	// Before there is a folder, by which a single node's disk would pass for a member's.
	if _, err := o.Log.FS.Stat(o.Dir); errors.Is(err, fs.ErrNotExist) {
		if err := checkFirst(&o); err != nil {
			return nil, fmt.Errorf("make the group in %s: %w", o.Dir, err)
		}
	}
	return open(o, (*Group).recover)
}

// open opens the Raft log, and lets load fill the member from it.
func open(o Options, load func(g *Group) error) (*Group, error) {
	g := &Group{o: o, peers: map[MemberID]*peer{}, replicas: newReplicaWork()}
	g.marks.windowRoom, g.tiebreak.from = g.windowRoom, silenceTicks
	g.intake.wake = make(chan struct{}, 1)
	g.intake.mu.grown = map[PartitionID]struct{}{}
	own, err := openOwnLog(&o, g.Flushed)
	if err != nil {
		return nil, err
	}
	g.own = own
	if err = load(g); err == nil {
		err = g.loadTornWrite()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the group in %s: %w", o.Dir, err), own.close())
	}
	g.awaitWitnesses()
	g.publish()
	g.intake.nudge()
	return g, nil
}

func (g *Group) recover() error {
	f, err := g.own.read()
	if err != nil {
		return err
	}
	if f.base == nil {
		return g.create()
	}
	if f.member != g.o.ID {
		return fmt.Errorf("%w: it has member %d, and this is %d; start it as that, or with an empty disk",
			ErrOtherMember, f.member, g.o.ID)
	}
	l := &g.marks
	l.beginWith(f.base)
	for _, m := range f.marks {
		l.add(m)
	}
	l.term, l.vote, g.durableVote = f.term, f.vote, f.previousVote
	g.witnesses.expectsStrangers = true
	g.tiebreak.lacksBytes = f.lost == Damaged && f.copying > 0
	if !mutant.On(mutant.CommitVolatile) {
		l.commit = max(l.commit, f.commit)
	}
	g.copying, g.whole = f.copying, l.last()
	for _, c := range f.counts {
		g.peers[c.id] = &peer{count: c.count}
	}
	// A tiebreaker's logs may end where its marks say, and hold other records.
	if f.lost == Damaged && !g.tiebreak.lacksBytes &&
		(g.o.IsVerified && !mutant.On(mutant.VerdictKept) || mutant.On(mutant.VerdictDropped)) {
		f.lost, g.owesHeader = Fit, true
	}
	if f.lost != Fit {
		g.lose(f.lost, errors.New("an earlier start has found it so"))
	} else if g.copying == 0 { // A copy has put bytes behind the marks, and taken others from them.
		if err := g.checkReplicas(max(f.whole, f.base.index)); err != nil {
			return err
		}
	}
	g.durableCommit = min(l.commit, f.commit)
	g.openedAt = g.durableCommit
	g.replicas.tellAll(l.applied)
	return g.restartRaft()
}

// create writes the first record.
func (g *Group) create() error {
	first := firstState(g.o.First)
	if err := checkFirst(&g.o); err != nil {
		return err
	}
	if g.o.AdoptsAt != 0 {
		first.terms[0].term = g.o.AdoptsAt
		for _, id := range g.o.Host.Partitions() {
			first.positions[id] = g.o.Host.Replica(id).Position()
		}
		g.replicas.tellAll(first)
	}
	g.marks.beginWith(first)
	g.marks.term, g.durableVote.term, g.whole = first.term(), first.term(), first.index
	r := g.newRecord()
	r.base = first
	if err := g.writeAhead(r); err != nil {
		return err
	}
	if err := g.judge(g.own.keepReserve()); err != nil {
		return err
	}
	return g.restartRaft()
}

// checkFirst refuses records that no mark names: they would be cut. Those that are adopted must be
// older than the group.
func checkFirst(o *Options) error {
	for _, id := range o.Host.Partitions() {
		r := o.Host.Replica(id)
		for _, kind := range kinds {
			if r == nil || endsOf(r)[kind] == 0 ||
				o.AdoptsAt != 0 && int64(r.Log(kind).LastEpoch()) < int64(o.AdoptsAt) {
				continue
			}
			return fmt.Errorf("%w: partition %d has records, and the group's log is missing; start with an"+
				" empty disk, as a new member", log.ErrCorrupt, id)
		}
	}
	return nil
}

// checkReplicas holds the marks against the logs.
//
// A power cut may keep any part of a commit that was not finished: bytes without a mark, which are
// cut, and marks without their bytes, which are dropped. Corruption of a finished commit looks the
// same, so dropped marks are recorded as a torn write. What is missing of the marks up to whole was
// certainly there, and others may count on it.
func (g *Group) checkReplicas(whole Index) error {
	l := &g.marks
	keep, lack := g.lastWhole()
	if lack != nil && keep < whole && !mutant.On(mutant.RotTakenForTail) {
		g.lose(Damaged, lack)
		return nil
	}
	if keep = max(keep, l.base.index); keep < l.last() && !mutant.On(mutant.StartKeepsMarks) {
		if err := markTornBytes(g.o.Log.FS, g.o.Dir, l.idOf(l.last())); err != nil {
			return err
		}
		g.o.Logger.Info("dropping marks whose bytes a crash has torn",
			zap.Uint64("from", uint64(keep+1)), zap.Uint64("to", uint64(l.last())))
		l.cut(keep)
		// They must be gone for good before other bytes come in the place of theirs.
		g.whole, l.commit, g.owesHeader = keep, min(l.commit, keep), true
	}
	if err := g.raiseCommit(); err != nil {
		g.lose(Damaged, err)
		return nil
	}
	if !mutant.On(mutant.StartKeepsTail) {
		g.replicas.cutAll = true
	}
	return nil
}

// lastWhole returns the newest mark up to which the logs have all bytes, and what the next lacks.
func (g *Group) lastWhole() (Index, error) {
	l := &g.marks
	lacks := func(id PartitionID, want Ends, term Term) error {
		r := g.o.Host.Replica(id)
		switch {
		case g.isLeftOut(id):
		case r == nil:
			return fmt.Errorf("partition %d is not there", id)
		case r.IsBlank():
			return fmt.Errorf("partition %d has lost its producer snapshot", id)
		case !endsOf(r).Covers(want):
			return fmt.Errorf("the logs of partition %d end at %d, and did at %d", id, endsOf(r), want)
		case hasLaterEpoch(r, want, term) && !mutant.On(mutant.WrongEpochLearned):
			return fmt.Errorf("a batch of partition %d below %d has a corrupt leader epoch", id, want)
		}
		return nil
	}
	for id, at := range l.base.positions {
		if err := lacks(id, at.Ends, l.base.term()); err != nil {
			return l.base.index - 1, err
		}
	}
	for _, m := range l.list {
		for i := range m.steps {
			if err := lacks(m.steps[i].partition, m.steps[i].to, m.term()); err != nil {
				return m.index() - 1, err
			}
		}
	}
	return l.last(), nil
}

// hasLaterEpoch says whether a log has an epoch after a term below the ends of a mark of that term.
// A start learns the newest epochs from the batches, and no CRC covers that field.
func hasLaterEpoch(r Replica, ends Ends, term Term) bool {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil && ends[kind] > l.Start() &&
			int64(l.EpochAt(ends[kind]-1)) > int64(term) {
			return true
		}
	}
	return false
}

// raiseCommit believes the replicas' snapshots. The commit index is not synced when it moves, so a
// power cut may take it back to before what a replica has dropped bytes for. As a leader this
// member could then neither send those marks nor offer a copy that goes beyond them.
func (g *Group) raiseCommit() error {
	l := &g.marks
	proven := map[PartitionID]Ends{}
	for _, id := range g.o.Host.Partitions() {
		if r := g.o.Host.Replica(id); r != nil && !l.base.positions[id].Ends.Covers(r.Proven()) {
			proven[id] = r.Proven()
		}
	}
	for _, m := range l.list {
		for i := range m.steps {
			s := &m.steps[i]
			if ends, ok := proven[s.partition]; !ok || !s.to.Covers(ends) {
				continue
			}
			delete(proven, s.partition)
			if !mutant.On(mutant.ProofIgnored) {
				l.commit = max(l.commit, m.index())
			}
		}
	}
	for id, ends := range proven {
		return fmt.Errorf("partition %d has heard of commits up to %d, of which the group's log knows"+
			" nothing", id, ends)
	}
	return nil
}
