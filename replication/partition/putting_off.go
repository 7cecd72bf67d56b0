package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// doubted is where a staging log has records whose due times were counted while the clock was
// off. The zero value is nowhere.
type doubted struct {
	from batch.Offset // of the first batch that may have some
	to   batch.Offset // one past the base of the last one
	// overdue is the end of the staging log at the time when PutOff last gave up waiting.
	overdue batch.Offset
}

// noteDoubtedLocked takes a batch that is about to be appended to the staging log.
func (p *Partition) noteDoubtedLocked(info *staging.Info) {
	if info.Doubted == 0 {
		return
	}
	d, base := &p.mu.doubted, p.logOf(progress.Staging).End()
	if d.to == 0 {
		d.from = base
	}
	d.to = base + 1
}

// putOffMax bounds the commands of one batch.
const putOffMax = 4096

// putOffPatience bounds the wait for one batch of commands.
const putOffPatience = 5 * time.Second

// errPutOffStalled is transient: the partition delivers nothing, and is asked again.
var errPutOffStalled = fmt.Errorf("%w: the schedule has not applied its commands within %v",
	ErrStorage, putOffPatience)

// trustsClock reports whether this partition may deliver what is due.
func (p *Partition) trustsClock() bool { return p.node.Clock.TrustsAfter(int(p.putOffFor.Load())) }

// PutOff puts off what the staging log has of records that would come too early, as the clock has
// stepped ahead since. mark comes from the guard's Unsettled. The partition's deliveries are held
// back until it has succeeded.
func (p *Partition) PutOff(mark int, quit <-chan struct{}) error {
	if p.putOffFor.Load() == int64(mark) {
		return nil
	}
	if err := p.putOff(quit); err != nil {
		return err
	}
	p.putOffFor.Store(int64(mark))
	if s := p.Schedule(); s != nil {
		s.Wake()
	}
	return nil
}

func (p *Partition) putOff(quit <-chan struct{}) error {
	s := p.stage.Load()
	if s == nil || !p.leads.Load() {
		return nil
	}
	// Whoever appends after this has read the clock after its step.
	p.mu.Lock()
	todo, end := p.mu.doubted, s.log.End()
	p.mu.Unlock()
	if todo.to == 0 {
		return nil
	}
	if _, applied := s.schedule.Waiting(); applied < todo.overdue {
		return errPutOffStalled // More commands would only pile up behind the earlier ones.
	}
	// Before the walk: a step that comes during it has not put off what the walk has passed.
	_, line := p.node.Clock.Stamp()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if quit != nil {
		// Ends with ctx.
		go func() {
			select {
			case <-quit:
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	for from := max(todo.from, s.log.Start()); from < end; {
		commands, next, err := p.putOffFrom(s, from, end)
		if err != nil {
			return err
		}
		for len(commands) > 0 {
			n := min(len(commands), putOffMax)
			if err := p.commandInTime(ctx, s, commands[:n]); err != nil {
				return err
			}
			commands = commands[n:]
		}
		from = next
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.doubted.to <= end && line == 0 {
		p.mu.doubted = doubted{} // else another step may follow, for which they are looked at again
	}
	return nil
}

// commandInTime is Command, and waits for putOffPatience at most.
func (p *Partition) commandInTime(ctx context.Context, s *stage, commands []staging.Command) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !p.node.Manual { // There the caller makes the steps itself.
		defer p.node.Clock.AfterFunc(putOffPatience, func() { cancel(errPutOffStalled) }).Stop()
	}
	_, err := p.Command(ctx, commands)
	if !errors.Is(err, context.Canceled) || !errors.Is(context.Cause(ctx), errPutOffStalled) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leads.Load() { // A follower's log may be cut.
		p.mu.doubted.overdue = s.log.End()
	}
	return errPutOffStalled
}

// errPutOffEnough ends a walk whose commands are a batch full.
var errPutOffEnough = errors.New("enough commands for now")

// putOffFrom returns the commands for some of the staging log from an offset on, and where the rest
// begins.
func (p *Partition) putOffFrom(
	s *stage, from, end batch.Offset,
) (commands []staging.Command, next batch.Offset, err error) {
	next = end
	err = s.log.Batches(from, end, func(b batch.Batch) error {
		if len(commands) >= putOffMax {
			next = b.BaseOffset()
			return errPutOffEnough
		}
		more, err := staging.PutOffCommands(b, p.node.Clock.Late)
		for i := range more {
			more[i].ID = append([]byte(nil), more[i].ID...) // the batch's memory is used again
		}
		commands = append(commands, more...)
		return err
	})
	if errors.Is(err, errPutOffEnough) {
		err = nil
	}
	return commands, next, err
}
