package group

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// A member that needs marks which the leader has forgotten fetches a copy: the bytes up to a mark
// that is committed, partition by partition, behind what it has. A pass that finds a partition
// moved on too far at the source is followed by another, up to a newer mark.

// fetch is a copy from one leader in one term.
type fetch struct {
	source MemberID
	term   Term
	// serial names the one question that is open, last asked at askedAt. unanswered is that question
	// until an answer comes; it is repeated as it is, for the first answer may only be slow.
	serial     uint64
	askedAt    tick
	unanswered Body
	patience   tick

	offer *State        // nil: the question is for one
	todo  []PartitionID // of this pass; the question is about the first
	again bool          // another pass must follow
	// begun are the logs that were emptied for this source, with its Rewrites at that time.
	begun map[logName]int64
}

type logName struct {
	partition PartitionID
	kind      progress.LogKind
}

// beginFetch asks a leader for a copy, unless that is under way.
func (g *Group) beginFetch(source MemberID, t Term) {
	if f := g.fetch; f != nil && f.source == source && f.term == t {
		return
	}
	// An answer to an earlier life, or to an earlier copy, must not fit.
	serial := uint64(g.own.End())<<32 + uint64(g.now)<<20
	g.fetch = &fetch{
		source: source, term: t, serial: serial, patience: electionTicks, begun: map[logName]int64{},
	}
	g.askForOffer()
}

func (g *Group) askForOffer() {
	f := g.fetch
	f.serial, f.offer = f.serial+1, nil
	g.ask(&CopyAsk{Serial: f.serial, Term: f.term, Committed: g.copying})
}

func (g *Group) ask(question Body) {
	g.fetch.unanswered, g.fetch.askedAt = question, g.now
	g.send(g.fetch.source, question)
}

// tickFetch goes on with a copy after a start or with another leader, and repeats a question.
func (g *Group) tickFetch() error {
	if g.health.lost != Fit || g.copying == 0 && g.fetch == nil {
		return nil
	}
	if s := g.raft.BasicStatus(); s.Lead == uint64(g.o.ID) {
		g.fetch = nil
	} else if s.Lead != 0 {
		g.beginFetch(MemberID(s.Lead), Term(s.GetTerm()))
	}
	switch f := g.fetch; {
	case f == nil:
	case f.offer != nil && len(f.todo) > 0 && g.o.Host.IsDeleted(f.todo[0]):
		return g.judge(g.askForPiece())
	case g.now-f.askedAt < f.patience:
	case f.unanswered != nil:
		f.patience = min(2*f.patience, patienceTicksMax)
		g.ask(f.unanswered)
	case f.offer == nil || len(f.todo) == 0:
		g.askForOffer()
	default:
		return g.judge(g.askForPiece())
	}
	return nil
}

// takeAnswer says whether a message answers the open question, and notes that.
func (g *Group) takeAnswer(from MemberID, serial uint64) bool {
	f := g.fetch
	if f == nil || f.source != from || f.serial != serial ||
		f.term != Term(g.raft.BasicStatus().GetTerm()) {
		return false
	}
	if f.unanswered = nil; g.now-f.askedAt <= 1 {
		f.patience = max(f.patience/2, electionTicks)
	}
	return true
}

// takeOffer begins a pass. Before the first one, the marks that the leader does not have go with
// their bytes. The others stay, whatever becomes of their bytes: the leader counts on them, and a
// member that copies never leads.
func (g *Group) takeOffer(from MemberID, offer *CopyOffer) error {
	s := offer.State
	if !g.takeAnswer(from, offer.Serial) || g.fetch.offer != nil || s.index < g.copying {
		return nil
	}
	if g.leavesOtherHistory(from, EntryID{s.termAt(g.marks.commit), g.marks.commit}) {
		return nil
	}
	if g.health.lost == Damaged {
		return g.takeStateAsTiebreaker(s)
	}
	if g.copying == 0 && (!g.lacks(s.index, s.term()) || !s.has(g.o.ID)) {
		g.fetch = nil
		return nil
	}
	if !g.isQuiet() {
		return errLater
	}
	if keep := g.lastShared(s); g.copying == 0 && keep < g.marks.last() {
		return g.cutMarks(keep)
	}
	if !g.replicas.areCut() {
		return ErrBusy
	}
	for _, id := range g.o.Host.Partitions() {
		if _, ok := s.positions[id]; !ok && endsOf(g.o.Host.Replica(id)) != (Ends{}) {
			return errDeletedThere
		}
	}
	r := g.newRecord()
	r.copying = s.index
	if err := g.writeAhead(r); err != nil {
		return ownError(err)
	}
	if g.copying == 0 {
		g.o.Logger.Info("this member fetches a copy", zap.Uint64("from", uint64(from)),
			zap.Uint64("has_mark", uint64(g.marks.last())), zap.Uint64("up_to_mark", uint64(s.index)))
	}
	f := g.fetch
	g.copying, f.offer, f.todo, f.again = s.index, s, sortedKeys(s.positions), false
	g.round.then = func() error { return g.judge(g.askForPiece()) }
	return g.restartRaft() // Votes for it may be on their way.
}

// lastShared returns the newest mark that this member has in common with a state.
func (g *Group) lastShared(s *State) Index {
	l := &g.marks
	i := l.last()
	for i > l.commit && (!l.has(i, s.termAt(i)) || mutant.On(mutant.CopyDropsMarks)) {
		i--
	}
	return i
}

