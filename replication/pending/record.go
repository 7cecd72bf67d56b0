package pending

import (
	"bytes"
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
	StateDelivering = "delivering" // on its way to the partition log: too late to be steered
)

// Record is a record that waits.
type Record struct {
	Topic     string         `json:"Topic"`
	Partition int32          `json:"Partition"`
	Position  entry.Position `json:"Position"` // names it, with topic and partition
	Due       timer.UnixMs   `json:"Due"`      // when it is due next
	ID        string         `json:"ID"`       // empty: it has none
	Key       []byte         `json:"Key"`
	State     string         `json:"State"`
	Appended  timer.UnixMs   `json:"Appended"` // when it was accepted
	Created   timer.UnixMs   `json:"Created"`  // its producer's timestamp
	Expire    timer.UnixMs   `json:"Expire"`   // 0: never
	Cron      string         `json:"Cron"`
	Tz        string         `json:"Tz"`
	Every     time.Duration  `json:"Every"` // 0: it does not recur, or by Cron
	Count     int32          `json:"Count"` // most deliveries; 0: no limit
	Until     timer.UnixMs   `json:"Until"` // 0: no end
	Bytes     int32          `json:"Bytes"` // of key and value
	Value     []byte         `json:"Value"` // from GetPending only
	Headers   []batch.Header `json:"Headers"`
}

// errSettledMeanwhile: the record was settled, and its segment is gone.
var errSettledMeanwhile = errors.New("settled meanwhile")

// read reads the record of an entry.
func read(in *partition.Partition, e entry.Entry) (Record, staging.Record, error) {
	staged, err := in.Schedule().ReadPending(e)
	if err != nil {
		if e.Offset < in.StagingStart() || errors.Is(err, timer.ErrSettled) {
			return Record{}, staged, errSettledMeanwhile
		}
		return Record{}, staged, in.ScheduleError(err)
	}
	terms, err := staged.Decision.Terms()
	if err != nil {
		return Record{}, staged, in.ScheduleError(err)
	}
	r := Record{
		Topic: in.Topic(), Partition: in.Index(), Position: e.Position, Due: e.Due,
		ID: string(terms.ID), Key: bytes.Clone(staged.Record.Key), State: StatePending,
		Appended: staged.Decision.Appended, Created: staged.Decision.Timestamp,
		Cron: terms.Recur.Cron, Tz: terms.Recur.Tz, Every: terms.Recur.Every,
		Count: terms.Recur.Count,
		Bytes: int32(len(staged.Record.Key) + len(staged.Record.Value)),
	}
	if terms.HasExpire() {
		r.Expire = terms.Expire
	}
	if terms.Recur.HasUntil() {
		r.Until = terms.Recur.Until
	}
	return r, staged, nil
}

// Get returns one record with its payload: ErrNotPending if it does not wait. A recurring
// record is found by earlier positions as well.
func Get(
	n Node, topic string, index int32, p entry.Position,
) (Record, error) {
	if _, err := updatedPartitions(context.Background(), n, topic, max(index, 0)); err != nil {
		return Record{}, err
	}
	in, e, err := find(n, topic, index, p)
	if err != nil {
		return Record{}, err
	}
	r, staged, err := read(in, e)
	if errors.Is(err, errSettledMeanwhile) {
		err = notPending(topic, index, p)
	}
	if err != nil {
		return Record{}, err
	}
	if in.Schedule().Delivering([]entry.Entry{e})[0] {
		r.State = StateDelivering
	}
	r.Value = staged.Record.Value
	left := staged.Record.Headers.Count - 1 // the last one is the decision
	err = staged.Record.EachHeader(func(key, value []byte) bool {
		if left--; left < 0 {
			return false
		}
		r.Headers = append(r.Headers, batch.Header{Key: string(key), Value: value})
		return true
	})
	return r, err
}

// find finds one record.
func find(
	n Node, topic string, index int32, p entry.Position,
) (*partition.Partition, entry.Entry, error) {
	parts, err := partitionsIn(n, topic, max(index, 0))
	if err != nil {
		return nil, entry.Entry{}, err
	}
	if len(parts) == 0 {
		return nil, entry.Entry{}, notPending(topic, index, p)
	}
	e, ok, err := parts[0].Schedule().FindPending(p)
	switch {
	case err != nil:
		return nil, entry.Entry{}, parts[0].ScheduleError(err)
	case !ok:
		return nil, entry.Entry{}, notPending(topic, index, p)
	}
	return parts[0], e, nil
}

func notPending(topic string, index int32, p entry.Position) error {
	return fmt.Errorf("%w: position %s of partition %s-%d: it was delivered, cancelled or replaced,"+
		" has expired, or never was", ErrNotPending, p, topic, index)
}
