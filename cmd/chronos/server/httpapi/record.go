package httpapi

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Schedule is the JSON form of a pending record, which is scheduled but not yet delivered. Times
// are Unix milliseconds.
type Schedule struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Position  string `json:"position"` // identifies the record within its partition
	State     string `json:"state"`    // "pending", or "delivering" when it is too late to change
	// Paused is set for a recurring record that skips its runs, and so has no NextRunsMs.
	Paused bool `json:"paused,omitempty"`

	Due        string       `json:"due,omitempty"` // RFC 3339; omitted after the year 9999
	DueMs      timer.UnixMs `json:"due_ms"`
	AppendedMs timer.UnixMs `json:"appended_ms"` // when the server accepted it
	CreatedMs  timer.UnixMs `json:"created_ms"`  // the producer's timestamp
	ExpireMs   timer.UnixMs `json:"expire_ms,omitempty"`

	ID        *string `json:"id,omitempty"`
	IDBase64  *string `json:"id_base64,omitempty"`
	Key       *string `json:"key,omitempty"`
	KeyBase64 *string `json:"key_base64,omitempty"`

	Recurrence *Recurrence    `json:"recurrence,omitempty"`
	NextRunsMs []timer.UnixMs `json:"next_runs_ms,omitempty"` // begins with DueMs
	LastRun    *LastRun       `json:"last_run,omitempty"`     // on request

	Bytes       int32    `json:"bytes"` // size of key and value
	Value       *string  `json:"value,omitempty"`
	ValueBase64 *string  `json:"value_base64,omitempty"`
	Headers     []Header `json:"headers,omitempty"`
}

// Recurrence is the repetition rule of a recurring record.
type Recurrence struct {
	Cron    string       `json:"cron,omitempty"`
	Tz      string       `json:"tz,omitempty"`
	EveryMs int64        `json:"every_ms,omitempty"`
	Count   int32        `json:"count,omitempty"` // maximum number of deliveries
	UntilMs timer.UnixMs `json:"until_ms,omitempty"`
	Overlap string       `json:"overlap,omitempty"` // wait or skip; omitted for allow
	// JitterMs is the length of the jitter window. Each run is due JitterOffsetMs after its time.
	JitterMs       int64 `json:"jitter_ms,omitempty"`
	JitterOffsetMs int64 `json:"jitter_offset_ms,omitempty"`
	// MaxLatenessMs is the delay beyond which a run is skipped.
	MaxLatenessMs int64 `json:"max_lateness_ms,omitempty"`
}

