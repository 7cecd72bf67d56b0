package staging

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file decides what a declaration does after the end of its recurring record, and stages the
// declarations that leave no run. See "Ended records" in timer/DESIGN.md.

// EndedKeptFor is how long an ended record is remembered after its end or its last declaration. It
// exceeds a year, so that a program that starts only once a year keeps the memory alive.
const EndedKeptFor = 400 * 24 * time.Hour

// Ended is what a partition remembers of a recurring record whose count or end time has ended it.
// Brokers exchange it as JSON.
type Ended struct {
	// These fields are those of its last Declaration.
	Times Timetable `json:"times"`
	First UnixMs    `json:"first"`
	Count int32     `json:"count,omitempty"`
	Until UnixMs    `json:"until"`
	// Runs is the number of its runs. A record without a count has counted none.
	Runs      int32  `json:"runs,omitempty"`
	KeptUntil UnixMs `json:"kept_until"`
}

// End returns the memory of a record with this declaration that ends now.
func (d Declaration) End(runs int32, now UnixMs) *Ended {
	if d.Count == 0 {
		runs = 0
	}
	return &Ended{d.Times, d.First, d.Count, d.Until, runs, now.Add(EndedKeptFor)}
}

// state returns the response to Declaration.WantsState.
func (e *Ended) state() Running {
	of := &Declaration{Times: e.Times, First: e.First, Count: e.Count}
	return Running{Of: of, HasEnded: true, Memory: e}
}

// After returns the state with which d goes on after the end of the record with its ID. It treats
// that record like a pending one without a next run, except that no new first time or start alone
// gives it one.
func (d Declaration) After(ended *Ended, now UnixMs) Running {
	if d.WantsState {
		return ended.state()
	}
	if d.Times == (Timetable{}) {
		return noSeries
	}
	if d.Times.hasRhythmOf(ended.Times) && d.Count == ended.Count && d.Until == ended.Until {
		renewed := *ended
		renewed.KeptUntil = max(ended.KeptUntil, now.Add(EndedKeptFor))
		return Running{IsSame: true, Ends: true, HasEnded: true, Memory: &renewed}
	}
	// The memory has no key, so any key may be another one.
	job := Running{IsRetimed: true, HasOwnTime: true, HasEnded: true, ChangesKey: d.Key != ""}
	if d.First <= now { // That run is not delivered again.
		job.Due = now + 1
		d.retime(&job, Timetable{}, now)
	}
	d.limit(&job, ended.Runs, now)
	return job
}

const endedVersion = 1

// Encode returns the stored form.
func (e *Ended) Encode() []byte {
	p := append(make([]byte, 0, 48+len(e.Times.Cron)+len(e.Times.Tz)), endedVersion)
	for _, n := range [...]int64{
		int64(e.KeptUntil), int64(e.Runs), int64(e.Count), int64(e.Until), int64(e.First),
		int64(e.Times.Start), e.Times.Every.Milliseconds(),
	} {
		if n == math.MaxInt64 { // entry.Never is usual, and would take ten bytes.
			n = -1
		} else if n < 0 {
			n--
		}
		p = binary.AppendVarint(p, n)
	}
	for _, text := range [...]string{e.Times.Cron, e.Times.Tz} {
		p = append(binary.AppendUvarint(p, uint64(len(text))), text...)
	}
	return p
}

// DecodeEnded reverses Encode.
func DecodeEnded(p []byte) (*Ended, error) {
	d := varint.NewReader(p)
	number := func() int64 {
		switch n := d.Signed(); {
		case n == -1:
			return math.MaxInt64
		case n < 0:
			return n + 1
		default:
			return n
		}
	}
	d.Require(d.Byte() == endedVersion)
	e := &Ended{KeptUntil: UnixMs(number())}
	e.Runs, e.Count = int32(number()), int32(number())
	e.Until, e.First, e.Times.Start = UnixMs(number()), UnixMs(number()), UnixMs(number())
	e.Times.Every = time.Duration(number()) * time.Millisecond
	e.Times.Cron, e.Times.Tz = string(d.Text(optionBytesMax)), string(d.Text(optionBytesMax))
	if !d.IsDone() {
		return nil, fmt.Errorf("%w: corrupt or unsupported memory of an ended record %x; start the "+
			"version that wrote it, or a newer one", ErrBadDecision, p[:min(len(p), 32)])
	}
	return e, nil
}

// end turns a declaration that leaves no run into an ending: a cancellation that voids no job. Its
// expiry time tells it from a producer's cancellation, which cannot have one.
func (d *Decision) end(job *Running, options *ScheduleOptions) error {
	end := noOptions
	end.Cancel, end.MessageID, end.Superseded = options.ID, options.MessageID, options.Superseded
	end.Expire = d.Appended
	*options, d.Action, d.Due, d.unchanged = end, ActionCancel, d.Appended, job.HasEnded
	return d.setOptions(end)
}

// IsEnding reports whether the record was a declaration that left no run. Its value is then the
// stored form of an Ended, or null if nothing is remembered.
func (d *Decision) IsEnding() bool {
	return d.Action == ActionCancel && len(d.options) > 0 && d.options[0]&optExpire != 0
}

// storeMemory replaces the value of a declaration that ends.
func (r *Running) storeMemory(rec *batch.Record) {
	if r.Ends {
		rec.Value = nil
	}
	if r.Ends && r.Memory != nil {
		rec.Value = r.Memory.Encode()
	}
}

// Effects lists the schedule IDs of the declarations in a batch that have an unusual effect. Each
// list has at most effectsMax.
type Effects struct {
	Unchanged []string // the same record is pending
	Over      []string // the record had ended before, or its end time has passed
	Ended     []string // the declaration ends a pending record
}

const effectsMax = 8

// add notes the effect of the decision for a record that was sent with a schedule ID.
func (e *Effects) add(id []byte, d *Decision, job *Running) {
	var list *[]string
	switch {
	case d.unchanged && job.HasEnded:
		list = &e.Over
	case d.unchanged:
		list = &e.Unchanged
	case d.IsEnding():
		list = &e.Ended
	}
	if list != nil && len(*list) < effectsMax {
		*list = append(*list, string(id))
	}
}
