package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// errUnreleased means that a transaction that commits holds more since it was looked at.
var errUnreleased = errors.New("a transaction has batches that were not released")

// releaseMax is how long one marker may be busy with what its transaction holds: who writes it may
// have to stop.
const releaseMax = 2 * time.Second

// release appends again what the producer's transaction holds, as staged batches, which wait for
// their times from now on. Wherever it is cut off, the next call goes on: a coordinator repeats its
// marker until it is answered.
func (p *Partition) release(m producers.TxnMarker) error {
	return p.releaseWhile(m.ProducerID, p.node.Clock.Elapsed(), func(batch.Batch) (bool, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return true, p.mu.window.JudgeMarker(m)
	})
}

// releaseWhile releases the txn-staged batches of a producer in their order, as long as they are
// meant.
func (p *Partition) releaseWhile(
	id batch.ProducerID, began time.Duration, isMeant func(stored batch.Batch) (bool, error),
) error {
	for epoch := p.LeaderEpoch(); ; {
		p.mu.Lock()
		base, released, ok := p.mu.window.TxnStaged.Next(id)
		err := p.leadsIn(epoch)
		p.mu.Unlock()
		if !ok || err != nil {
			return err
		}
		stored, err := readStaged(p.logOf(progress.Staging), base)
		if err != nil {
			return p.readError(err)
		}
		if ok, err := isMeant(stored); !ok || err != nil {
			return err
		}
		if p.node.Clock.Elapsed()-began > releaseMax {
			return fmt.Errorf("%w: %d batches of producer %d are staged in partition %s; repeat the marker",
				ErrReleasing, released, id, p.Name())
		}
		if err := p.releaseEarlier(stored, began); err != nil {
			return err
		}
		err = p.releaseBatch(id, base, released)
		if err != nil && !errors.Is(err, timer.ErrFenced) {
			return err
		}
	}
}

// releaseBatch releases one batch. The error is timer.ErrFenced if somebody else has done it, or it
// has to be tried again.
func (p *Partition) releaseBatch(id batch.ProducerID, base batch.Offset, released int) error {
	defer p.siblings.begin()()
	epoch := p.LeaderEpoch()
	now, line := p.node.Clock.Stamp()
	r, unlock, err := p.releaseNamed(base, staging.Commit{
		Now: now, Released: released, Line: line, Late: p.node.Clock.Late,
	})
	if err != nil {
		return err
	}
	defer unlock()
	if len(r.ids) > 0 {
		if err := p.awaitIDRoom(context.Background()); err != nil { // or until the partition closes
			return err
		}
	}
	isNext := func() bool {
		at, _, ok := p.mu.window.TxnStaged.Next(id)
		// The clock may have stepped while this waited for names or memory. Then what it would have
		// brought forward was put off already, but for this batch: it is made anew.
		_, lineNow := p.node.Clock.Stamp()
		return ok && at == base && lineNow == line && p.LeaderEpoch() == epoch
	}
	_, err = sink{p}.append(progress.Staging, r.batch, isNext, func(base, end batch.Offset) {
		p.mu.window.TxnStaged.Add(r.batch, r.info.Waits())
		p.stage.Load().schedule.Fence(end, r.info.IDs)
		p.mu.arriving.Add(end, r.info.Waits())
		p.noteDoubtedLocked(&r.info)
		if len(r.ids) > 0 {
			p.noteIDsLocked(r.ids, progress.Staging, base, end, clock.ToMs(p.node.Clock.Now()))
		}
		if r.info.Elsewhere {
			p.tellLaterLocked(r.batch, base, progress.Waiting{Need: end})
		}
	})
	return err
}