// Header is a header of a record.
type Header struct {
	Name        string  `json:"name"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

// Page is one page of a list of pending records.
type Page struct {
	Schedules   []Schedule `json:"schedules"`
	NextCursor  string     `json:"next_cursor,omitempty"` // absent on the last page
	Unreachable []int32    `json:"unreachable,omitempty"`
	Offline     Offline    `json:"offline,omitempty"`
	Lagging     bool       `json:"lagging,omitempty"` // see LagClause
	Note        string     `json:"note,omitempty"`    // on request: the state of the ID
}

// LagClause explains the field lagging of a response.
const LagClause = "a schedule index has not applied all acknowledged records yet"

// Offline names the offline partitions that a response leaves out.
type Offline []string

// Clause describes the partitions in a message. The list must not be empty.
func (o Offline) Clause() string {
	if len(o) > 1 {
		return "partition " + o[0] + " and others are offline"
	}
	return "partition " + o[0] + " is offline"
}

// Refusal returns the error of a command that needs the partitions, or nil if there are none.
func (o Offline) Refusal() error {
	if len(o) == 0 {
		return nil
	}
	return problemf(kindUnavailable, "%s, and may have matching records; run chronos doctor, and "+
		"retry after the repair", o.Clause())
}

func scheduleOf(r pending.Record, now timer.UnixMs) Schedule {
	key := octetsOf(r.Key)
	s := Schedule{
		Topic: r.Topic, Partition: r.Partition, Position: r.Position.String(), State: r.State,
		Due: FormatTimestamp(r.Due), DueMs: r.Due, AppendedMs: r.Appended, CreatedMs: r.Created,
		ExpireMs: r.Expire, Key: key.Text, KeyBase64: key.Base64, Bytes: r.Bytes,
	}
	if r.ID != "" {
		id := octetsOf([]byte(r.ID))
		s.ID, s.IDBase64 = id.Text, id.Base64
	}
	if r.Recurs() {
		s.Paused = r.Paused
		if !r.Paused {
			s.NextRunsMs = r.NextRuns(now)
		}
		s.Recurrence = &Recurrence{
			Cron: r.Cron, Tz: r.Tz, EveryMs: r.Every.Milliseconds(), Count: r.Count, UntilMs: r.Until,
			JitterMs: r.Jitter.Window.Milliseconds(), JitterOffsetMs: r.Jitter.Offset.Milliseconds(),
			MaxLatenessMs: r.MaxLateness.Milliseconds(),
		}
		if r.Overlap != batch.OverlapAllow {
			s.Recurrence.Overlap = r.Overlap.String()
		}
	}
	return s
}

func headersOf(all []batch.Header) []Header {
	headers := make([]Header, 0, len(all))
	for _, h := range all {
		value := octetsOf(h.Value)
		headers = append(headers, Header{Name: h.Key, Value: value.Text, ValueBase64: value.Base64})
	}
	return headers
}

// listFilter parses the parameters listed in filterQuery.
func (c *call) listFilter() (f pending.Filter, err error) {
	if f, err = c.query.filter(); err != nil {
		return f, err
	}
	order, err := c.query.text("order", false)
	f.ByDue = order != nil
	if f.ByDue && !strings.EqualFold(*order, "due") {
		return f, invalidf("order is %.40q; set it to due, or leave it out", *order)
	}
	f.Allows = c.allows
	return f, err
}

// listSchedules returns one page of pending records.
func listSchedules(c *call) (any, error) {
	f, err := c.listFilter()
	explains, explainErr := c.query.boolean("explain")
	hasLastRuns, lastRunErr := c.query.boolean("last_run")
	if err = cmp.Or(err, explainErr, lastRunErr); err != nil {
		return nil, err
	}
	if hasLastRuns {
		f.Limit = min(cmp.Or(f.Limit, lastRunsMax), lastRunsMax)
	}
	var found pending.Page
	if f.ByDue || f.Recurring {
		found, err = c.Schedules.BrowsePending(c.ctx, f)
	} else { // The API promises a cluster's clients complete pages in this order.
		found, err = c.Schedules.ListPending(c.ctx, f)
	}
	if err != nil {
		return nil, err
	}
	page := Page{[]Schedule{}, found.Next, found.Unreachable, found.Offline, found.IsLagging, ""}
	now := c.now()
	if explains {
		page.Note = c.noteOnRecord(&f)
	}
	for _, r := range found.Records {
		page.Schedules = append(page.Schedules, scheduleOf(r, now))
	}
	if hasLastRuns {
		c.addLastRuns(page.Schedules, found.Records)
	}
	return page, nil
}

// getSchedule returns one pending record with its value and headers.
func getSchedule(c *call) (any, error) {
	at, err := c.recordRef()
	if err != nil {
		return nil, err
	}
	r, err := c.Schedules.GetPending(at.topic, at.partition, at.position)
	if err != nil {
		return nil, err
	}
	s := scheduleOf(r, c.now())
	value := octetsOf(r.Value)
	s.Value, s.ValueBase64 = value.Text, value.Base64
	s.Headers = headersOf(r.Headers)
	return s, nil
}

// recordRef identifies one pending record.
type recordRef struct {
	topic     string
	partition int32
	position  entry.Position
}

// recordRef parses the topic, partition and position in the request path.
func (c *call) recordRef() (recordRef, error) {
	r := c.request
	partition, err := c.partitionInPath()
	if err != nil {
		return recordRef{}, err
	}
	position, err := entry.ParsePosition([]byte(r.PathValue("position")))
	if err != nil {
		return recordRef{}, invalidf("invalid position %.60q; a position looks like 3.1042.0",
			r.PathValue("position"))
	}
	return recordRef{r.PathValue("topic"), partition, position}, nil
}

func (c *call) partitionInPath() (int32, error) {
	text := c.request.PathValue("partition")
	partition, err := strconv.ParseInt(text, 10, 32)
	if err != nil || partition < 0 {
		return 0, invalidf("invalid partition %.40q; partitions count from 0", text)
	}
	return int32(partition), nil
}
