package partition

import (
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// doubted is where a staging log has records whose due times were counted while the clock was
// off. The zero value is nowhere.
type doubted struct {
	from batch.Offset // of the first batch that may have some
	to   batch.Offset // one past the base of the last one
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

// PutOff puts off what the staging log has of records that would come too early, as the clock has
// stepped ahead since. Deliveries are held back until all partitions have done it.
func (p *Partition) PutOff(quit <-chan struct{}) error {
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
			if _, err := p.Command(ctx, commands[:n]); err != nil {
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
