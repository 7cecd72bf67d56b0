package ingest

import (
	"bytes"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Preview returns the first few due times of a record that is produced at now, given the JSON of
// its field "schedule". It applies no limits of a topic.
func Preview(body []byte, now clock.UnixMs) (runs []clock.UnixMs, err error) {
	if body, err = strictjson.Body(body); err != nil {
		return nil, invalidf("%v", err)
	}
	if len(bytes.TrimSpace(body)) == 0 {
		return nil, invalidf(`the body is empty; send a schedule such as {"cron": "0 9 * * *"}`)
	}
	if err := checkJSON(body); err != nil {
		return nil, err
	}
	var r Record
	if err := r.decodeSchedule(value{"schedule", bytes.TrimSpace(body)}); err != nil {
		return nil, err
	}
	checked, err := record.Check(record.Record{Headers: r.Headers}, record.Topic{}, now)
	if err != nil {
		return nil, r.explain(err)
	}
	return checked.Runs()
}