// releaseNamed makes the staged batch that a txn-staged one becomes. What it names means something
// from now on in all partitions of the topic: they accept none of it until unlock is called.
func (p *Partition) releaseNamed(
	base batch.Offset, c staging.Commit,
) (r release, unlock func(), err error) {
	r, err = releaseOf(p.logOf(progress.Staging), base, c)
	if err != nil {
		return r, nil, p.readError(err)
	}
	others := p.siblings.all()
	if others == nil && !r.info.Recurs || len(r.info.IDs) == 0 {
		return r, func() {}, nil
	}
	how := &produced{}
	if how.names, err = names.OfStaged(r.batch, r.info.Recurs); err != nil {
		return r, nil, p.readError(err)
	}
	if unlock, err = p.lockNames(context.Background(), r.batch, how); err != nil {
		return r, nil, err
	}
	c.Elsewhere, c.Running = names.PlacesOf(how.names.Elsewhere), how.names.Running
	if c.Elsewhere != nil || len(c.Running) > 0 {
		if r, err = releaseOf(p.logOf(progress.Staging), base, c); err != nil {
			unlock()
			return r, nil, p.readError(err)
		}
	}
	return r, unlock, nil
}

// release is what a txn-staged batch comes to.
type release struct {
	batch batch.Batch
	info  staging.Info
	ids   []string // message ids
}

// releaseOf makes the staged batch that the txn-staged one at base becomes if its transaction
// commits now.
func releaseOf(l *log.Log, base batch.Offset, c staging.Commit) (r release, err error) {
	stored, err := readStaged(l, base)
	if err != nil {
		return r, err
	}
	if r.batch, r.info, err = staging.Release(nil, stored, c); err != nil {
		return r, err
	}
	err = staging.EachMessageID(r.batch, func(id []byte, _ clock.UnixMs) error {
		r.ids = append(r.ids, string(id))
		return nil
	})
	return r, err
}

// stagedReadBytes is how much is read of a txn-staged batch at first: many are small, and a
// transaction may have very many.
const stagedReadBytes = 4 << 10

// readStaged reads the txn-staged batch at base.
func readStaged(l *log.Log, base batch.Offset) (batch.Batch, error) {
	p, err := l.Read(nil, log.ReadRequest{
		From: base, Bound: l.End(), MaxBytes: stagedReadBytes, MinOne: true,
	})
	if err != nil {
		return nil, err
	}
	if b := batch.Batch(p); len(b) > 0 && b.BaseOffset() == base {
		return b[:b.Length()], nil
	}
	return nil, fmt.Errorf("%w: it has ended, and offset %d of the staging log is gone",
		producers.ErrInvalidTxnState, base)
}

// endTxnStagedLocked appends a marker to the staging log, if a transaction of its producer holds
// anything there.
func (p *Partition) endTxnStagedLocked(marker batch.Batch, a *localAppend) error {
	id := marker.ProducerID()
	if p.mu.window.TxnStaged.Batches(id) == 0 {
		return nil
	}
	b := append(batch.Batch(nil), marker...)
	b.SetAttributes(b.Attributes() | batch.KindTransaction.Attributes())
	b.SealCRC()
	_, end, err := p.logOf(progress.Staging).Append(b, p.LeaderEpoch())
	if err != nil {
		return p.appendError(err)
	}
	p.mu.window.EndStaged(b, end)
	p.ids.EndClaims(id)
	a.staged, a.reached = true, p.appendedLocked(progress.Staging, len(b), end)
	return nil
}

// learnTxnStaged finds out which transactions hold records at the end of the staging log. The
// oldest of them begins at from, or later.
func (p *Partition) learnTxnStaged(l *log.Log, from batch.Offset) error {
	if l == nil {
		return nil
	}
	if err := p.replayTxnStaged(l, from, l.End()); err != nil {
		return err
	}
	return p.learnUnreleased(l)
}

