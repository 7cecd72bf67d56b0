package partition

import (
	"context"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
)

// idStore is the annex of the schedule index as the store of a partition's message ids.
type idStore struct{ index.Annex }

// Apply makes one change.
func (s idStore) Apply(c *dedup.Change) error {
	change := index.AnnexChange{Set: make([]index.AnnexPair, len(c.Set)), Remove: c.Remove}
	for i := range c.Set {
		change.Set[i] = index.AnnexPair(c.Set[i])
	}
	return s.Annex.Apply(&change)
}

// askIDs looks up in the store which ids of a batch came before.
func (p *Partition) askIDs(ctx context.Context, q *dedup.Question) error {
	if err := p.awaitIDRoom(ctx); err != nil {
		return err
	}
	if err := p.ids.Ask(q); err != nil {
		return p.askFailed(err)
	}
	return nil
}

// awaitIDRoom waits while as many message ids are in memory as may be.
func (p *Partition) awaitIDRoom(ctx context.Context) error {
	if p.node.Manual { // nobody else does it
		if err := p.SaveIDs(nil); err != nil {
			return p.ScheduleError(err)
		}
	}
	for {
		saved := p.ids.Full()
		if saved == nil {
			return nil
		}
		if err := p.leadsIn(p.LeaderEpoch()); err != nil {
			return err
		}
		p.node.WantIDsSaved(p)
		select {
		case <-saved:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.ended:
			return p.inService()
		}
	}
}

// SaveIDs puts the ids of what is durable into the index.
func (p *Partition) SaveIDs(quit <-chan struct{}) error {
	if p.ids.Full() != nil && p.isReplica() {
		// Nobody would ask again when they are committed.
		ends := group.Ends(p.endsWith(p.logs()[progress.Staging]))
		if _, err := p.awaitCommit(ends, quit); err != nil {
			return err
		}
	} else if p.ids.Full() != nil {
		// In periodic mode the next fsync may be far.
		if err := p.flushLogs(); err != nil {
			return err
		}
	}
	return p.ids.Save(p.durableEnds())
}

// judgeIDsLocked finds out which ids of a batch came before, and so to which log it goes: one
// without schedules and duplicates is a plain batch. If ok is false, the batch cannot be appended
// now, and a says why.
func (p *Partition) judgeIDsLocked(id batch.ProducerID, how *produced) (a attempt, ok bool) {
	how.judged = clock.ToMs(p.node.Clock.Now())
	ttlMs := how.cfg.DedupTTLMs
	v := p.ids.Judge(how.ids, id, p.node.Clock.NowFor(delay(ttlMs)), ttlMs)
	if v.Claimed != "" {
		return attempt{err: p.claimed(v.Claimed)}, false
	}
	if v.Stale {
		return attempt{next: stepLookUpIDs, ids: how.ids}, false
	}
	if int64(v.Originals[progress.Visible]) > p.hw[progress.Visible].Load() {
		// The duplicate goes to the staging log. There it could survive a crash that takes the original
		// from the partition log, and the record would be lost.
		return p.blockedLocked(), false
	}
	how.kind = progress.Visible
	if how.hasScheduleHeaders || how.txnStaged || v.Duplicates > 0 {
		how.kind = progress.Staging
	}
	if how.kind == progress.Staging && p.stage.Load() == nil {
		return attempt{next: stepOpenStaging}, false
	}
	return attempt{}, true
}

// noteIDsLocked remembers the new ids of a batch that was appended.
func (p *Partition) noteIDsLocked(
	ids []string, kind progress.LogKind, base, end batch.Offset, now clock.UnixMs,
) {
	if p.ids.Note(ids, dedup.Log(kind), end, now) {
		p.ids.Seal(dedup.Ends(p.endsLocked()))
		p.node.WantIDsSaved(p)
	}
	p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], base)
}

// IDsIndexed returns up to where the index has the message ids of the partition log, if it has any.
func (p *Partition) IDsIndexed() (end batch.Offset, ok bool) {
	ends, ok := p.ids.Remembered()
	return ends[progress.Visible], ok
}

// NoteIDsFlushed takes what IDsIndexed had returned before the index was made durable.
func (p *Partition) NoteIDsFlushed(end batch.Offset) { p.idsFlushed.Store(int64(end)) }

