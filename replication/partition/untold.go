package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/invariant"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A record that takes or cancels an id under which others wait in other partitions ends them there.
// The order of the steps is what a crash needs:
//
//  1. the record is staged, with the places in its terms, and durable;
//  2. each of those partitions gets a command, durable as well;
//  3. the producer has its answer.
//
// After a crash behind 1 the next start goes on with 2, before anything is delivered. The other way
// round, it could leave neither the old record nor the new one.

// untold is a staged batch of which other partitions have not heard yet.
type untold struct {
	base  batch.Offset
	tells []staging.Tell
	w     progress.Waiting // its answer; after a start there is nobody who waits for one
}

// owedFromLocked returns the staging offset from which on a start or the next leader has to look
// for batches of which other partitions have not heard. A partition that has closed tells nothing
// more, and owes it still.
func (p *Partition) owedFromLocked() batch.Offset {
	if p.mu.forsaken != nil {
		return p.mu.forsaken.base
	}
	return p.untoldFromLocked()
}

// untoldFromLocked returns the first batch that waits to be told, staging.NoneOpen if none does.
func (p *Partition) untoldFromLocked() batch.Offset {
	if len(p.mu.untold) == 0 {
		return staging.NoneOpen
	}
	return p.mu.untold[0].base
}

// tellLaterLocked keeps the answer of a staged batch until other partitions have heard of it.
func (p *Partition) tellLaterLocked(stored batch.Batch, base batch.Offset, w progress.Waiting) {
	tells, err := staging.TellsOf(slices.Clone(stored))
	invariant.Check(err == nil, "a staged batch of a moment ago cannot be read: %v", err)
	if w.Ack == nil { // The plain part of the batch has the answer, or the marker of its commit.
		w = progress.Waiting{Need: w.Need, Ack: progress.NewAck(progress.AppendResult{})}
	}
	p.mu.untold = append(p.mu.untold, untold{base: base, tells: tells, w: w})
}

// Tell tells other partitions of the names that this one has taken or cancelled, and answers
// who waits for that. It waits while a partition comes back, and ends early when quit is closed.
func (p *Partition) Tell(quit <-chan struct{}) error {
	p.telling.Lock()
	defer p.telling.Unlock()
	return p.tellOthers(quit)
}

// TellAtStart is Tell for a partition that was just opened, and for its siblings: nobody else
// commits for them yet, or is telling.
func (p *Partition) TellAtStart() error {
	p.mu.Lock()
	untold := len(p.mu.untold) > 0
	p.mu.Unlock()
	if !untold {
		return nil
	}
	return p.tellOthers(nil)
}

// TryHoldTelling keeps Tell from running until release is called. ok is false while it runs.
func (p *Partition) TryHoldTelling() (release func(), ok bool) {
	if !p.telling.TryLock() {
		return nil, false
	}
	return p.telling.Unlock, true
}

// tellOthers gives other partitions their commands for all batches that are durable, and these
// batches their answers. It is called by one goroutine at a time. A nil quit is that of a start:
// nobody else commits then.
func (p *Partition) tellOthers(quit <-chan struct{}) error {
	for {
		if p.stage.Load() != nil && p.node.FsyncMode == log.Periodic {
			// The high watermark runs ahead of the disk, and the next fsync may be far.
			if err := p.flushLogs(); err != nil {
				return err
			}
		}
		ready := p.readyToTell()
		if len(ready) == 0 {
			return nil
		}
		var tells []staging.Tell
		for i := range ready {
			tells = append(tells, ready[i].tells...)
		}
		if err := p.tell(tells, quit); err != nil {
			return err
		}
		for _, w := range p.told(ready, quit == nil) {
			w.Ack.Complete(nil)
		}
	}
}

// awaitLocked makes an ack wait for its high watermark. One that waits for the staging log waits
// for other partitions as well, if they have to hear of what is there.
func (p *Partition) awaitLocked(kind progress.LogKind, w progress.Waiting) []progress.Waiting {
	if kind == progress.Staging && len(p.mu.untold) > 0 {
		p.mu.untold = append(p.mu.untold, untold{base: w.Need, w: w})
		return nil
	}
	return p.queueLocked(kind, w)
}

// awaitTold waits until other partitions have heard of what is staged, and durable, below end.
func (p *Partition) awaitTold(ctx context.Context, end batch.Offset) error {
	if end == 0 {
		return nil
	}
	p.mu.Lock()
	if p.untoldFromLocked() >= end {
		p.mu.Unlock()
		return nil
	}
	ack := progress.NewAck(progress.AppendResult{})
	p.awaitLocked(progress.Staging, progress.Waiting{Need: end, Ack: ack})
	p.mu.Unlock()
	if p.node.Manual { // Nobody else tells them.
		if !p.telling.TryLock() {
			return p.uncommitted()
		}
		defer p.telling.Unlock()
		return p.tellOthers(ctx.Done())
	}
	select {
	case <-ack.Done():
		_, err := ack.Result()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// readyToTell returns the batches that are durable, also in periodic mode: a power cut that takes
// the new record must leave the old one.
func (p *Partition) readyToTell() []untold {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.untold) == 0 {
		return nil
	}
	durable, n := p.scheduleMark(progress.Staging, p.logOf(progress.Staging)), 0
	for n < len(p.mu.untold) && p.mu.untold[n].w.Need <= durable {
		n++
	}
	return slices.Clone(p.mu.untold[:n])
}

// told forgets batches of which other partitions have heard, and returns the answers that wait for
// nothing more.
func (p *Partition) told(ready []untold, isStart bool) (done []progress.Waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.untold) < len(ready) {
		return nil // The partition has failed meanwhile, and with it all answers.
	}
	p.mu.untold = slices.Delete(p.mu.untold, 0, len(ready))
	p.shareLocked()
	if isStart {
		p.mu.checkpointedEnds = [2]batch.Offset{} // The producer snapshot names them still.
	}
	for i := range ready {
		done = p.stagedLocked(ready[i].w, done)
	}
	return p.mu.acks[progress.Visible].PopReached(p.HighWatermark(), done)
}

