package partition

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file reads the history of schedule IDs, and stores the notes of share groups with it.

// History returns the events of a schedule ID in this partition, including those of every
// acknowledged request and of every delivery that consumers can see.
func (p *Partition) History(
	ctx context.Context, id string, before history.Bounds,
) (timer.History, error) {
	s := p.staging.Load()
	if s == nil {
		return timer.History{Since: p.HistorySince()}, nil
	}
	// The index applies only durable deliveries, and the next fsync may be a long time away.
	if p.node.FsyncMode == log.Periodic && s.schedule.Stats().InFlight > 0 {
		if err := p.flushLogs(); err != nil {
			return timer.History{}, err
		}
	}
	if err := p.UpdateIndex(ctx, id); err != nil {
		return timer.History{}, err
	}
	p.advanceSchedule(s)
	return s.schedule.History(id, before)
}

// HistorySince returns the start of the period that the partition's history and notes cover.
func (p *Partition) HistorySince() clock.UnixMs {
	if s := p.Schedule(); s != nil {
		return s.HistorySince()
	}
	return clock.ToMs(p.node.Clock.Now()) - clock.UnixMs(p.config.Load().HistoryMs)
}

// AppendNotes appends notes to the staging log, unless history is off, and with them what
// CompleteJobs has noted. The caller must then call AwaitNotes. After an error, some of the notes
// may be stored.
func (p *Partition) AppendNotes(notes []history.Note) error {
	var completed []staging.Command
	if s := p.Schedule(); s != nil {
		completed = s.UnstoredCompletions()
	}
	if p.config.Load().HistoryMs == 0 {
		notes = nil
	}
	if len(notes)+len(completed) == 0 {
		return nil
	}
	for i := range notes {
		if n := len(notes[i].Data); n > history.NoteBytesMax {
			return fmt.Errorf("%w: a note for partition %s has %d bytes; the limit is %d",
				batch.ErrInvalid, p.Name(), n, history.NoteBytesMax)
		}
	}
	if err := p.checkLeader(p.LeaderEpoch()); err != nil {
		return err
	}
	if err := p.checkRoom(recordsRefusedFrom); err != nil {
		return err
	}
	// Only an empty staging log shows that the partition has missed the pause of its topic.
	isPaused := func(q *Partition) bool { return q != nil && q.IsPaused() }
	if p.IsStagingEmpty() && slices.ContainsFunc(p.siblings().all(), isPaused) {
		return fmt.Errorf("%w: partition %s lacks the pause of its topic; pause the topic again",
			ErrStorage, p.Name())
	}
	if _, err := p.ensureStaging(); err != nil {
		return err
	}
	if len(notes) == 0 {
		return p.appendNoteBatch(staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), completed))
	}
	payload := history.Payload{Type: history.NewEvents}
	for i := range notes {
		raw := notes[i].Raw()
		payload.Add(&raw)
		if payload.Len() < history.PayloadBytesUsual && i < len(notes)-1 {
			continue
		}
		b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), completed)
		if err := p.appendNoteBatch(staging.WithHistory(b, payload.Take())); err != nil {
			return err
		}
		completed = nil
	}
	return nil
}

// appendNoteBatch adds a batch to the next group commit without starting one, if that is possible.
// A Raft group commits every append, and the other fsync modes sync each log separately.
func (p *Partition) appendNoteBatch(b batch.Batch) (err error) {
	if p.isReplica() || p.node.FsyncMode != log.Batch {
		_, err = sink{p}.Command(b)
		return err
	}
	_, _, err = p.appendOwn(b, ownAppend{
		kind: progress.Staging, waits: true, warms: true,
		onAppended: func(_, end batch.Offset) {
			p.mu.notesEnd = end
			p.participantOf(progress.Staging).AddToCommit()
		},
	})
	return err
}

// commitNotes starts the commit of the notes that are waiting for one.
func (p *Partition) commitNotes() {
	p.mu.Lock()
	isWaiting := int64(p.mu.notesEnd) > p.hw[progress.Staging].Load()
	p.mu.Unlock()
	if isWaiting {
		p.node.Committer.Wake()
	}
}

// AwaitNotes waits until the notes that were appended before the call are committed. If no other
// append has caused that by the time due is closed, it starts a commit.
func (p *Partition) AwaitNotes(ctx context.Context, due <-chan struct{}) error {
	s := p.staging.Load()
	if s == nil {
		return nil
	}
	end := int64(s.log.End())
	isCommitted := func() bool { return p.hw[progress.Staging].Load() >= end }
	epoch := p.LeaderEpoch()
	ok, err := p.await(due, isCommitted)
	if err == nil && !ok && p.checkLeader(epoch) == nil {
		p.commitNotes()
		ok, err = p.await(ctx.Done(), isCommitted)
	}
	if err == nil && !ok {
		return p.notesError(ctx)
	}
	return err
}

// Notes returns the newest committed notes of an offset, oldest first.
func (p *Partition) Notes(
	ctx context.Context, offset batch.Offset,
) (notes []history.Note, isTruncated bool, _ error) {
	s := p.staging.Load()
	if err := p.checkLeader(p.LeaderEpoch()); err != nil || s == nil {
		return nil, false, err
	}
	if err := p.UpdateIndex(ctx, ""); err != nil {
		return nil, false, err
	}
	return s.schedule.Notes(offset)
}

// notesError returns the reason why a wait for notes has ended early.
func (p *Partition) notesError(ctx context.Context) error {
	if ctx.Err() != nil || p.closed.Load() {
		return p.interruptedError(ctx)
	}
	return fmt.Errorf("%w: %s", ErrNotLeader, p.Name())
}