// leaveIDs makes sure that the message ids of what lies below an offset of the partition log are in
// the staging log, durably, as far as they still count: the batches are about to go, and an index
// that is lost is made from the logs. On a full disk it is enough that the index has them durably:
// else nothing could go that makes space. It reports false when it was told to quit. The caller
// holds work.
func (p *Partition) leaveIDs(to batch.Offset, quit <-chan struct{}) (bool, error) {
	p.mu.Lock()
	from, times := p.mu.idsFrom[progress.Visible], p.idTimesLocked()
	p.mu.Unlock()
	if from = max(from, times.expired()); from >= to {
		return true, nil
	}
	left, err := p.copyIDs(from, to, times, quit)
	if IsTransient(err) && !log.IsReadError(err) && p.idsFlushed.Load() >= int64(to) {
		p.Logger().Warn("no space to keep the message ids of deleted records in the staging log; they "+
			"are lost if the schedule index is", zap.Int64("from", int64(from)), zap.Int64("to", int64(to)),
			zap.Error(err))
		left, err = true, nil
	}
	if !left || err != nil {
		return false, err
	}
	p.mu.Lock()
	p.mu.idsFrom[progress.Visible] = max(p.mu.idsFrom[progress.Visible], to)
	p.mu.Unlock()
	return true, nil
}

// copyIDs writes the message ids between two offsets of the partition log into the staging log, and
// waits until they are durable there. It reports false when it was told to quit.
func (p *Partition) copyIDs(
	from, to batch.Offset, times idTimes, quit <-chan struct{},
) (bool, error) {
	leaver := idLeaver{p: p, times: times}
	if err := p.eachBatchWithIDs(from, to, leaver.take); err != nil {
		return false, err
	}
	if err := leaver.append(); err != nil {
		return false, err
	}
	if leaver.end == 0 {
		return true, nil
	}
	return p.awaitStaging(p.stage.Load(), leaver.end, quit)
}

// idLeaver writes message ids into the staging log.
type idLeaver struct {
	p     *Partition
	times idTimes
	batch dedup.Builder
	end   batch.Offset // behind the last batch
}

// take adds those of a batch of the partition log.
func (l *idLeaver) take(b batch.Batch) error {
	appended := l.times.latest(b)
	return validator.EachStoredID(b, func(id []byte) error {
		if err := l.batch.Add(id, appended); err != nil || !l.batch.IsFull() {
			return err
		}
		return l.append()
	})
}

func (l *idLeaver) append() error {
	if l.batch.Count() == 0 {
		return nil
	}
	b, err := l.batch.Build()
	if err != nil {
		return err
	}
	s := l.p.stage.Load()
	if s == nil {
		if s, err = l.p.makeStage(); err != nil {
			return err
		}
	}
	l.end, err = l.p.appendOwn(s, b)
	return err
}

// eachBatchWithIDs calls fn for every batch of the partition log between two offsets that has
// message ids. Of all others it reads the headers only.
func (p *Partition) eachBatchWithIDs(
	from, to batch.Offset, fn func(b batch.Batch) error,
) error {
	from = max(from, p.log.Start())
	if from >= to {
		return nil
	}
	var buf []byte
	return p.log.Headers(from, to, func(h batch.Batch, _ int) error {
		if !h.HasMessageIDs() || h.Count() == 0 || h.BaseOffset() < from {
			return nil
		}
		var err error
		if buf, err = readWhole(p.log, buf[:0], h); err != nil {
			return err
		}
		return fn(buf)
	})
}

// SweepIDs forgets message ids that do not count any more, if it is time.
func (p *Partition) SweepIDs(quit <-chan struct{}) error {
	ttlMs := p.config.Load().DedupTTLMs
	now := p.node.Clock.NowFor(delay(ttlMs))
	for more := p.ids.SweepDue(now, ttlMs); more; {
		select {
		case <-quit:
			return nil
		case <-p.ended:
			return nil
		default:
		}
		var err error
		if more, err = p.ids.Sweep(now, ttlMs); err != nil {
			return p.ScheduleError(err)
		}
	}
	return nil
}
