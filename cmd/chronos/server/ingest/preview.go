package ingest

import (
	"bytes"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Preview returns the first few due times of a record that is produced at now, given the JSON of
// its field "schedule". It stages the record as a leader would, but without the limits of a topic.
// With jitter, the times are one possible outcome, because the leader draws an offset for each
// record.
func Preview(body []byte, now clock.UnixMs) (runs []clock.UnixMs, warning string, err error) {
	if body, err = bom.Decode(body); err != nil {
		return nil, "", invalidf("the body cannot be decoded: %v", err)
	}
	if body = bytes.TrimSpace(body); len(body) == 0 {
		return nil, "", invalidf(`the body is empty; send a schedule such as {"cron": "0 9 * * *"}`)
	}
	if err := checkJSON(body); err != nil {
		return nil, "", err
	}
	records := make([]Record, 1)
	if err := records[0].decodeSchedule(value{"schedule", body}); err != nil {
		return nil, "", err
	}
	b, err := (&target{now: now}).build(records, []int{0})
	if err != nil {
		return nil, "", err
	}
	staged, info, err := staging.Stage(nil, b, staging.Plan{Now: now, InflateLimit: len(b)})
	if err != nil {
		return nil, "", records[0].explain(err)
	}
	runs, err = runsOf(staged, now)
	return runs, info.Warning, err
}

func runsOf(staged batch.Batch, now clock.UnixMs) ([]clock.UnixMs, error) {
	walker := staging.Walk(staged)
	e, d, ok, err := walker.Next()
	if !ok || d.Action != staging.ActionDeliver {
		return []clock.UnixMs{}, err
	}
	options, err := d.Options()
	if err != nil {
		return nil, err
	}
	return options.Recur.Runs(0, e.Due, d.Due, now, options.Expire), nil
}
