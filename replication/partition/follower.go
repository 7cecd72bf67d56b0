package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// A follower's logs have what its leader has sent, committed or not. All else is derived from them
// as far as they are committed, by the code that a start uses: the producer window, transactions
// and message ids here, at each commit, and the schedule by its own steps.

// following is how far that is. Partition.following has it.
type following struct {
	replay *producers.Replay // nil while the partition is blank
	// at is up to where the replay has the logs: the high watermarks, unless a commit was cut short.
	at group.Ends
	// idsAt is up to where the message ids are known. The index may have kept more of them.
	idsAt group.Ends
	// appendedBy is that of the bounds up to which it follows.
	appendedBy clock.UnixMs
	// headers are those of the newest batches of the partition log, which wait for their commit. To
	// find them in the log again would be a third of a follower's work.
	headers []byte
}

// headersKeptMax bounds following.headers; the others are read from the log.
const headersKeptMax = 16 * batch.HeaderBytes

// keepHeaders notes those of batches that the partition log has taken.
func (p *Partition) keepHeaders(batches []byte) {
	p.following.Lock()
	defer p.following.Unlock()
	f := &p.following.following
	for len(batches) > 0 && len(f.headers) < headersKeptMax {
		f.headers = append(f.headers, batches[:batch.HeaderBytes]...)
		batches = batches[batch.Batch(batches).Length():]
	}
}

// followKept takes in the kept headers below an offset, as far as none is missing between them.
func (p *Partition) followKept(to batch.Offset, now clock.UnixMs) (err error) {
	f, n := &p.following.following, 0
	for ; n < len(f.headers) && err == nil; n += batch.HeaderBytes {
		h := batch.Batch(f.headers[n:][:batch.HeaderBytes])
		if h.BaseOffset() >= to {
			break
		}
		if h.BaseOffset() == f.at[progress.Visible] {
			err = p.followBatch(progress.Visible, h, now)
		}
	}
	f.headers = append(f.headers[:0], f.headers[n:]...)
	return err
}

// openAsFollower is learn and join for a replica: it derives up to its producer snapshot, which is
// committed, and the group tells it the rest. Without a snapshot for what the logs lack it is
// blank.
func (p *Partition) openAsFollower(r *producers.Replay, stagingLog *log.Log, spec *Spec) error {
	p.mu.window = producers.NewReplay().Window
	p.mu.idsFrom = r.IDsFrom
	err := p.openIDs()
	if err == nil {
		err = p.join(stagingLog, spec)
	}
	if err != nil {
		return err
	}
	if p.hasSnapshotFor(r) {
		err = p.followAnew(r, r.Snapshot.Ends, false)
	} else {
		err = p.openAborted(0)
	}
	if err != nil {
		p.member.Leave()
		if s := p.stage.Load(); s != nil {
			s.member.Leave()
		}
	}
	return err
}

// followAnew derives everything from a snapshot on, up to ends that are committed. knowsIDs says
// that the message ids are right already. The caller holds work, or is the only one.
func (p *Partition) followAnew(r *producers.Replay, to group.Ends, knowsIDs bool) error {
	p.following.Lock()
	defer p.following.Unlock()
	p.remade.Add(1)
	defer p.remade.Add(1)
	f, logs := &p.following.following, p.logs()
	if err := p.openAborted(r.Snapshot.AbortedEnd); err != nil {
		return err
	}
	p.mu.Lock()
	p.mu.window, p.mu.unstable = r.Window, progress.Unstable{}
	p.mu.lastDeliveryMs, p.mu.checkpointedEnds = r.LastDeliveryMs, r.Snapshot.Ends
	for _, first := range r.Window.OpenTransactions() {
		p.mu.unstable.Begin(first)
	}
	if !knowsIDs {
		p.mu.milestones = r.Snapshot.Milestones
	}
	p.mu.Unlock()
	*f = following{replay: r, at: r.Snapshot.Ends, idsAt: to}
	if !knowsIDs {
		if err := p.learnIDs(r, logs[progress.Staging], dedup.Ends(to)); err != nil {
			return err
		}
		known, _ := p.ids.Remembered()
		f.idsAt = group.Ends{max(to[0], known[0]), max(to[1], known[1])}
	}
	s := p.stage.Load()
	if s != nil {
		if err := p.replayTxnStaged(s.log, r.TxnStagedFrom, f.at[progress.Staging]); err != nil {
			return err
		}
	}
	if err := p.followOwned(to); err != nil || s == nil {
		return err
	}
	return s.schedule.Follow(to[progress.Staging], to[progress.Visible])
}

// commitAsFollower moves both high watermarks, and what follows from them.
func (p *Partition) commitAsFollower(at group.Position) error {
	p.following.Lock()
	defer p.following.Unlock()
	f := &p.following.following
	if f.replay == nil {
		return nil
	}
	if err := p.takeIDTimes(at.Bounds); err != nil {
		return err
	}
	if at.Ends[progress.Visible] > p.HighWatermark() {
		defer p.watchers.WakeAll()
	}
	to := group.Ends{max(at.Ends[0], f.at[0]), max(at.Ends[1], f.at[1])}
	if err := p.followOwned(to); err != nil {
		return p.readError(err)
	}
	if s := p.stage.Load(); s != nil {
		s.schedule.Advance(to[progress.Staging], to[progress.Visible])
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.agreeLocked(at.Bounds)
}

// takeIDTimes comes before the batches of a mark, which may be days old, and do not say so. The
// caller holds following.
func (p *Partition) takeIDTimes(text string) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.mu.shared.agreed
	if text != p.mu.shared.agreedText {
		if b, err = bounds.Read([]byte(text)); err != nil {
			return fmt.Errorf("partition %s: %w", p.Name(), err)
		}
		if len(b.Milestones) > 0 {
			p.mu.milestones = b.Milestones
		}
	}
	p.following.appendedBy = b.AppendedBy
	return nil
}

