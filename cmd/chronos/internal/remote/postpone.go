package remote

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/url"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// PostponeWarning returns the warning for a stored record with the given headers if an earlier job
// with its ID waits in a queue, or else "". elapsed returns the time since s.ServerTime. Only a
// single record with an ID and a later due time causes a request, whose failure is ignored.
func (c *HTTPClient) PostponeWarning(
	ctx context.Context, topic string, headers []batch.Header, s Scheduling,
	elapsed func() clock.UnixMs,
) string {
	s.Rules.NeedsKeys = false
	checked, err := record.Check(record.Record{Headers: headers}, s.Rules, s.ServerTime)
	p := checked.Postponement()
	if err != nil || !p.NeedsCount(s.Rules, s.ServerTime+elapsed()) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, ExtraTimeout)
	defer cancel()
	var jobs httpapi.CancelledJobs
	query := url.Values{"topic": {topic}, "id_base64": {base64.StdEncoding.EncodeToString(p.ID)}}
	_ = c.Call(ctx, http.MethodGet, "/v1/schedules/jobs?"+query.Encode(), nil, &jobs)
	return p.Warning(jobs.Waiting(), s.ServerTime+elapsed())
}
