package group

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// isSourceFor says whether this member leads in the term that a copy has begun in, and notes that
// the copy goes on.
func (g *Group) isSourceFor(asker MemberID, t Term) bool {
	if !g.isLeader() || Term(g.raft.BasicStatus().GetTerm()) != t || g.condition() >= Copying {
		return false
	}
	g.peer(asker).copiesUntil = g.now + silenceTicks
	return true
}

// offerCopy tells a member what is applied now. An older state might not have it as a member.
func (g *Group) offerCopy(asker MemberID, ask *CopyAsk) error {
	l := &g.marks
	switch {
	case !g.isSourceFor(asker, ask.Term):
		return nil
	case mutant.On(mutant.CopyStale):
		g.send(asker, &CopyOffer{Serial: ask.Serial, State: l.base.clone()})
	case ask.Committed <= l.applied.index:
		g.send(asker, &CopyOffer{Serial: ask.Serial, State: l.applied.clone()})
	case !g.isQuiet():
		return errLater
	case ask.Committed > l.commit && ask.Committed <= l.last():
		// An earlier leader knew of a commit that this one has not heard of, and may never without the
		// asker. Raft takes a commit index from outside only at a start.
		l.commit, g.owesHeader = ask.Committed, true
		return g.restartRaft()
	}
	return nil
}

// sendPiece answers with the next batches of a partition, of the staging log first.
func (g *Group) sendPiece(asker MemberID, ask *PieceAsk) error {
	if !g.isSourceFor(asker, ask.Term) {
		return nil
	}
	if p := g.peer(asker); p.askedFor != ask.Partition || p.askedFrom != ask.From {
		p.askedFor, p.askedFrom = ask.Partition, ask.From
		if !g.isInCharge() { // Its first commit may wait for this copy, which a new term would set back.
			g.leader.movedAt = g.now
		}
	}
	r, err := g.replica(ask.Partition)
	if err != nil {
		return err
	}
	piece := &Piece{Serial: ask.Serial}
	for _, kind := range kinds {
		l := r.Log(kind)
		if l == nil || len(piece.Batches) > 0 || ask.From[kind] >= ask.To[kind] {
			continue
		}
		piece.Kind = kind
		piece.Batches, err = l.Read(nil, log.ReadRequest{
			From: max(ask.From[kind], l.Start()), Bound: ask.To[kind], MaxBytes: g.o.MessageBytes,
			MinOne: true,
		})
		if err != nil {
			return err
		}
	}
	for _, kind := range kinds {
		if piece.Logs[kind], err = describe(r.Log(kind)); err != nil {
			return err
		}
	}
	if len(piece.Batches) == 0 {
		if piece.Snapshot, err = r.Snapshot(); err != nil {
			return err
		}
	}
	g.send(asker, piece)
	return nil
}

// describe says what a log has dropped.
func describe(l *log.Log) (s SourceLog, err error) {
	if l == nil {
		return s, nil
	}
	s = SourceLog{Rewrites: l.Rewrites(), Start: l.Start(), GapsBelow: l.GapsBelow()}
	s.First = s.Start
	if s.Start > 0 { // DeleteRecords may have put it within a batch.
		err = l.Headers(s.Start, s.Start+1, func(h batch.Batch, _ int) error {
			s.First = min(s.First, h.BaseOffset())
			return nil
		})
	}
	return s, err
}

func (s SourceLog) droppedBelow() Offset { return max(s.Start, s.GapsBelow) }
