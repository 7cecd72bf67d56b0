package staging

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A due time that was counted from the leader's time is wrong by as much as that was. So a record
// that is staged while the clock is off says on which line of the leader's time that was; when that
// steps, the record is put off by the step, with the command by which an operator moves one. What
// names a time, or a cron's, means that time, whatever the leader thought that it was.

// line returns the number of the line from which the due time was counted.
func (d *Decision) line() uint8 { return uint8(d.Flags&flagsLine) >> lineShift }

func (d *Decision) countedOn(line uint8) {
	d.Flags = d.Flags&^flagsLine | DecisionFlags(line)<<lineShift&flagsLine
}

// isCounted says whether a due time was counted from the leader's time.
func isCounted(c *batch.Control) bool {
	return !c.HasTs && c.Cron == nil && (c.HasDelay || c.Every > 0)
}

// doubt counts a record whose due time may have to be put off.
func (i *Info) doubt(d *Decision) {
	if d.line() != 0 {
		i.Doubted++
	}
}

// Lateness says by how much a record comes too early that was appended at a time of a line, because
// the leader's time has stepped since, and by how much it may have been put off before. If that is
// empty, there is nothing to put off.
type Lateness func(line uint8, appended UnixMs) (all time.Duration, before []time.Duration)

// PutOffCommands returns the commands that put off what a staged batch has of records whose due
// time was counted while the clock was in doubt. The times are absolute, and the commands name the
// record by the time that it had: one that was delivered, moved by an operator, or put off already
// stays as it is. So all may be repeated after a crash. They are valid while b is.
func PutOffCommands(b batch.Batch, late Lateness) (commands []Command, err error) {
	if b.Kind() != batch.KindStaged {
		return nil, nil
	}
	w := Walk(b)
	for {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return commands, err
		}
		if d.line() == 0 {
			continue
		}
		all, before := late(d.line(), d.Appended)
		if len(before) == 0 {
			continue
		}
		terms, err := d.Terms()
		if err != nil {
			return nil, fmt.Errorf("staging offset %d: %w", e.Offset, err)
		}
		c := Command{Verb: VerbMove, Key: e.Key, ID: terms.ID}
		c.Due = e.Due.Add(onGrid(all, terms.Recur.Every))
		for _, by := range before { // It has one of these times, if any.
			c.Key.Due = e.Due.Add(onGrid(by, terms.Recur.Every))
			commands = append(commands, c)
		}
	}
}

// onGrid rounds a time up to whole intervals of a recurring record, so that its next time is a
// whole one behind this.
func onGrid(d, every time.Duration) time.Duration {
	if every <= 0 || d%every == 0 {
		return d
	}
	if d < 0 {
		return d / every * every
	}
	return (d/every + 1) * every
}