// replayTxnStaged gives the transactions the headers of a part of the staging log.
func (p *Partition) replayTxnStaged(l *log.Log, from, to batch.Offset) error {
	if from >= to {
		return nil
	}
	err := l.Headers(max(from, l.Start()), to, func(b batch.Batch, _ int) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !producers.IsReleased(b) || !mutant.On(mutant.ReleaseForgotten) {
			p.mu.window.TxnStaged.Add(b, 0)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("transactions in the staging log of partition %s: %w", p.Name(), err)
	}
	return nil
}

// learnUnreleased reads what open transactions hold, which their headers do not tell. Nobody
// appends meanwhile.
func (p *Partition) learnUnreleased(l *log.Log) error {
	txns := &p.mu.window.TxnStaged
	for id, base := range txns.Unreleased() {
		r, err := releaseOf(l, base, staging.Commit{})
		if err != nil {
			return fmt.Errorf("read a transaction in partition %s: %w", p.Name(), err)
		}
		p.mu.Lock()
		txns.AddWaiting(id, r.info.Waits())
		txns.Name(id, r.info.IDs)
		p.mu.Unlock()
		p.ids.Claim(id, r.ids)
	}
	return nil
}

// A transaction may name one id in several partitions of a topic: it cancels a reminder and sets it
// anew, and the client spreads records without a key. Its markers come in any order, so a
// txn-staged record says in its terms what the transaction had under its id elsewhere when it was
// accepted. That is released first, and is durable first: else a crash could have it released
// again, as the later one.

// findNamesInTxn notes where the transaction of a batch has named its ids before.
func (p *Partition) findNamesInTxn(b batch.Batch, n *names.Batch) {
	parts := p.siblings.all()
	if parts == nil {
		parts = []*Partition{p}
	}
	findInTxn(b, n, parts, p)
}

// findInTxn looks into some partitions, for p, which is nil if it is of another group.
func findInTxn(b batch.Batch, n *names.Batch, parts []*Partition, p *Partition) {
	ids := n.All()
	if len(ids) == 0 {
		return
	}
	hashes := names.Hashes(ids)
	n.InTxn = map[string][]staging.Elsewhere{}
	for _, q := range parts {
		if q == nil {
			continue
		}
		found, before := q.namesInTxn(b, hashes)
		for _, i := range found {
			places := n.InTxn[ids[i]]
			if q != p {
				places = names.WithPlace(places, staging.Elsewhere{Partition: q.index, Before: before})
			}
			n.InTxn[ids[i]] = places
		}
	}
}

// namesInTxn returns which of the hashes the transaction of a batch may hold here, and a position
// behind all that it holds.
func (p *Partition) namesInTxn(
	b batch.Batch, hashes []uint64,
) (found []int, before entry.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	found, end, ok := p.mu.window.TxnStaged.Find(b, hashes)
	if !ok {
		return nil, before
	}
	return found, entry.Position{Epoch: p.LeaderEpoch(), Offset: end}
}

// releaseEarlier releases what a txn-staged batch follows in other partitions, and waits until that
// is durable. A batch follows only what was accepted before it, so there is no circle.
func (p *Partition) releaseEarlier(stored batch.Batch, began time.Duration) error {
	earlier, err := staging.EarlierInTxn(stored)
	if err != nil {
		return p.readError(err)
	}
	others := p.siblings.all()
	for _, e := range earlier {
		if p.siblings.isAbroad(e.Partition) {
			if err := p.releaseAbroad(stored.ProducerID(), e); err != nil {
				return err
			}
			continue
		}
		if int(e.Partition) >= len(others) || others[e.Partition] == nil {
			if err := p.siblings.await(); err != nil {
				return err
			}
			p.deaf(e.Partition, errNotOpened)
			continue
		}
		q := others[e.Partition]
		err := q.releaseBefore(stored.ProducerID(), e.Before, began, p.ended)
		if err != nil && q.closed.Load() {
			p.deaf(e.Partition, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// releaseBefore releases what a producer's transaction has staged before a position, durably.
func (p *Partition) releaseBefore(
	id batch.ProducerID, before entry.Position, began time.Duration, quit <-chan struct{},
) error {
	err := p.releaseWhile(id, began, func(b batch.Batch) (bool, error) {
		at := entry.Position{Epoch: b.LeaderEpoch(), Offset: b.BaseOffset()}
		return at.Compare(before) < 0, nil
	})
	if s := p.stage.Load(); err == nil && s != nil {
		err = p.settleStaging(s.log.End(), quit)
	}
	return err
}

// reportStaging makes sure that the commit of a batch's transaction will wait for this partition's
// marker, if the batch is to be txn-staged. An earlier batch of the transaction has done that, too.
func (p *Partition) reportStaging(b batch.Batch, how *produced) error {
	if !how.txnStaged || how.options.BeforeStaging == nil || mutant.On(mutant.StagedUnreported) {
		return nil
	}
	p.mu.Lock()
	_, _, isReported := p.mu.window.TxnStaged.Find(b, nil)
	p.mu.Unlock()
	if isReported {
		return nil
	}
	return how.options.BeforeStaging(b.ProducerID(), b.ProducerEpoch())
}

// appendTxnStagedLocked appends the txn-staged part of a new batch. The ack is nil
// if the plain part is still to come.
func (p *Partition) appendTxnStagedLocked(b batch.Batch, how *produced) attempt {
	now, line := p.node.Clock.Stamp()
	how.line = line
	stored, info, err := p.stageLocked(b, how, now)
	if err == nil {
		err = p.admitTxnStagedLocked(b, &info, how)
	}
	if err != nil {
		return p.refuse(err, &info, how)
	}
	base, end, err := p.logOf(progress.Staging).Append(stored, p.LeaderEpoch())
	if err != nil {
		return attempt{next: stepHandleWriteError, err: err}
	}
	p.mu.window.TxnStaged.Add(stored, info.Waits())
	p.mu.window.TxnStaged.Name(b.ProducerID(), info.IDs)
	if how.ids != nil {
		p.ids.Claim(b.ProducerID(), how.ids.New())
		p.traffic.duplicates.Add(int64(info.Duplicates))
	}
	entry := producers.Entry{
		First: b.BaseSequence(), Last: b.LastSequence(),
		Kind: progress.Staging, Base: base, End: end, AppendMs: -1, Parted: stored.IsParted(),
	}
	var reached []progress.Waiting
	if !entry.Parted {
		entry.Ack = progress.NewAck(how.result(&entry, p.LogStart()))
		reached = p.queueLocked(progress.Staging, progress.Waiting{Need: end, Ack: entry.Ack})
	}
	p.mu.window.Accept(b, entry, false, now)
	p.traffic.appended(len(b), b.Count())
	reached = append(reached, p.appendedLocked(progress.Staging, len(stored), end)...)
	return attempt{ack: entry.Ack, next: stepAnnounce, kind: progress.Staging, reached: reached}
}

// admitTxnStagedLocked refuses what would be too much if the transaction commits. Then it is too
// late.
func (p *Partition) admitTxnStagedLocked(
	b batch.Batch, info *staging.Info, how *produced,
) error {
	if n := p.mu.window.TxnStaged.Batches(b.ProducerID()); n >= producers.TxnBatchesMax {
		return fmt.Errorf("%w: the transaction has %d batches with records for later in partition %s:"+
			" commit more often", ErrTooManyPending, n, p.Name())
	}
	if how.ids != nil && p.ids.Claimed()+len(how.ids.New()) > dedup.ClaimedMax {
		return fmt.Errorf("%w: open transactions have %d message ids in partition %s: commit more often",
			ErrTooManyPending, p.ids.Claimed(), p.Name())
	}
	_, err := p.admitLocked(info, how)
	return err
}

// txnStagedFrom returns the staging offset from which on open transactions hold records.
func (p *Partition) txnStagedFrom() batch.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.window.TxnStaged.From()
}
