package httpapi

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strconv"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// The defaults show the next hour.
const timelineStepMsDefault, timelineBucketsDefault = 60_000, 60

// Timeline counts pending records by topic and due time.
type Timeline struct {
	NowMs       timer.UnixMs `json:"now_ms"`
	FromMs      timer.UnixMs `json:"from_ms"`
	StepMs      int64        `json:"step_ms"`
	Pending     int64        `json:"pending"` // exact total
	Before      int64        `json:"before"`  // due before FromMs
	After       int64        `json:"after"`   // due after the last bucket, or paused
	Paused      int64        `json:"paused,omitempty"`
	Estimated   bool         `json:"estimated"`
	FirstDueMs  timer.UnixMs `json:"first_due_ms,omitempty"`
	LastDueMs   timer.UnixMs `json:"last_due_ms,omitempty"`
	Series      []Series     `json:"series"`
	Unreachable []int32      `json:"unreachable,omitempty"`
	Offline     Offline      `json:"offline,omitempty"`
	Lagging     bool         `json:"lagging,omitempty"`
}

// Series has the counts of one topic in a Timeline, or of all other topics.
type Series struct {
	Topic  string  `json:"topic,omitempty"`
	Total  int64   `json:"total"`
	Counts []int64 `json:"counts"`
}

// Matches is one page of a count of the records that match a filter.
type Matches struct {
	Matched     int64   `json:"matched"`
	NextCursor  string  `json:"next_cursor,omitempty"`
	Unreachable []int32 `json:"unreachable,omitempty"`
	Offline     Offline `json:"offline,omitempty"`
	Lagging     bool    `json:"lagging,omitempty"`
}

// Preview has the first due times of a schedule.
type Preview struct {
	RunsMs []timer.UnixMs `json:"runs_ms"`
}

var timelineQuery = []string{"topic", "from", "step_ms", "buckets"}

func timelineOfSchedules(c *call) (any, error) {
	now := c.now()
	topic, topicErr := c.topicQuery()
	r, err := c.query.timeRange(now)
	if err = cmp.Or(topicErr, err); err != nil {
		return nil, err
	}
	t, err := c.Schedules.PendingTimeline(c.ctx, topic, c.allows, r)
	if err != nil {
		return nil, err
	}
	response := Timeline{
		NowMs: now, FromMs: r.From, StepMs: r.StepMs, Pending: t.Pending, Before: t.Before,
		After: t.After, Estimated: t.IsEstimated, FirstDueMs: t.FirstDue, LastDueMs: t.LastDue,
		Series: []Series{}, Unreachable: t.Unreachable, Offline: t.Offline, Lagging: t.IsLagging,
		Paused: t.Paused,
	}
	for _, s := range t.Series {
		response.Series = append(response.Series, Series(s))
	}
	return response, nil
}

// timeRange parses the range of a timeline.
func (q query) timeRange(now timer.UnixMs) (r pending.TimeRange, err error) {
	number := func(name string, byDefault, least, most int64) int64 {
		if len(q[name]) == 0 {
			return byDefault
		}
		n, parseErr := strconv.ParseInt(q[name][0], 10, 64)
		if parseErr != nil || n < least || n > most {
			err = invalidf("%s is %.40q; want a whole number from %d to %d", name, q[name][0], least, most)
		}
		return n
	}
	r.From = now
	r.StepMs = number("step_ms", timelineStepMsDefault, 1, pending.TimeMax)
	r.Buckets = int(number("buckets", timelineBucketsDefault, 1, pending.BucketsMax))
	if len(q["from"]) == 0 {
		return r, err
	}
	// A chart that is zoomed out may start near or before 1970, which ParseTimestamp would refuse.
	if _, parseErr := strconv.ParseInt(q["from"][0], 10, 64); parseErr == nil {
		r.From = timer.UnixMs(number("from", 0, -pending.TimeMax, pending.TimeMax))
	} else if from := timeParam(&q["from"][0], "from", &err); from != nil {
		r.From = timer.UnixMs(*from)
	}
	return r, err
}

// countMatches counts what a list, or a bulk command, with the same filter would reach.
func countMatches(c *call) (any, error) {
	f, err := c.listFilter()
	if err != nil {
		return nil, err
	}
	m, err := c.Schedules.MatchPending(c.ctx, f)
	return Matches{m.Matched, m.Next, m.Unreachable, m.Offline, m.IsLagging}, err
}

// previewSchedule computes the first due times of a schedule, and stores nothing.
func previewSchedule(c *call) (any, error) {
	if err := checkMediaType(c.request); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(c.request.Body)
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, err
	case err != nil:
		return nil, invalidf("the request cannot be read")
	}
	runs, err := ingest.Preview(body, c.now())
	return Preview{RunsMs: runs}, err
}
