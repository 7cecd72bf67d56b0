package ingest

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// target is what a plan needs to know about a topic.
type target struct {
	name       string
	partitions int32
	config     metadata.TopicConfig
	// spare is the partition of the records that have no key, schedule ID or idempotency key.
	spare     int32
	hasLeader func(index int32) bool
	now       clock.UnixMs
}

// parcel is one batch for a partition.
type parcel struct {
	batch   batch.Batch
	records []int // the indexes of its records in the request
}

// route is the partition of all records of a request with one schedule ID. Partitions append
// concurrently, so operations on an ID have an order only within one.
type route struct {
	guide     *Record // the record that has chosen the partition
	partition int32
}

// join adds a further record to a route. Its rule depends neither on hashes nor on the topic's
// state, so a request that is valid once is always valid.
func (t *target) join(to *route, r *Record) error {
	// A cancellation has the same effect in every partition.
	follows := func(r *Record) bool {
		return r.Key == nil && r.Partition == anyPartition && record.NameOf(r.Headers).Cancels
	}
	hasSameKey := (r.Key == nil) == (to.guide.Key == nil) && bytes.Equal(r.Key, to.guide.Key)
	switch {
	case record.NameOf(r.Headers).Recurs, record.NameOf(to.guide.Headers).Recurs:
		return r.errorf(ErrInvalid, "%s has the same schedule ID, and one of them recurs; send them in "+
			"separate requests", to.guide.name)
	case follows(r):
	case follows(to.guide):
		*to = route{guide: r, partition: t.partitionOf(r)}
	case !hasSameKey, r.Partition != to.guide.Partition:
		return r.errorf(ErrInvalid, "%s has the same schedule ID, but another key or partition; send "+
			"them in separate requests", to.guide.name)
	}
	return nil
}

// plan validates all records as the leaders will, and returns the batches of each partition in
// order.
func (t *target) plan(records []Record) (map[int32][]parcel, error) {
	sizes, routes := make([]int, len(records)), make([]*route, len(records))
	byID := map[string]*route{}
	for i := range records {
		r := &records[i]
		alone, err := t.build(records, []int{i})
		if err != nil {
			return nil, err
		}
		control, err := t.check(r, alone, len(records) == 1)
		if err != nil {
			return nil, err
		}
		sizes[i] = len(alone)
		if id := cmp.Or(string(control.ID), string(control.Cancel)); id != "" {
			if byID[id] == nil {
				byID[id] = &route{guide: r, partition: t.partitionOf(r)}
			} else if err := t.join(byID[id], r); err != nil {
				return nil, err
			}
			routes[i] = byID[id]
		}
	}
	indexes := map[int32][]int{}
	for i, shared := range routes {
		if shared == nil {
			shared = &route{partition: t.partitionOf(&records[i])}
		}
		indexes[shared.partition] = append(indexes[shared.partition], i)
	}
	parcels := map[int32][]parcel{}
	for p, rest := range indexes {
		for len(rest) > 0 {
			// Half of the limit leaves room for a compression.type that makes the records larger.
			n, size := 1, sizes[rest[0]]
			for ; n < len(rest) && int64(size+sizes[rest[n]]) <= t.config.MaxMessageBytes/2; n++ {
				size += sizes[rest[n]]
			}
			b, err := t.build(records, rest[:n])
			if err != nil {
				return nil, err
			}
			parcels[p], rest = append(parcels[p], parcel{b, rest[:n]}), rest[n:]
		}
	}
	return parcels, nil
}

// partitionOf chooses a record's partition. Without a key and a schedule ID, the record follows its
// idempotency key. In each case, its retry goes to the partition of the original, and fails while
// that partition is offline instead of being stored a second time.
func (t *target) partitionOf(r *Record) int32 {
	if r.Partition != anyPartition {
		return r.Partition
	}
	name := record.NameOf(r.Headers)
	if len(name.ID) == 0 {
		name.ID = []byte(r.idempotencyKey)
	}
	index, ok := record.Partition(r.Key, name, int(t.partitions))
	// A cancellation has the same effect in every partition, so it need not wait for its own.
	if !ok || name.Cancels && r.Key == nil && r.idempotencyKey == "" && !t.hasLeader(index) {
		return t.spare
	}
	return index
}

func (t *target) build(records []Record, indexes []int) (batch.Batch, error) {
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: t.now}.NoProducer())
	for _, i := range indexes {
		r := &records[i]
		fields := batch.RecordFields{TimestampMs: t.now, Key: r.Key, Value: r.Value, Headers: r.Headers}
		if err := b.Append(fields); err != nil {
			return nil, err
		}
	}
	return b.Build(nil)
}

// check applies the topic's rules to a record, given a batch that has only this record. If the
// request has no other record either, a refusal by the leader leaves nothing stored too.
func (t *target) check(r *Record, alone batch.Batch, isOnly bool) (c batch.Control, err error) {
	switch {
	case r.Partition >= t.partitions:
		return c, r.errorf(metadata.ErrUnknownTopic, "topic %s has no partition %d; it has 0 to %d",
			t.name, r.Partition, t.partitions-1)
	case int64(len(alone)) > t.config.MaxMessageBytes:
		return c, r.errorf(ErrTooLarge, "the record takes %d bytes, and the topic's %s is %d",
			len(alone), metadata.ConfigMaxMessageBytes, t.config.MaxMessageBytes)
	}
	topic := record.Topic{
		Names: validator.ControlNames(&t.config), NeedsKeys: t.config.CleanupCompact,
		MaxDelay: record.DelayLimit(t.config.ScheduleMaxDelayMs),
	}
	for _, h := range r.Headers {
		if name := r.options[h.Key]; name != "" {
			if err := topic.CheckOption(name, h.Key); err != nil {
				return c, errorf(ErrRefused, "%v", err)
			}
		}
	}
	checked, err := record.Check(
		record.Record{Key: r.Key, Headers: r.Headers, Encoded: alone, MayContinue: isOnly}, topic, t.now)
	if c = checked.Control; err != nil {
		return c, r.explain(err)
	}
	if r.idempotencyKey != "" && c.MessageID == nil {
		return c, r.errorf(ErrInvalid, "the header %s marks the record as forwarded, so its idempotency "+
			"key would have no effect; remove the header", batch.HeaderMessageAccepted)
	}
	return c, nil
}

// explain converts an error of record.Check into one that names the record's option.
func (r *Record) explain(err error) error {
	switch refusal, ok := errors.AsType[*batch.ControlError](err); {
	case ok && r.options[refusal.Header] != "":
		return invalidf("%s: %s", r.options[refusal.Header], refusal.Reason)
	case ok:
		return r.errorf(ErrInvalid, "%v", refusal)
	case errors.Is(err, record.ErrNoKey):
		return r.errorf(ErrInvalid, "%v", err)
	}
	return err
}
