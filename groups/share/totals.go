package share

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// DropReason says why a record ended with neither an acceptance nor a dead letter. The numbers are
// stored.
type DropReason uint8

// The reasons.
const (
	// DropRejected means that a member rejected the record in a group without a dead-letter topic, or
	// acknowledged it as a gap.
	DropRejected DropReason = iota
	// DropDeliveryLimit means that the final attempt failed in a group without a dead-letter topic.
	DropDeliveryLimit
	// DropRetention means that retention or DeleteRecords deleted the record.
	DropRetention
	// DropCompaction means that compaction removed the record before its retry.
	DropCompaction
	// DropReset means that an operator moved the group past the record.
	DropReset
	// DropTruncation means that the partition lost the end of its log.
	DropTruncation

	// A user has asked for the remaining kinds of drops; see IsRequested.

	// DropExpired means that the record's chronos-schedule-expire-ts has passed, or the retention of
	// its dead letter.
	DropExpired
	// DropOverlap means that an earlier run of the recurring record was unfinished.
	DropOverlap
	// DropCancelled means that the record's schedule ID was cancelled.
	DropCancelled
	// DropOperator means that an operator dropped this one record.
	DropOperator
	// DropDuplicate means that the group keeps its jobs unique, and that an earlier record with the
	// same schedule ID was unfinished.
	DropDuplicate
)

// IsRequested reports whether a user has asked for such drops. They are counted and logged, but are
// not a health problem, and so never become Totals.LastDrop.
func (r DropReason) IsRequested() bool { return r >= DropExpired }

// DropReasons is the number of reasons.
const DropReasons = int(DropDuplicate) + 1

// String returns the name that logs, metrics and the HTTP API use.
// The text is part of the HTTP API and the metric labels and must not be reworded.
func (r DropReason) String() string {
	return [DropReasons]string{
		"rejected", "delivery_limit", "retention", "compaction", "reset", "truncation",
		"expired", "overlap", "cancelled", "operator", "duplicate",
	}[r]
}

// Totals counts the finished offsets of a partition by outcome. It is stored atomically with the
// State, so each offset that the group has passed is in exactly one of the two.
type Totals struct {
	Accepted, DeadLettered, Dropped int64
	// Skipped offsets had no record for the group: transaction markers, aborted records, redrives for
	// other groups, and records that compaction removed before their first delivery.
	Skipped int64
	// LastDrop is the most recent drop that no user has asked for, or zero if there is none.
	LastDrop Drop
}

// Drop names a dropped record.
type Drop struct {
	At     clock.UnixMs
	Offset batch.Offset
	Reason DropReason
}

// AddDropped counts dropped records, given the last of them.
func (t *Totals) AddDropped(records int64, last Drop) {
	if records <= 0 {
		return
	}
	t.Dropped += min(records, math.MaxInt64-t.Dropped)
	if !last.Reason.IsRequested() {
		t.LastDrop = last
	}
}

func (t Totals) appendTo(b []byte) []byte {
	for _, n := range [...]int64{
		t.Accepted, t.DeadLettered, t.Dropped, t.Skipped,
		int64(t.LastDrop.At), int64(t.LastDrop.Offset), int64(t.LastDrop.Reason),
	} {
		b = binary.AppendUvarint(b, uint64(max(n, 0)))
	}
	return b
}

// readTotals decodes totals. It rejects trailing bytes.
func readTotals(b []byte) (t Totals, err error) {
	r := varint.NewReader(b)
	for _, n := range [...]*int64{
		&t.Accepted, &t.DeadLettered, &t.Dropped, &t.Skipped,
		(*int64)(&t.LastDrop.At), (*int64)(&t.LastDrop.Offset),
	} {
		*n = int64(r.Unsigned(math.MaxInt64))
	}
	t.LastDrop.Reason = DropReason(r.Unsigned(uint64(DropReasons - 1)))
	if !r.IsDone() {
		return Totals{}, fmt.Errorf("cannot decode the partition totals: %w", errRecord)
	}
	return t, nil
}

// MarshalText encodes the totals for RPCs as base64 of their stored form.
func (t Totals) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, t.appendTo(nil)), nil
}

// UnmarshalText decodes and validates the output of MarshalText.
func (t *Totals) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err == nil {
		*t, err = readTotals(b)
	}
	return err
}
