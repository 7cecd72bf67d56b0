package dispatch

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file loads and stores the state of queues at the group coordinator. A queue is the state of
// one partition for one share group, and its ledger is the in-memory table of unfinished records.

const (
	// exchangeClaimsMax and exchangeBytesMax limit an exchange and its response to a few megabytes.
	exchangeClaimsMax = 64
	exchangeBytesMax  = 1 << 20
	// changeBytes is the approximate size of a change without its state.
	changeBytes = 128
	// warnAfter is how long exchanges must fail before a warning is logged, and the interval between
	// warnings.
	warnAfter = 10 * time.Second
)

var exchangeBackoff = task.NewBackoff(5*time.Millisecond, 200*time.Millisecond)

// exchange is one request to the group coordinator. It carries claims, which load a partition's
// state and obtain a fencing token, and changes, which update the state. claiming and changing hold
// the queue of each claim and each change.
type exchange struct {
	share.Exchange
	claiming, changing []*queue
	prevEpochs         []batch.LeaderEpoch // queue.prevEpoch of each element of claiming
	starts             []int               // queue.starts of each element of changing
	holders            []*session          // the session of each element of Holders
	// number is the sequence number of the claims. It is assigned under group.mu while their queues
	// are live. A queue that replaces one of them thus gets a higher number, however long this request
	// is delayed.
	number uint64
}

// writeLoop is the group's writer goroutine, which sends all its requests to the coordinator. While
// it waits for a response, the changes of all members accumulate for the next exchange. It exits
// when no queue is pending.
func (g *group) writeLoop() {
	pause, warnAt := exchangeBackoff.Min, g.d.now().Running+warnAfter
	for x := g.collect(); x != nil; x = g.collect() {
		g.buildClaims(x)
		response, err := g.d.o.Host.Exchange(g.d.ctx, g.id, &x.Exchange)
		if err == nil &&
			(len(response.Claims) != len(x.Claims) || len(response.Changes) != len(x.Changes)) {
			err = fmt.Errorf("the coordinator's response does not match the request's %d claims and %d "+
				"changes", len(x.Claims), len(x.Changes))
		}
		now := g.d.now().Running
		if g.handleResponse(x, response, err == nil) {
			pause, warnAt = exchangeBackoff.Min, now+warnAfter
			continue
		}
		if now >= warnAt {
			warnAt = now + warnAfter
			g.d.o.Logger.Warn("a share group receives no records because its coordinator is unreachable "+
				"or cannot store the group's state",
				zap.String("group", g.id), zap.Error(err))
		}
		if !g.d.sleep(pause) {
			return
		}
		pause = exchangeBackoff.Next(pause)
	}
}

// collect builds the next exchange from the pending queues. If there is nothing to send it returns
// nil, and the writer must exit.
func (g *group) collect() *exchange {
	g.mu.Lock()
	defer g.unlock()
	x, bytes, starts, at := &exchange{}, int64(0), 0, g.d.now()
	for len(g.mu.pending) > 0 && len(x.claiming) < exchangeClaimsMax && bytes < exchangeBytesMax {
		q := g.mu.pending[0]
		err := g.refreshLocked(q, at)
		g.mu.pending[0], g.mu.pending, q.isPending = nil, g.mu.pending[1:], false
		switch {
		case err != nil:
			continue
		case q.ledger == nil:
			x.claiming, x.prevEpochs = append(x.claiming, q), append(x.prevEpochs, q.prevEpoch)
		case q.ledger.IsDirty() || q.needsSnapshot || q.needsCheck:
			// A change whose Serial stays 0 stores nothing and only checks the fencing token.
			c := share.Change{Partition: q.partition, FencingToken: q.token}
			if q.ledger.IsDirty() || q.needsSnapshot {
				q.serial, q.writeFrom = q.serial+1, 0
				if q.ledger.IsBackedUp() {
					q.wake()
				}
				c.Serial = q.serial
				c.State, c.IsSnapshot = q.ledger.Change(q.needsSnapshot)
				c.Totals = new(q.ledger.Totals())
			}
			x.Changes, x.changing = append(x.Changes, c), append(x.changing, q)
			x.starts, starts, q.starts = append(x.starts, q.starts), starts+q.starts, 0
			bytes, q.requests = bytes+changeBytes+c.State.Bytes(), q.requests+1
		default:
			continue
		}
		q.isInFlight, q.needsCheck, q.needsSnapshot, q.checkedAt = true, false, false, at.Running
	}
	if len(x.claiming)+len(x.changing) > 0 || g.mu.throttle.needsReport {
		x.Flow, g.mu.throttle.needsReport = g.reportFlowLocked(starts, at), false
	}
	x.holders, g.mu.keeper.holders = g.mu.keeper.holders, nil
	for _, s := range x.holders {
		x.Holders = append(x.Holders, s.member)
	}
	if len(x.claiming)+len(x.changing)+len(x.holders) == 0 && x.Flow == nil {
		g.mu.isWriting = false
		return nil
	}
	if len(x.claiming) > 0 {
		x.number = g.d.claims.Add(1)
	}
	return x
}