// askForPiece ends the partitions that have all they need, and asks for the next that has not.
func (g *Group) askForPiece() error {
	f := g.fetch
	if f == nil {
		return nil
	}
	f.serial, f.askedAt, f.unanswered = f.serial+1, g.now, nil
	for ; len(f.todo) > 0; f.todo = f.todo[1:] {
		id := f.todo[0]
		if g.o.Host.IsDeleted(id) {
			continue
		}
		r, err := g.replica(id)
		if err != nil {
			return err
		}
		from, to := endsOf(r), f.offer.positions[id].Ends
		if from != to || r.IsBlank() {
			g.ask(&PieceAsk{Serial: f.serial, Term: f.term, Partition: id, From: from, To: to})
			return nil
		}
		if err := flush(r); err != nil {
			return err
		}
	}
	if f.again {
		g.askForOffer()
	}
	return nil
}

// flush makes both logs of a replica durable.
func flush(r Replica) error {
	for _, kind := range kinds {
		if l := r.Log(kind); l != nil && l.FlushedEnd() < l.End() {
			if _, err := l.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// takePiece takes the answer about the first partition that is to do.
func (g *Group) takePiece(from MemberID, p *Piece) error {
	f := g.fetch
	if !g.takeAnswer(from, p.Serial) || f.offer == nil || len(f.todo) == 0 {
		return nil
	}
	id := f.todo[0]
	r, err := g.replica(id)
	if err != nil {
		return err
	}
	to := f.offer.positions[id].Ends
	dropped := Ends{p.Logs[0].droppedBelow(), p.Logs[1].droppedBelow()}
	if !to.Covers(dropped) {
		return g.putOff()
	}
	if emptied, err := f.emptyWhatCannotGoOn(id, r, p); err != nil {
		return err
	} else if emptied {
		return g.askForPiece()
	}
	switch {
	case len(p.Batches) > 0:
		if err := g.appendTo(r, p.Kind, p.Batches, p.Logs[p.Kind].GapsBelow); err != nil {
			return err
		}
		// The next piece is asked for at once, and taken when this one is on the disk.
		r.Enlist()
		g.own.member.Dirty()
		l := r.Log(p.Kind)
		g.round = &round{isWritten: true, owed: []owedEnd{{l, l.End(), id}}}
	case endsOf(r) != to || !to.Covers(p.Snapshot.Ends):
		return g.putOff()
	default:
		if err := flush(r); err != nil {
			return err
		}
		if err := r.Restore(p.Snapshot.Data); err != nil {
			return err
		}
	}
	return g.askForPiece()
}

// putOff leaves a partition to the next pass: the source has dropped bytes of it for the sake of
// marks behind the offer.
func (g *Group) putOff() error {
	g.fetch.again, g.fetch.todo = true, g.fetch.todo[1:]
	return g.askForPiece()
}

// emptyWhatCannotGoOn resets the logs that the source's cannot continue.
//
// Where the source has compacted or cleaned beyond a log's end, it has dropped records together
// with what ends them: tombstones, cancels, settlements, markers. The log may have such a record,
// and would never hear of its end. So it is copied whole, from one state of the source's.
func (f *fetch) emptyWhatCannotGoOn(id PartitionID, r Replica, p *Piece) (emptied bool, err error) {
	ends := endsOf(r)
	for _, kind := range kinds {
		name, source := logName{id, kind}, p.Logs[kind]
		rewrites, isBegun := f.begun[name]
		misses := ends[kind] < source.GapsBelow && (!isBegun || rewrites != source.Rewrites)
		if mutant.On(mutant.CopyKeepsOldPart) {
			misses = misses && ends[kind] == 0 && !isBegun
		}
		// A crash within Reset leaves a log that begins anywhere. The source's snapshot stands for what
		// the source has dropped, and for no more; its gaps do not for a missing beginning.
		l := r.Log(kind)
		lacks := r.IsBlank() && !isBegun && l != nil &&
			(droppedBelow(l) > source.droppedBelow() || l.Start() > source.Start ||
				l.Size() == 0 && l.Start() > source.First)
		if !misses && !lacks && ends[kind] >= source.First {
			continue
		}
		if err := r.Reset(kind, source.First); err != nil {
			return emptied, err
		}
		f.begun[name], emptied = source.Rewrites, true
	}
	return emptied, nil
}

// endCopy puts the offer in the place of all marks, once all its bytes are durable.
func (g *Group) endCopy() error {
	f := g.fetch
	if f == nil || f.offer == nil || len(f.todo) > 0 || f.again || !g.isQuiet() {
		return nil
	}
	return g.installOffer()
}

// installOffer replaces all marks by the offered state. Raft must have nothing ready.
func (g *Group) installOffer() error {
	f, r := g.fetch, g.newRecord()
	r.base, r.keep, r.commit, r.whole = f.offer, 0, f.offer.index, f.offer.index
	if !g.tiebreak.lacksBytes {
		r.copying = 0
	}
	start := g.own.End()
	if err := g.writeAhead(r); err != nil {
		return g.judgeOwn(err)
	}
	g.marks.beginWith(f.offer)
	g.whole, g.copying, g.fetch = f.offer.index, 0, nil
	g.replicas.tellAll(f.offer)
	if !g.tiebreak.lacksBytes {
		g.o.Logger.Info("this member's copy is whole", zap.Uint64("up_to_mark", uint64(f.offer.index)))
	}
	g.round.then = func() error {
		// To marks that begin below its commit index Raft answers with that: so the leader hears of it.
		g.step(&pb.Message{
			Type: pb.MsgApp.Enum(), From: new(uint64(f.source)), To: new(uint64(g.o.ID)),
			Term: new(uint64(f.term)),
		})
		return g.trimOwnLog(start)
	}
	return g.restartRaft()
}
