package run

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

var opsOfHeaders = map[string]Op{
	batch.HeaderRunStart: OpStart, batch.HeaderRunSignal: OpSignal, batch.HeaderRunCancel: OpCancel,
}

var byteOrderMark = []byte("\ufeff")

// requestOf reads a record's request, without its time and its source. The result aliases rec.
func requestOf(rec batch.Record) (r Request, _ error) {
	var err error
	readErr := rec.EachHeader(func(name, value []byte) bool {
		op := opsOfHeaders[batch.RunHeader(name)]
		if op == "" || value == nil { // A pipeline makes a null header of each empty column.
			return true
		}
		if r.Op != "" {
			err = errors.New("comes with another one; send a record for each request")
		}
		r.Op, r.Name = op, string(batch.WithoutQuotes(value))
		return true
	})
	r.ID, r.Key = string(batch.WithoutQuotes(rec.Key)), "unset"
	r.Data = bytes.TrimSpace(bytes.TrimPrefix(rec.Value, byteOrderMark))
	switch r.Op {
	case "":
		err = fmt.Errorf("is missing; each record of a workflow queue needs %s, %s or %s with a value",
			batch.HeaderRunStart, batch.HeaderRunSignal, batch.HeaderRunCancel)
	case OpCancel:
		r.Reason, r.Name, r.Data = r.Name, "", nil
	default:
	}
	return r, cmp.Or(readErr, err)
}

// CheckRecord refuses a record of a workflow queue that could not be obeyed.
func CheckRecord(rec batch.Record, names batch.ControlNames) error {
	c, err := staging.ParseControl(rec, names)
	if err != nil {
		return err
	}
	r, err := requestOf(rec)
	isTimed := c.HasTs || c.HasDelay || c.HasJitter
	switch {
	case err != nil:
	case len(rec.Key) == 0:
		err = errors.New("needs the run's ID as the record's key")
	case c.ID != nil, c.Cancel != nil, c.Recurs(), c.HasExpire, isTimed && r.Op != OpStart:
		err = errors.New("comes with a schedule header; only a start may have one, " +
			"which must be a delay, a time or jitter")
	default:
		if err = r.Check(); err != nil {
			err = fmt.Errorf("is refused: %w", err)
		}
	}
	if err != nil {
		return &batch.ControlError{Header: "chronos-run-" + cmp.Or(string(r.Op), "*"), Reason: err.Error()}
	}
	return nil
}

// Forwarded returns the request of a record that CheckRecord has accepted in a partition.
func Forwarded(staged *staging.Record, partition int32) (Request, error) {
	r, err := requestOf(staged.Record)
	r.Source = &Source{partition, Stamp(staged.Position)}
	r.Key = fmt.Sprintf("%d:%s", partition, staged.Position)
	if d := &staged.Decision; d.Due > d.Appended {
		r.At = d.Due
	}
	return r, err
}
