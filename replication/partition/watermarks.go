package partition

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// marks reads the marks; each moves forward only, so an old value is a safe one.
func (p *Partition) marks() progress.Marks {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.marksLocked()
}

func (p *Partition) marksLocked() progress.Marks {
	return progress.Marks{
		HighWatermarks: [2]batch.Offset{
			progress.Visible: batch.Offset(p.hw[progress.Visible].Load()),
			progress.Staging: batch.Offset(p.hw[progress.Staging].Load()),
		},
		NowDone: p.mu.nowDone,
	}
}

// appendedLocked is called after every append to a log, before mu is released.
func (p *Partition) appendedLocked(
	kind progress.LogKind, bytes int, end batch.Offset,
) (reached []progress.Waiting) {
	p.countTailLocked(bytes)
	if p.isReplica() {
		p.group.Grown(p.id(), bytes)
	}
	if kind == progress.Visible {
		p.mu.sizes.Push(end, bytes)
	}
	if p.node.FsyncMode == log.Periodic || mutant.On(mutant.HWAheadOfFlushed) {
		return p.advanceLocked(kind, end)
	}
	return nil
}

// tellAppended is called after an append to a log, without mu.
func (p *Partition) tellAppended(kind progress.LogKind, reached []progress.Waiting) {
	p.dirty(kind)
	if len(reached) > 0 || p.node.FsyncMode == log.Periodic {
		p.announce(kind, reached)
	}
}

// dirty asks for the commit of a log. A group does that itself, together with its mark.
func (p *Partition) dirty(kind progress.LogKind) {
	if !p.isReplica() {
		p.memberOf(kind).Dirty()
	}
}

// queueLocked makes an ack wait for its high watermark.
func (p *Partition) queueLocked(kind progress.LogKind, w progress.Waiting) []progress.Waiting {
	if mutant.On(mutant.AckBeforeFsync) {
		return []progress.Waiting{w}
	}
	p.mu.acks[kind].Push(w)
	return nil
}

// flushed is the group commit's call: everything of one log below end is durable.
func (p *Partition) flushed(kind progress.LogKind, end batch.Offset) {
	if p.isReplica() {
		p.group.Flushed()
		return
	}
	p.mu.Lock()
	reached := p.advanceLocked(kind, end)
	// In periodic mode the high watermark was there before, and somebody may wait for the disk.
	p.wakeWaitersLocked()
	p.mu.Unlock()
	p.announce(kind, reached)
}

// advanceLocked moves a high watermark and collects the acks that it completes. On a single node
// the high watermark is the flushed end; in a group it is what that has committed.
func (p *Partition) advanceLocked(kind progress.LogKind, end batch.Offset) []progress.Waiting {
	before := batch.Offset(p.hw[kind].Load())
	if end <= before {
		return nil
	}
	p.hw[kind].Store(int64(end))
	p.wakeWaitersLocked()
	reached := p.mu.acks[kind].PopReached(end, nil)
	if kind == progress.Visible {
		p.mu.unstable.Passed(end)
		first := p.mu.unstable.First()
		p.firstUnstable.Store(int64(first))
		p.watchers.Count(p.mu.sizes.Pop(before, end, min(first, end)))
		return reached
	}
	if len(p.mu.untold) > 0 && p.mu.untold[0].w.Need <= end {
		p.node.WantTelling(p)
	}
	done := reached[:0]
	for _, w := range reached {
		done = p.stagedLocked(w, done)
	}
	return p.mu.acks[progress.Visible].PopReached(p.HighWatermark(), done)
}

// stagedLocked takes the answer of a batch that the staging log's high watermark has passed, and
// appends it to done if it waits for nothing more. One with due-now records is given when those are
// durable in the partition log.
func (p *Partition) stagedLocked(w progress.Waiting, done []progress.Waiting) []progress.Waiting {
	switch {
	case w.DueNow && p.node.FsyncMode != log.Periodic:
		if w.Need > p.mu.nowDone {
			p.mu.nowAcks.Push(w)
		} else { // They were delivered while other partitions were told of the batch.
			p.mu.acks[progress.Visible].Push(progress.Waiting{Need: p.log.End(), Ack: w.Ack})
		}
	case w.Next > 0:
		p.mu.acks[progress.Visible].Push(progress.Waiting{Need: w.Next, Ack: w.Ack})
	default:
		done = append(done, w)
	}
	return done
}

