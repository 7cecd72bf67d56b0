package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

const earliest = partition.EarliestTimestamp

// RecordQuery selects a page of a topic's records. At most one of IsLast, Offset, Time and Cursor
// is set. Without any of them, the page begins at the earliest record.
type RecordQuery struct {
	Partition *int32
	Limit     int
	IsLast    bool // selects the newest records
	Offset    *batch.Offset
	Time      *clock.UnixMs
	Cursor    string
}

// RecordPage is one page of committed records, oldest first.
type RecordPage struct {
	Records    []LogRecord `json:"records"`
	NextCursor string      `json:"next_cursor"`
	// AtEnd means that the available partitions have no records beyond the cursor.
	AtEnd bool `json:"at_end"`
	// Limited means that a leader has stopped reading early. The newest records may then be missing
	// from the last ones, and a later page may have older records.
	Limited bool `json:"limited,omitempty"`
	// Unavailable counts the partitions that could not be read. The cursor keeps their positions.
	Unavailable int `json:"unavailable_partitions,omitempty"`
	Partial
}

// LogRecord is a record that consumers can read.
type LogRecord struct {
	Partition   int32          `json:"partition"`
	Offset      batch.Offset   `json:"offset"`
	TimestampMs clock.UnixMs   `json:"timestamp_ms"`
	Bytes       int            `json:"bytes"` // size of the whole key and value
	Key         *string        `json:"key,omitempty"`
	KeyBase64   *string        `json:"key_base64,omitempty"`
	Value       *string        `json:"value,omitempty"`
	ValueBase64 *string        `json:"value_base64,omitempty"`
	Headers     []RecordHeader `json:"headers,omitempty"`
	Truncated   bool           `json:"truncated,omitempty"`
}

// RecordHeader is a header of a LogRecord.
type RecordHeader struct {
	Name        string  `json:"name"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

func logRecordOf(r *scanned) LogRecord {
	out := LogRecord{
		Partition: r.Index, Offset: r.Offset, TimestampMs: r.Timestamp, Bytes: r.Bytes,
		Truncated: r.IsCut,
	}
	out.Key, out.KeyBase64 = strictjson.TextOrBase64(r.Key)
	out.Value, out.ValueBase64 = strictjson.TextOrBase64(r.Value)
	for _, h := range r.Headers {
		text, encoded := strictjson.TextOrBase64(h.Value)
		out.Headers = append(out.Headers, RecordHeader{h.Key, text, encoded})
	}
	return out
}

// Records returns a page of a topic's records, merged over its partitions by timestamp.
func (c *Client) Records(ctx context.Context, topic string, q RecordQuery) (RecordPage, error) {
	t, err := c.topic(ctx, topic)
	if err != nil {
		return RecordPage{}, err
	}
	at, err := q.start(t, c.n.o.Replicas.ClockState().Now)
	if err != nil {
		return RecordPage{}, err
	}
	result, err := c.scan(ctx, t, &at, scanRequest{Limit: q.Limit, IsLast: q.IsLast})
	if err != nil {
		return RecordPage{}, err
	}
	page := RecordPage{
		Records: make([]LogRecord, len(result.Records)), AtEnd: !result.HasMore,
		Limited: result.IsLimited, Unavailable: result.Unavailable, Partial: c.partial(),
	}
	for i := range result.Records {
		page.Records[i] = logRecordOf(&result.Records[i])
	}
	if q.IsLast {
		slices.Reverse(page.Records)
	}
	page.NextCursor, err = at.cursor()
	return page, err
}

// start returns the position at which the page begins.
func (q *RecordQuery) start(t *metadata.Topic, now clock.UnixMs) (at position, err error) {
	at = position{topic: checksumOf(t), partition: *cmp.Or(q.Partition, new(int32(-1)))}
	at.time = earliest
	switch {
	case q.Cursor != "":
		if at, err = parsePosition(q.Cursor); err != nil {
			return at, err
		}
		if at.topic != checksumOf(t) || q.Partition != nil && *q.Partition != at.partition {
			return at, errorf(Invalid, "the cursor belongs to another topic or partition, or the topic "+
				"was created again; start without a cursor")
		}
	case q.Offset != nil:
		at.offsets = []batch.Offset{*q.Offset}
	case q.Time != nil:
		at.time = int64(*q.Time)
	case q.IsLast:
		at.time = int64(now) // for a partition whose end is unknown, because it is unavailable
	}
	selected, missing := len(t.Partitions), unresolved
	if at.partition >= 0 {
		if _, err := findPartition(t, at.partition); err != nil {
			return at, err
		}
		selected = 1
	}
	if q.Cursor != "" {
		missing = 0 // The partition was added after the previous page.
	}
	if len(at.offsets) > selected && at.partition >= 0 {
		return at, errBadCursor
	}
	for len(at.offsets) < selected {
		at.offsets = append(at.offsets, missing)
	}
	return at, nil
}

// scan has the leaders read from a position, merges their records, and advances the position.
func (c *Client) scan(
	ctx context.Context, t *metadata.Topic, at *position, base scanRequest,
) (all scanResponse, _ error) {
	base.Topic, base.Time, base.User = t.ID, at.time, c.caller.Principal
	selected, first := partitionsOf(t), max(at.partition, 0)
	if at.partition >= 0 {
		selected = selected[first : first+1]
	}
	led, requests := c.byLeader(selected), map[int32]*scanRequest{}
	for node, some := range led {
		q := base
		for _, p := range some {
			q.Indexes, q.From = append(q.Indexes, p.index), append(q.From, at.offsets[p.index-first])
		}
		requests[node] = &q
	}
	all.Next, all.Unavailable = map[int32]batch.Offset{}, len(selected)
	for node, r := range responsesOf(ctx, c, scanMethod, requests) {
		all.Records = append(all.Records, r.Records...)
		all.HasMore, all.IsLimited = all.HasMore || r.HasMore, all.IsLimited || r.IsLimited
		all.Unavailable += r.Unavailable - len(led[node])
		for _, p := range led[node] {
			if next, ok := r.Next[p.index]; ok {
				all.Next[p.index] = next
			}
		}
	}
	all.trim(&base)
	for index, next := range all.Next {
		if i := int(index - first); i >= 0 && i < len(at.offsets) {
			at.offsets[i] = next
		}
	}
	return all, ctx.Err()
}

// Record returns one committed record with its headers.
func (c *Client) Record(
	ctx context.Context, topic string, index int32, offset batch.Offset,
) (LogRecord, error) {
	t, err := c.topic(ctx, topic)
	if err == nil {
		_, err = findPartition(t, index)
	}
	if err != nil {
		return LogRecord{}, err
	}
	c.wait = changeWait // There is no partial result.
	at := position{partition: index, offsets: []batch.Offset{offset}}
	switch result, err := c.scan(ctx, t, &at, scanRequest{Limit: 1, IsWhole: true}); {
	case err != nil:
		return LogRecord{}, err
	case len(result.Records) > 0:
		return logRecordOf(&result.Records[0]), nil
	case result.Unavailable > 0 || result.IsLimited:
		return LogRecord{}, errorf(Unavailable,
			"partition %s-%d cannot be read now, because %s; try again", topic, index, c.outage())
	}
	return LogRecord{}, errorf(UnknownRecord, "partition %s-%d has no committed record at offset %d; "+
		"retention or compaction may have removed it", topic, index, offset)
}
