package pending

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// States of a pending record.
const (
	// These texts are part of the protocol and the HTTP API and must not be reworded.
	StatePending    = "pending"
	StateDelivering = "delivering" // being appended; too late to cancel or move
)

// Record describes a pending record.
type Record struct {
	Topic     string         `json:"Topic"`
	Partition int32          `json:"Partition"`
	Position  entry.Position `json:"Position"` // identifies the record within its partition
	Due       timer.UnixMs   `json:"Due"`      // the next due time
	ID        string         `json:"ID"`       // the schedule ID, or empty
	Key       []byte         `json:"Key"`
	State     string         `json:"State"`
	Appended  timer.UnixMs   `json:"Appended"` // when it was accepted
	Created   timer.UnixMs   `json:"Created"`  // its producer's timestamp
	Expire    timer.UnixMs   `json:"Expire"`   // 0: never
	Cron      string         `json:"Cron"`
	Tz        string         `json:"Tz"`
	Every     time.Duration  `json:"Every"` // the interval of a recurring record, or 0
	Count     int32          `json:"Count"` // the maximum number of deliveries, or 0
	Until     timer.UnixMs   `json:"Until"` // 0: no end
	Bytes     int32          `json:"Bytes"` // the size of the key and the value
	Value     []byte         `json:"Value"` // set only by Get, like Headers
	Headers   []batch.Header `json:"Headers"`

	// Only a recurring record has these options. Due includes the offset of the jitter.
	Overlap batch.Overlap  `json:"Overlap,omitempty"`
	Jitter  staging.Jitter `json:"Jitter,omitzero"`
	// Scheduled is the time from which the next run is computed, if a move has changed Due.
	Scheduled timer.UnixMs `json:"Scheduled,omitempty"`
	// MaxLateness is the delay beyond which a run is skipped, or 0.
	MaxLateness time.Duration `json:"MaxLateness,omitempty"`
	// Paused is set if the record skips its runs, including the one at Due, until it is resumed.
	Paused bool `json:"Paused,omitempty"`
	// IsTopicPaused is set, only by Get, if the deliveries of the record's partition are paused.
	IsTopicPaused bool `json:"IsTopicPaused,omitempty"`

	home *int32 // see staging.ScheduleOptions.Home
}

// Recurs reports whether r is a recurring record.
func (r *Record) Recurs() bool { return r.Cron != "" || r.Every > 0 }

// NextRuns returns the next few due times, beginning with r.Due.
func (r *Record) NextRuns(now timer.UnixMs) []timer.UnixMs {
	return r.rule().Runs(r.Position.Occurrence, r.Due, cmp.Or(r.Scheduled, r.Due), now,
		cmp.Or(r.Expire, entry.Never))
}

// CountRuns is staging.Recurrence.CountRuns for the record's rule.
func (r *Record) CountRuns(from, before timer.UnixMs, budget *int) int {
	return r.rule().CountRuns(from, before, budget)
}

func (r *Record) rule() staging.Recurrence {
	return staging.Recurrence{
		Cron: r.Cron, Tz: r.Tz, Every: r.Every, Count: r.Count, Until: cmp.Or(r.Until, entry.Never),
		Jitter: r.Jitter,
	}
}

// errNoLongerPending means that a record was delivered or cancelled, and removed from the staging
// log, after its index entry was read.
var errNoLongerPending = errors.New("the record is no longer pending")

