package staging

import (
	"encoding/binary"
	"time"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// This file has the options that need a decision of version 5.

// ExtraRun makes a single record a run of a recurring record. Share groups treat it like the other
// runs, but it does not replace the recurring record. Brokers exchange it as JSON.
type ExtraRun struct {
	ID      []byte        `json:"id"` // the recurring record's schedule ID
	Overlap batch.Overlap `json:"overlap"`
	// Of is the recurring record's position. It is not stored.
	Of *entry.Position `json:"of,omitempty"`
}

// IsValid reports whether a decision can store r.
func (r *ExtraRun) IsValid() bool {
	return len(r.ID) <= CommandIDMax && r.Overlap <= batch.OverlapSkip
}

// JobName returns the schedule ID under which the record is delivered. It may be empty.
func (opts *ScheduleOptions) JobName() []byte {
	if len(opts.ExtraRunOf) > 0 {
		return opts.ExtraRunOf
	}
	return opts.ID
}

// hasRunControl reports whether the options need a decision of version 5.
func (opts *ScheduleOptions) hasRunControl() bool {
	return opts.Recur.MaxLateness != 0 || len(opts.ExtraRunOf) > 0 || recur.HasYears(opts.Recur.Cron)
}

// appendRunControls appends the fields that follow the owner in a decision of version 5.
func (opts *ScheduleOptions) appendRunControls(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(opts.Recur.MaxLateness.Milliseconds()))
	return append(binary.AppendUvarint(dst, uint64(len(opts.ExtraRunOf))), opts.ExtraRunOf...)
}

func (opts *ScheduleOptions) readRunControls(d *varint.Reader) {
	opts.Recur.MaxLateness = time.Duration(d.Unsigned(everyMsMax)) * time.Millisecond
	if id := d.Text(CommandIDMax); len(id) > 0 {
		opts.ExtraRunOf = id
	}
}