// buildClaims fills in x.Claims. It runs without group.mu, because looking up the initial offset by
// timestamp reads the disk.
func (g *group) buildClaims(x *exchange) {
	claiming := x.claiming[:0]
	for i, q := range x.claiming {
		if q.initialOffset == batch.NoOffset {
			first, err := q.log.InitialOffset(g.id)
			if remote := asRemote(err); remote != nil {
				first = batch.NoOffset // A group that has a state does not need it.
				g.mu.Lock()
				g.warnRemoteLocked(q, remote)
				g.unlock()
			} else if err != nil {
				g.mu.Lock()
				g.failClaimLocked(q, err)
				g.unlock()
				continue
			}
			q.initialOffset = first
		}
		claiming = append(claiming, q)
		x.Claims = append(x.Claims, share.Claim{
			Partition: q.partition, LeaderEpoch: q.log.LeaderEpoch(), Start: max(q.initialOffset, 0),
			LacksStart: q.initialOffset == batch.NoOffset,
			Number:     x.number,
			PrevEpoch:  epochEnd(q.log, x.prevEpochs[i]),
		})
	}
	x.claiming = claiming
}

// epochEnd returns the end offset of a leader epoch, or nil for NoLeaderEpoch. The result includes
// the offsets directly after the epoch that retention or compaction has removed. A replica that
// copied the log cannot know the epoch of those offsets, and the coordinator must not mistake them
// for truncated records.
func epochEnd(log Log, epoch batch.LeaderEpoch) *share.EpochEnd {
	if epoch == batch.NoLeaderEpoch {
		return nil
	}
	end := log.EpochEnd(epoch)
	if end >= 0 {
		end = max(end, log.Start())
		readable := log.End(false)
		next, _, err := log.Read(nil, end, 1, false) // A later fetch reports a read error.
		if err == nil && len(next) == 0 {
			end = max(end, readable)
		}
		for b := range Batches(next) {
			end = max(end, b.BaseOffset())
		}
	}
	return &share.EpochEnd{Epoch: epoch, End: end}
}

// handleResponse applies the coordinator's response, or schedules a retry if there is none. It
// reports whether the next exchange may start without a backoff. A claim that has to wait, for
// example for coordinator memory, has its own backoff and delays no other partition.
func (g *group) handleResponse(
	x *exchange, response share.ExchangeResponse, hasResponse bool,
) (isDone bool) {
	g.mu.Lock()
	defer g.unlock()
	if isDone = hasResponse; !hasResponse {
		response.Flow = nil
	}
	at := g.d.now()
	for i, q := range x.claiming {
		q.isInFlight = false
		if hasResponse {
			g.handleGrantLocked(q, response.Claims[i], at)
		} else {
			g.scheduleWriteLocked(q)
		}
	}
	for i, q := range x.changing {
		verdict := share.Retry
		if hasResponse {
			verdict = response.Changes[i]
		}
		isDone = isDone && verdict != share.Retry
		if verdict != share.Granted {
			q.starts += x.starts[i] // The limits are checked again with the next change.
		} else if x.starts[i] > 0 && response.Flow != nil && response.Flow.IsRefused {
			q.refusedSerial = x.Changes[i].Serial
		}
		g.handleVerdictLocked(q, x.Changes[i].Serial, verdict, at)
	}
	for i, s := range x.holders {
		if hasResponse && i < len(response.AreMembers) {
			g.keepLocked(s, response.AreMembers[i], at)
		}
	}
	if x.Flow != nil {
		g.receiveAdviceLocked(response.Flow, at)
	}
	g.notifyWaitersLocked()
	return isDone
}

