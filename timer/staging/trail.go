package staging

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file writes and reads the trail, from which a partition recalls the cutoffs of the jobs that
// it has forgotten. See "Forgotten jobs" in ../DESIGN.md.

// Mark says that a partition may store no cutoffs for the jobs below the offset End of its
// partition log. All of them were staged before the position Before.
type Mark struct {
	Partition int32          `json:"Partition"`
	Before    entry.Position `json:"Before"`
	End       Offset         `json:"End"`
	LogStart  Offset         `json:"LogStart"`
}

// HasJobs reports whether the log still has records below the mark.
func (m Mark) HasJobs() bool { return m.End > m.LogStart }

// MarkRow is the ID of the row whose KeptFor and KeptTo are a partition's own mark. The row exists
// once the partition has a trail. No schedule ID is empty.
const MarkRow = ""

// marksSequence is the base sequence of a batch with marks, so that its header identifies it.
const marksSequence = archiveSequence + 1

// BuildMarks returns the batch that adds marks to the trail. own, unless it is zero, becomes the
// partition's own mark.
func BuildMarks(now UnixMs, own Mark, marks []Mark) batch.Batch {
	commands := []Command{own.KeepRow()}
	for _, m := range marks {
		c := m.KeepRow()
		c.Op = OpMark
		c.ID = binary.AppendUvarint(binary.AppendUvarint(nil, uint64(m.Partition)), uint64(m.LogStart))
		commands = append(commands, c)
	}
	f := singleFrame(batch.KindCommand, now)
	f.sequence = marksSequence
	return f.sealRecord(nil, encodeCommands(commands))
}

// KeepRow returns the command that stores the mark in MarkRow.
func (m Mark) KeepRow() Command {
	return Command{Op: OpKeepRow, Key: entry.Key{Due: UnixMs(m.End), Position: m.Before}}
}

// HasMarks reports whether BuildMarks has made the batch with this header.
func HasMarks(b batch.Batch) bool {
	return b.Kind() == batch.KindCommand && b.BaseSequence() == marksSequence && b.Count() > 0
}

// ReadMarks returns the marks in any batch of the staging log whose CRC was checked.
func ReadMarks(b batch.Batch) (marks []Mark, _ error) {
	if !HasMarks(b) {
		return nil, nil
	}
	commands, err := ReadCommands(b)
	for _, c := range commands {
		if c.Op != OpMark {
			continue
		}
		d, m := varint.NewReader(c.ID), Mark{Before: c.Key.Position, End: Offset(c.Key.Due)}
		m.Partition, m.LogStart = int32(d.Unsigned(math.MaxInt32)), Offset(d.Unsigned(math.MaxInt64))
		if !d.IsDone() {
			return nil, fmt.Errorf("%w: the mark at staging offset %d is corrupt", ErrBadCommand,
				b.BaseOffset())
		}
		marks = append(marks, m)
	}
	return marks, err
}

// flagLocal keeps an operator's cancellation for one partition out of the trail. The bit has no
// other meaning in a cancellation.
const flagLocal = FlagPaused

// endsJobs returns options with only the ID whose earlier jobs a record or its stub ends in the
// whole topic. They have no ID if it ends none.
func (d *Decision) endsJobs() (ScheduleOptions, error) {
	ended := noOptions
	options, err := d.Options()
	switch {
	case err != nil, options.Recur.recurs():
	case options.Cancel != nil:
		if isEnding := options.HasExpire(); !isEnding && d.Flags&flagLocal == 0 {
			ended.Cancel = options.Cancel
		}
	case options.ID != nil:
		ended.ID = options.ID
	case d.IsDetached():
		ended.ID = options.ExtraRunOf
	}
	return ended, err
}

// EachEndedID calls fn with each ID whose earlier jobs a batch cancels or replaces. b is any batch
// of the staging log whose CRC was checked. The IDs alias b.
func EachEndedID(b batch.Batch, fn func(id []byte, cancels bool)) error {
	if b.Kind() != batch.KindStaged {
		return nil
	}
	for w := Walk(b); ; {
		_, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		switch ended, err := d.endsJobs(); {
		case err != nil:
			return err
		case ended.Cancel != nil:
			fn(ended.Cancel, true)
		case ended.ID != nil:
			fn(ended.ID, false)
		}
	}
}
