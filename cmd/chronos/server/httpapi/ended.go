package httpapi

import (
	"cmp"
	"time"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// EndedPath is the route that shows what is remembered of an ended recurring record.
const EndedPath = "/v1/schedules/ended"

// EndedResponse is the response of EndedPath.
type EndedResponse struct {
	Ended *EndedRecord `json:"ended,omitempty"`
}

// EndedRecord has the last declaration of a recurring record that has had its last run.
type EndedRecord struct {
	Partition   int32         `json:"partition"`
	Cron        string        `json:"cron,omitempty"`
	Tz          string        `json:"tz,omitempty"`
	EveryMs     int64         `json:"every_ms,omitempty"`
	StartMs     timer.UnixMs  `json:"start_ms,omitempty"`
	FirstMs     *timer.UnixMs `json:"first_ms,omitempty"`
	UntilMs     *timer.UnixMs `json:"until_ms,omitempty"`
	Count       int32         `json:"count,omitempty"`
	Runs        int32         `json:"runs,omitempty"` // counted only if there is a count
	KeptUntilMs timer.UnixMs  `json:"kept_until_ms"`
}

// Memory converts r back, so that a client can predict the effect of a declaration.
func (r *EndedRecord) Memory() *staging.Ended {
	never := new(entry.Never)
	every := time.Duration(r.EveryMs) * time.Millisecond
	return &staging.Ended{
		Times: staging.Timetable{Every: every, Cron: r.Cron, Tz: r.Tz, Start: r.StartMs},
		First: *cmp.Or(r.FirstMs, never), Until: *cmp.Or(r.UntilMs, never),
		Count: r.Count, Runs: r.Runs, KeptUntil: r.KeptUntilMs,
	}
}

func showEnded(c *call) (any, error) {
	f, err := c.query.filter()
	if err == nil && (f.Topic == "" || f.ID == "") {
		err = invalidf("topic is required, and so is id or id_base64")
	}
	if err != nil {
		return nil, err
	}
	var response EndedResponse
	found, err := c.Schedules.FindEnded(c.ctx, f.Topic, f.ID)
	if found == nil {
		return response, err
	}
	unlessNever := func(at timer.UnixMs) *timer.UnixMs {
		if at == entry.Never {
			return nil
		}
		return &at
	}
	m := &found.Memory
	response.Ended = &EndedRecord{
		Partition: found.Partition, Cron: m.Times.Cron, Tz: m.Times.Tz,
		EveryMs: m.Times.Every.Milliseconds(), StartMs: m.Times.Start, FirstMs: unlessNever(m.First),
		UntilMs: unlessNever(m.Until), Count: m.Count, Runs: m.Runs, KeptUntilMs: m.KeptUntil,
	}
	return response, nil
}
