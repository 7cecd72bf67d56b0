package dispatch

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

const (
	// exchangeClaimsMax and exchangeBytesMax bound an exchange and its answer to some megabytes.
	exchangeClaimsMax = 64
	exchangeBytesMax  = 1 << 20
	// changeBytes is about the size of a change without its state.
	changeBytes = 128
	// exchangePauseMin and exchangePauseMax bound the pause after one that has failed.
	exchangePauseMin, exchangePauseMax = 5 * time.Millisecond, 200 * time.Millisecond
	// complainAfter is how long a coordinator may be away before the log hears of it, and again.
	complainAfter = 10 * time.Second
)

// exchange is one with the queues that its claims and changes are of.
type exchange struct {
	share.Exchange
	claiming, changing []*queue
	formers            []batch.LeaderEpoch // of claiming
	// number is that of its claims. It is drawn while their queues are alive, so that those of their
	// successors have higher ones, however long it takes to send them.
	number uint64
}

// write is the one goroutine of a group that talks to its coordinator. While it waits for an
// answer, the changes of all members gather for the next exchange. It ends when there are none.
func (g *group) write() {
	pause, complainAt := exchangePauseMin, g.d.now().Running+complainAfter
	for x := g.collect(); x != nil; x = g.collect() {
		g.findFirsts(x)
		answer, err := g.d.o.Host.Exchange(g.d.life, g.id, &x.Exchange)
		if err == nil && (len(answer.Claims) != len(x.Claims) || len(answer.Changes) != len(x.Changes)) {
			err = fmt.Errorf("the answer is not to %d claims and %d changes", len(x.Claims), len(x.Changes))
		}
		now := g.d.now().Running
		if g.conclude(x, answer, err == nil) {
			pause, complainAt = exchangePauseMin, now+complainAfter
			continue
		}
		if now >= complainAt {
			complainAt = now + complainAfter
			g.d.o.Logger.Warn("a share group gets no records, for its coordinator stores nothing",
				zap.String("group", g.id), zap.Error(err))
		}
		if !g.d.sleep(pause) {
			return
		}
		pause = min(2*pause, exchangePauseMax)
	}
}

// collect returns the next exchange; nil ends the writer.
func (g *group) collect() *exchange {
	g.mu.Lock()
	defer g.unlock()
	x, bytes, at := &exchange{}, int64(0), g.d.now()
	for len(g.mu.pending) > 0 && len(x.claiming) < exchangeClaimsMax && bytes < exchangeBytesMax {
		q := g.mu.pending[0]
		err := g.refreshLocked(q, at)
		g.mu.pending[0], g.mu.pending, q.isPending = nil, g.mu.pending[1:], false
		switch {
		case err != nil:
			continue
		case q.ledger == nil:
			x.claiming, x.formers = append(x.claiming, q), append(x.formers, q.former)
		case q.ledger.IsDirty() || q.isWhole || q.isDoubted:
			c := share.Change{Partition: q.partition, Tenure: q.tenure}
			if q.ledger.IsDirty() || q.isWhole {
				q.serial++
				c.Serial = q.serial
				if c.State, c.IsWhole = q.ledger.Change(q.isWhole); q.hasTotals {
					c.Totals = new(q.ledger.Totals())
				}
			}
			x.Changes, x.changing = append(x.Changes, c), append(x.changing, q)
			bytes += changeBytes + c.State.Bytes()
		default:
			continue
		}
		q.isAsking, q.isDoubted, q.isWhole, q.heardAt = true, false, false, at.Running
	}
	if len(x.claiming)+len(x.changing) == 0 {
		g.mu.isWriting = false
		return nil
	}
	if len(x.claiming) > 0 {
		x.number = g.d.claims.Add(1)
	}
	return x
}

// findFirsts makes the claims. A search by time reads the disk, so no lock is held.
func (g *group) findFirsts(x *exchange) {
	claiming := x.claiming[:0]
	for i, q := range x.claiming {
		if q.first == batch.NoOffset {
			first, err := q.log.First(g.id)
			if err != nil {
				g.mu.Lock()
				g.refuseLocked(q, err)
				g.unlock()
				continue
			}
			q.first = first
		}
		claiming = append(claiming, q)
		x.Claims = append(x.Claims, share.Claim{
			Partition: q.partition, LeaderEpoch: q.log.LeaderEpoch(), Start: q.first, Number: x.number,
			Former: endOf(q.log, x.formers[i]),
		})
	}
	x.claiming = claiming
}