// handleGrantLocked applies the coordinator's response to the claim of q. If the claim is granted,
// it builds the ledger from the stored state.
func (g *group) handleGrantLocked(q *queue, grant share.Grant, at ledger.Moment) {
	switch {
	case q.dropErr != nil:
	case grant.Verdict == share.Granted:
		if g.counts == nil {
			g.counts, g.digest = g.d.countsOf(g.id), digestOf(g.id)
		}
		q.settings, q.token, q.stateEpoch = q.log.Settings(g.id), grant.FencingToken, grant.StateEpoch
		q.ledger = ledger.New(&grant, q.log.End(false), q.settings.Rules, at)
		q.log.Claimed(grant.State.Start())
		q.baseline = grant.Baseline
		q.ledger.Trim(q.log.Start(), at)
		if grant.Lost > 0 {
			g.d.o.Logger.Warn(
				"a partition was truncated below a share group's position; rewinding the group",
				zap.String("group", g.id), zap.String("topic", q.log.Topic()),
				zap.Int32("partition", q.partition.Index), zap.Int64("offset", int64(grant.State.Next)),
				zap.Int64("lost", grant.Lost))
		}
		q.wake()
		g.reconcileLocked(q, at)
	case grant.Verdict == share.Retry:
		q.claimBackoff = exchangeBackoff.Next(q.claimBackoff)
		g.setTimerLocked(q, at, q.claimBackoff)
	case grant.Verdict == share.NeedsEpochEnd:
		q.prevEpoch = grant.PrevEpoch
		g.scheduleWriteLocked(q)
	case grant.Verdict == share.NotSubscribed:
		g.failClaimLocked(q, fmt.Errorf("%w: group %q, topic %s", ErrNotSubscribed, g.id, q.log.Topic()))
	default:
		g.failClaimLocked(q, fmt.Errorf("%w: a newer leader has claimed the partition", ErrFenced))
	}
}

// failClaimLocked drops a queue whose claim has failed. Each of its sessions receives the error
// once before it tries again.
func (g *group) failClaimLocked(q *queue, reason error) {
	for p := range q.sessions {
		if p.queue == q {
			p.claimErr = reason
		}
	}
	g.dropLocked(q, reason)
}

// handleVerdictLocked applies the coordinator's response to a change of q. serial is 0 if the
// change only checked the fencing token.
func (g *group) handleVerdictLocked(
	q *queue, serial uint64, verdict share.Verdict, at ledger.Moment,
) {
	q.isInFlight = false
	switch verdict {
	case share.Granted:
		q.durableSerial, q.confirmed = max(q.durableSerial, serial), q.requests
		if events := q.ledger.TakeEvents(at); len(events) > 0 {
			by := author{g.digest, q.stateEpoch, q.log.LeaderEpoch()}
			g.d.record(g.id, q.partition, q.log, by, events)
		}
		if lost := q.ledger.TakeLoss(); lost.Events > 0 && q.log.StoresNotes() {
			g.d.lose(loss{q.partition, source{g.id, q.log.Topic()}, lost})
		}
		g.reconcileLocked(q, at)
	case share.Retry:
		// The change may be stored, lost or still in flight. Sending the full state with a higher serial
		// number is correct in all three cases.
		q.needsSnapshot, q.needsCheck = serial > 0, true
		g.scheduleWriteLocked(q)
	default:
		g.dropLocked(q, fmt.Errorf("%w: its state was reset or claimed by another leader", ErrFenced))
	}
}