// announce tells the world of an advance, outside mu.
func (p *Partition) announce(kind progress.LogKind, reached []progress.Waiting) {
	for _, w := range reached {
		w.Ack.Complete(nil)
	}
	if s := p.stage.Load(); s != nil {
		p.advanceSchedule(s)
	}
	if kind == progress.Visible {
		p.watchers.Advance(p.readable)
	}
}

// advanceSchedule tells the schedule how far it may act on both logs.
func (p *Partition) advanceSchedule(s *stage) {
	if p.isReplica() { // A follower needs both ends of one mark. Its logs are durable that far.
		ends := p.highWatermarks()
		s.schedule.Advance(ends[progress.Staging], ends[progress.Visible])
		return
	}
	staged := p.scheduleMark(progress.Staging, s.log)
	s.schedule.Advance(staged, p.scheduleMark(progress.Visible, p.log))
}

// scheduleMark bounds what a schedule may act on: below the high watermark and durable. The two are
// the same except in periodic mode, where the high watermark runs ahead of the disk.
func (p *Partition) scheduleMark(kind progress.LogKind, l *log.Log) batch.Offset {
	return min(batch.Offset(p.hw[kind].Load()), l.FlushedEnd())
}

// durableEnds returns up to where both logs are durable and below their high watermarks.
func (p *Partition) durableEnds() (ends dedup.Ends) {
	ends[progress.Visible] = p.scheduleMark(progress.Visible, p.log)
	if s := p.stage.Load(); s != nil {
		ends[progress.Staging] = p.scheduleMark(progress.Staging, s.log)
	}
	return ends
}

// nowDone is the schedule's call: every staged record below done that was due when its turn came is
// in the partition log, which then ended at end.
func (p *Partition) nowDone(done, end batch.Offset) {
	p.mu.Lock()
	if done <= p.mu.nowDone {
		p.mu.Unlock()
		return
	}
	p.mu.nowDone = done
	p.wakeWaitersLocked()
	for _, w := range p.mu.nowAcks.PopReached(done, nil) {
		p.mu.acks[progress.Visible].Push(progress.Waiting{Need: end, Ack: w.Ack})
	}
	reached := p.mu.acks[progress.Visible].PopReached(p.HighWatermark(), nil)
	p.mu.Unlock()
	for _, w := range reached {
		w.Ack.Complete(nil)
	}
}

// wakeWaitersLocked wakes who waits at the gate.
func (p *Partition) wakeWaitersLocked() {
	if p.mu.moved != nil {
		close(p.mu.moved)
		p.mu.moved = nil
	}
}

// awaitStaging waits until the staging log is durable up to end.
func (p *Partition) awaitStaging(s *stage, end batch.Offset, quit <-chan struct{}) (bool, error) {
	return p.awaitDurable(progress.Staging, s.log, end, quit)
}

// awaitDurable waits until one of the logs is durable, and consumers may see it, up to end.
func (p *Partition) awaitDurable(
	kind progress.LogKind, l *log.Log, end batch.Offset, quit <-chan struct{},
) (bool, error) {
	return p.await(quit, func() bool {
		return l.FlushedEnd() >= end && p.hw[kind].Load() >= int64(end)
	})
}

// await waits for a mark to move until isReached, which is called with mu held. It gives up when it
// is told to quit, the partition closes, or its leadership ends.
func (p *Partition) await(quit <-chan struct{}, isReached func() bool) (bool, error) {
	epoch := p.LeaderEpoch()
	if p.node.Manual {
		if err := p.node.CommitOnce(); err != nil {
			return false, err
		}
	}
	p.mu.Lock()
	for {
		// Asked first: what has the offsets in a later epoch is not what was waited for.
		isDeposed := p.leadsIn(epoch) != nil
		if !isDeposed && isReached() {
			p.mu.Unlock()
			return true, nil
		}
		if isDeposed || p.mu.closed != nil || p.node.Manual && p.isReplica() {
			p.mu.Unlock()
			return false, nil
		}
		if p.mu.moved == nil {
			p.mu.moved = make(chan struct{})
		}
		moved := p.mu.moved
		p.mu.Unlock()
		select {
		case <-moved:
		case <-quit:
			return false, nil
		}
		p.mu.Lock()
	}
}

// flushLogs makes both logs durable and tells who waits for that.
func (p *Partition) flushLogs() error {
	s := p.stage.Load()
	if _, err := p.log.Flush(); err != nil {
		return err
	}
	p.flushed(progress.Visible, p.log.FlushedEnd())
	if s == nil {
		return nil
	}
	if _, err := s.log.Flush(); err != nil {
		return err
	}
	p.flushed(progress.Staging, s.log.FlushedEnd())
	return nil
}