// endOf returns where an epoch ends, if there is one. Offsets that retention or compaction have
// emptied behind it count to it: a copy does not know whose they were, and they are no loss.
func endOf(log Log, epoch batch.LeaderEpoch) *share.EpochEnd {
	if epoch == batch.NoLeaderEpoch {
		return nil
	}
	end := log.EpochEnd(epoch)
	if end >= 0 {
		end = max(end, log.Start())
		readable := log.End(false)
		next, _, err := log.Read(nil, end, 1, false) // Who reads for a member tells of an error.
		if err == nil && len(next) == 0 {
			end = max(end, readable)
		}
		for b := range Batches(next) {
			end = max(end, b.BaseOffset())
		}
	}
	return &share.EpochEnd{Epoch: epoch, End: end}
}

// conclude takes the answer, if there is one, and says whether the next exchange may follow at
// once. A claim that has to wait, as for memory, holds up no other partition.
func (g *group) conclude(x *exchange, a share.Answer, isAnswered bool) (isDone bool) {
	g.mu.Lock()
	defer g.unlock()
	isDone = isAnswered
	at := g.d.now()
	for i, q := range x.claiming {
		if q.isAsking = false; isAnswered {
			g.claimedLocked(q, a.Claims[i], at)
		} else {
			g.pendLocked(q)
		}
	}
	for i, q := range x.changing {
		verdict := share.Again
		if isAnswered {
			verdict = a.Changes[i]
		}
		isDone = isDone && verdict != share.Again
		g.changedLocked(q, x.Changes[i].Serial, verdict, at)
	}
	g.settleLocked()
	return isDone
}

func (g *group) claimedLocked(q *queue, grant share.Grant, at ledger.Moment) {
	switch {
	case q.dropped != nil:
	case grant.Verdict == share.Granted:
		if g.counts == nil {
			g.counts = g.d.countsOf(g.id)
		}
		q.settings, q.tenure, q.round = q.log.Settings(g.id), grant.Tenure, grant.Round
		q.ledger = ledger.New(&grant, q.log.End(false), q.settings.Rules, at)
		q.hasTotals = grant.Totals != nil
		q.ledger.Trim(q.log.Start(), at)
		if grant.Lost > 0 {
			g.d.o.Logger.Warn("a partition has lost records that a share group had; the group goes back",
				zap.String("group", g.id), zap.String("topic", q.log.Topic()),
				zap.Int32("partition", q.partition.Index), zap.Int64("offset", int64(grant.State.Next)),
				zap.Int64("lost", grant.Lost))
		}
		q.wake()
		g.tendLocked(q, at)
	case grant.Verdict == share.Again:
		q.claimPause = min(max(2*q.claimPause, exchangePauseMin), exchangePauseMax)
		g.setTimerLocked(q, at, q.claimPause)
	case grant.Verdict == share.NeedsEnd:
		q.former = grant.Former
		g.pendLocked(q)
	case grant.Verdict == share.Unwanted:
		g.refuseLocked(q, fmt.Errorf("%w: group %q, topic %s", ErrUnwanted, g.id, q.log.Topic()))
	default:
		g.refuseLocked(q, fmt.Errorf("%w: a later leader has claimed it", ErrFenced))
	}
}

// refuseLocked drops a queue that has no ledger. Its members hear why before they try again.
func (g *group) refuseLocked(q *queue, reason error) {
	for p := range q.places {
		if p.queue == q {
			p.refusal = reason
		}
	}
	g.dropLocked(q, reason)
}

func (g *group) changedLocked(q *queue, serial uint64, verdict share.Verdict, at ledger.Moment) {
	q.isAsking = false
	switch verdict {
	case share.Granted:
		q.durable = max(q.durable, serial)
		g.tendLocked(q, at)
	case share.Again:
		// It may be stored, lost, or still on its way: a whole state with a later serial is right then.
		q.isWhole, q.isDoubted = serial > 0 && !mutant.On(mutant.ShareLostChangeForgotten), true
		if serial > 0 && mutant.On(mutant.ShareLostChangeForgotten) {
			q.serial--
		}
		g.pendLocked(q)
	default:
		g.dropLocked(q, fmt.Errorf("%w: its state was reset, or has gone to another leader", ErrFenced))
	}
}