// tell appends commands to the staging logs of other partitions, and waits until they are durable.
func (p *Partition) tell(tells []staging.Tell, quit <-chan struct{}) error {
	ends, missing := p.command(tells)
	missing = cmp.Or(missing, p.tellAbroad(tells))
	others := p.siblings.all()
	for i, end := range ends {
		err := others[i].settleStaging(end, quit)
		switch {
		case err != nil && others[i].closed.Load():
			// It was deleted, or has gone offline: neither is a fault of the one that tells.
			p.deaf(i, err)
		case err != nil:
			return err
		}
	}
	return missing
}

// command is the first half of tell. It returns where the commands end in each partition that has
// got some, also with an error: then all of it is repeated, for a command that comes twice ends
// nothing more.
func (p *Partition) command(tells []staging.Tell) (ends map[int32]batch.Offset, missing error) {
	by := map[int32][]staging.Command{}
	for _, t := range tells {
		if !p.siblings.isAbroad(t.Partition) {
			by[t.Partition] = append(by[t.Partition], t.Command)
		}
	}
	others := p.siblings.all()
	ends = map[int32]batch.Offset{}
	for i, commands := range by {
		if int(i) < len(others) && others[i] == nil {
			if err := p.siblings.await(); err != nil {
				missing = err // The others are told all the same: one of them may be about to deliver.
				continue
			}
		}
		if int(i) >= len(others) || others[i] == nil || others[i].stage.Load() == nil {
			p.deaf(i, errNotOpened)
			continue
		}
		end, err := others[i].obey(commands)
		if IsTransient(err) || errors.Is(err, ErrNotLeader) {
			return nil, err
		}
		if err != nil {
			p.deaf(i, err)
			continue
		}
		ends[i] = end
	}
	return ends, missing
}

// settleStaging returns once the staging log is durable up to end.
func (p *Partition) settleStaging(end batch.Offset, quit <-chan struct{}) error {
	if quit == nil && !p.isReplica() || p.node.FsyncMode == log.Periodic {
		return p.flushLogs() // Else each partition that tells something would take an interval.
	}
	durable, err := p.awaitStaging(p.stage.Load(), end, quit)
	if err == nil && !durable && p.isReplica() {
		return p.uncommitted()
	}
	if err == nil && !durable {
		err = fmt.Errorf("%w: %s", ErrClosed, p.Name()) // The next start tells it again.
	}
	return err
}

var errNotOpened = errors.New("it could not be opened")

// deaf says that a partition cannot be told what has ended in it.
func (p *Partition) deaf(other int32, err error) {
	p.Logger().Warn("a partition that is out of service keeps what waits there under an id that was"+
		" replaced or cancelled since", zap.Int32("other", other), zap.Error(err))
}

// obeyMax bounds the commands of one batch.
const obeyMax = 16_384

// obey appends commands that another partition has caused. Nothing that they name is delivered any
// more.
func (p *Partition) obey(commands []staging.Command) (end batch.Offset, err error) {
	s := p.stage.Load()
	for part := range slices.Chunk(s.schedule.ForQuotedIDs(commands), obeyMax) {
		ids := make([]uint64, len(part))
		for i := range part {
			ids[i] = staging.HashID(part[i].ID)
		}
		b := staging.BuildCommands(clock.ToMs(p.node.Clock.Now()), part)
		_, err = sink{p}.append(progress.Staging, b, nil, func(_, at batch.Offset) {
			end = at
			s.schedule.Fence(at, ids)
		})
		if err != nil {
			return 0, err
		}
	}
	return end, nil
}

// learnUntold finds the batches of which other partitions may not have heard before a crash. The
// first of them is at from, or later.
func (p *Partition) learnUntold(l *log.Log, from batch.Offset) error {
	if l == nil || from >= l.End() || mutant.On(mutant.NamesUntold) {
		return nil
	}
	var buf []byte
	err := l.Headers(max(from, l.Start()), l.End(), func(b batch.Batch, _ int) error {
		if !b.EndsElsewhere() || b.Count() == 0 {
			return nil
		}
		var err error
		if buf, err = readWhole(l, nil, b); err != nil {
			return err
		}
		tells, err := staging.TellsOf(buf)
		if err != nil || len(tells) == 0 {
			return err
		}
		w := progress.Waiting{Need: b.LastOffset() + 1, Ack: progress.NewAck(progress.AppendResult{})}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.untold = append(p.mu.untold, untold{base: b.BaseOffset(), tells: tells, w: w})
		return nil
	})
	if err != nil {
		return fmt.Errorf("ids in the staging log of partition %s: %w", p.Name(), err)
	}
	return nil
}
