package staging

import (
	"bytes"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file drops the successor of a cancelled job. See "Chains" in timer/DESIGN.md.

// Parent is the job whose handler has added a record with the same schedule ID.
type Parent struct {
	Partition int32          `json:"partition"`
	Position  entry.Position `json:"position"`
}

// Successor is a schedule ID with the parent that a record names.
type Successor struct {
	ID     string
	Parent Parent
}

// SuccessorOf parses the header chronos-schedule-parent, which c must have.
func SuccessorOf(c *batch.Control) (Successor, error) {
	number, text, _ := bytes.Cut(c.Parent, []byte(":"))
	partition, numberErr := strconv.ParseUint(string(number), 10, 31)
	position, err := entry.ParsePosition(text)
	if numberErr != nil || err != nil {
		return Successor{}, headerError(batch.HeaderScheduleParent, timetext.Quoted(c.Parent)+
			" is not a job; write its partition and its "+batch.HeaderPosition+", like 2:3.1042.0")
	}
	return Successor{string(c.ID), Parent{int32(partition), position}}, nil
}

// isOrphan reports whether a cancellation has reached the parent of a record.
func (p *Plan) isOrphan(c *batch.Control) (bool, error) {
	if c.Parent == nil {
		return false, nil
	}
	if p.Transactional {
		return false, headerError(batch.HeaderScheduleParent, "cannot be obeyed in a transaction; "+
			"write the record outside of it, or leave the header out")
	}
	s, err := SuccessorOf(c)
	return p.Orphans[s] || p.cancelled[s.ID], err
}

// noteCancellation lets a cancellation reach the parents of the later records of its batch.
func (p *Plan) noteCancellation(id []byte) {
	if p.Orphans == nil {
		return
	}
	if p.cancelled == nil {
		p.cancelled = map[string]bool{}
	}
	p.cancelled[string(id)] = true
}