// read reads the record of an entry.
func read(part *partition.Partition, e entry.Entry) (Record, staging.Record, error) {
	staged, err := part.Schedule().ReadPending(e)
	if err != nil {
		if e.Offset < part.StagingStart() || errors.Is(err, timer.ErrSettled) {
			return Record{}, staged, errNoLongerPending
		}
		return Record{}, staged, part.ScheduleError(err)
	}
	options, err := staged.Decision.Options()
	if err != nil {
		return Record{}, staged, part.ScheduleError(err)
	}
	r := Record{
		Topic: part.Topic(), Partition: part.Index(), Position: e.Position, Due: e.Due,
		ID: string(options.ID), Key: bytes.Clone(staged.Record.Key), State: StatePending,
		Appended: staged.Decision.Appended, Created: staged.Decision.Timestamp,
		Cron: options.Recur.Cron, Tz: options.Recur.Tz, Every: options.Recur.Every,
		Count: options.Recur.Count, Overlap: options.Recur.Overlap, Jitter: options.Recur.Jitter,
		Bytes:       int32(len(staged.Record.Key) + len(staged.Record.Value)),
		MaxLateness: options.Recur.MaxLateness, Paused: e.Flags.Has(entry.Paused), home: options.Home,
	}
	if options.HasExpire() {
		r.Expire = options.Expire
	}
	if options.Recur.HasUntil() {
		r.Until = options.Recur.Until
	}
	switch {
	case !r.Recurs():
	case e.Flags.Has(entry.Moved):
		override, err := part.Schedule().Scheduled(e)
		if err != nil {
			return Record{}, staged, part.ScheduleError(err)
		}
		r.Scheduled = staged.Decision.Scheduled(e.Occurrence, override)
	case e.Occurrence == 0 && staged.Decision.Scheduled(0, e.Due) != e.Due:
		r.Scheduled = staged.Decision.Scheduled(0, e.Due)
	}
	return r, staged, nil
}

// Get returns one pending record with its value and headers, or ErrNotPending. A recurring record
// is also found by the position of an earlier occurrence.
func Get(
	n Node, topic string, index int32, p entry.Position,
) (Record, error) {
	parts, lagging, err := updatedPartitions(context.Background(), n, topic, max(index, 0))
	if err != nil {
		return Record{}, err
	}
	part, e, err := find(n, Command{Topic: topic, Partition: index, Position: p})
	if errors.Is(err, ErrNotPending) && len(lagging) > 0 {
		err = lagError(parts[0])
	}
	if err != nil {
		return Record{}, err
	}
	r, staged, err := read(part, e)
	if errors.Is(err, errNoLongerPending) {
		err = notPending(topic, index, p)
	}
	if err == nil {
		err = checkHome(context.Background(), part, &r)
	}
	if err != nil {
		return Record{}, err
	}
	if part.Schedule().Delivering([]entry.Entry{e})[0] {
		r.State = StateDelivering
	}
	r.Value, r.IsTopicPaused = staged.Record.Value, part.IsPaused()
	left := staged.Record.Headers.Count - 1 // The last header is internal.
	err = staged.Record.EachHeader(func(key, value []byte) bool {
		left--
		if left < 0 {
			return false
		}
		r.Headers = append(r.Headers, batch.Header{Key: string(key), Value: value})
		return true
	})
	return r, err
}

// homeWaitMax bounds the attempt of checkHome.
const homeWaitMax = 2 * time.Second

// checkHome fails for an edited record that is on its way to the partition of its series, where a
// command for it here would be lost. A failure may have stranded it, so checkHome sends it there.
func checkHome(ctx context.Context, part *partition.Partition, r *Record) error {
	if r.home == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, homeWaitMax)
	defer cancel()
	_ = part.SendHome(ctx, []string{r.ID}) // The position is of no use in either case.
	return fmt.Errorf("%w: the recurring record %q is returning to partition %d after an edit; "+
		"retry the request with its ID", ErrUnavailable, r.ID, *r.home)
}

// find returns the partition and the index entry of a command's record.
func find(n Node, o Command) (*partition.Partition, entry.Entry, error) {
	topic, index, p := o.Topic, o.Partition, o.Position
	parts, err := partitionsIn(n, topic, max(index, 0))
	if err != nil {
		return nil, entry.Entry{}, err
	}
	if len(parts) == 0 {
		return nil, entry.Entry{}, notPending(topic, index, p)
	}
	e, ok, err := parts[0].Schedule().FindPending(p, o.Listed)
	switch {
	case err != nil:
		return nil, entry.Entry{}, parts[0].ScheduleError(err)
	case !ok:
		return nil, entry.Entry{}, notPending(topic, index, p)
	}
	return parts[0], e, nil
}

func notPending(topic string, index int32, p entry.Position) error {
	return fmt.Errorf("%w: position %s of partition %s-%d: it was delivered, cancelled or replaced, "+
		"has expired, or never existed", ErrNotPending, p, topic, index)
}