// followOwned takes in both logs up to the ends of one mark. After an error it can be called again.
// The caller holds following.
func (p *Partition) followOwned(to group.Ends) error {
	const visible, staged = progress.Visible, progress.Staging
	f := &p.following.following
	now := clock.ToMs(p.node.Clock.Now())
	err := p.followKept(to[visible], now)
	if err == nil && f.at[visible] < to[visible] {
		err = p.log.Headers(f.at[visible], to[visible], func(h batch.Batch, _ int) error {
			return p.followBatch(visible, h, now)
		})
	}
	if err != nil {
		return fmt.Errorf("follow the log of partition %s: %w", p.Name(), err)
	}
	if f.at[staged] < to[staged] {
		// Whole batches: their headers do not say whether they have message ids.
		err := p.logOf(staged).Batches(f.at[staged], to[staged], func(b batch.Batch) error {
			return p.followBatch(staged, b, now)
		})
		if err != nil {
			return fmt.Errorf("follow the staging log of partition %s: %w", p.Name(), err)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f.replay.Order()
	p.mu.lastDeliveryMs = f.replay.LastDeliveryMs
	p.mu.unstable.Passed(to[visible])
	p.firstUnstable.Store(int64(p.mu.unstable.First()))
	p.hw[visible].Store(int64(to[visible]))
	p.hw[staged].Store(int64(to[staged]))
	return nil
}

// followBatch takes the next batch of a log; of the partition log, its header.
func (p *Partition) followBatch(
	kind progress.LogKind, b batch.Batch, now clock.UnixMs,
) (err error) {
	f, end := &p.following.following, b.LastOffset()+1
	hasNewIDs := end > f.idsAt[kind] && (kind == progress.Staging || b.HasMessageIDs())
	if kind == progress.Visible && b.Count() > 0 && (hasNewIDs || b.IsControl()) {
		if b, err = readWhole(p.log, nil, b); err != nil {
			return err
		}
	}
	if hasNewIDs && b.Count() > 0 {
		if err := p.followIDs(kind, b); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f.replay.Follow(kind, b, now)
	f.at[kind] = end
	if end <= f.idsAt[kind] { // The index has its ids; the snapshot may not have known of any.
		p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], f.replay.IDsFrom[kind])
	}
	switch {
	case kind == progress.Staging:
		p.mu.window.TxnStaged.Add(b, 0)
	case b.IsTransactional() && b.Count() > 0:
		unsaved, err := p.replayTransactional(b)
		if unsaved >= abortedUnsavedMax {
			p.askCheckpointLocked()
		}
		return err
	}
	return nil
}

// followIDs notes the message ids of a batch, as its leader has. It also notes those that seem to
// have expired: a mark can come before the news that they count longer.
func (p *Partition) followIDs(kind progress.LogKind, b batch.Batch) error {
	f, end, isFull := &p.following.following, b.LastOffset()+1, false
	p.mu.Lock()
	l := idLearner{times: p.idTimesLocked(), found: p.mu.idsFrom}
	p.mu.Unlock()
	l.skipsExpired = mutant.On(mutant.IDsByOldTTL)
	if f.appendedBy != 0 && kind == progress.Visible {
		l.times.now = min(l.times.now, f.appendedBy)
	}
	l.learn = func(id []byte, appended clock.UnixMs) error {
		one := []string{string(batch.WithoutQuotes(id))}
		if isOld, err := p.isOldAppend(kind, b, one[0], appended); isOld || err != nil {
			return err
		}
		isFull = p.ids.Note(one, dedup.Log(kind), end, appended) || isFull
		return nil
	}
	take := l.visible
	if kind == progress.Staging {
		take = l.staged
	}
	if err := take(b); err != nil {
		return err
	}
	p.mu.Lock()
	p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], l.found[kind])
	p.mu.Unlock()
	if !isFull {
		return nil
	}
	// Here, and not by the node's worker: after a copy there may be more than fit into memory.
	sealed := dedup.Ends(f.at)
	sealed[kind] = end
	p.ids.Seal(sealed)
	return p.ids.Save(sealed)
}

// isOldAppend says that a batch must not set the time of an id, which may have come back since. The
// staging log is taken in after the partition log, and the ids of deleted records are known: from
// the records, or from below the snapshot that came before their deletion.
func (p *Partition) isOldAppend(
	kind progress.LogKind, b batch.Batch, id string, appended clock.UnixMs,
) (bool, error) {
	switch {
	case kind == progress.Visible || mutant.On(mutant.IDsSetBack):
		return false, nil
	case b.Kind() == batch.KindMessageIDs:
		return true, nil
	}
	return p.ids.HasLater(id, appended)
}
