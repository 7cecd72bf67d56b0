package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// This file checks that a change with the token of its preview reaches only what that has counted.

// want sends a request, and checks that its response has the texts.
func (s queueSession) want(line string, texts ...string) (response string) {
	s.T.Helper()
	response = s.call(line)
	for _, text := range texts {
		if !strings.Contains(response, text) {
			s.T.Fatalf("%.300s: want %s in %.2000s", line, text, response)
		}
	}
	return response
}

// tokenOf returns the field preview of a successful response.
func (s queueSession) tokenOf(response string) string {
	s.T.Helper()
	var a httpapi.BulkResponse
	if err := json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &a); err != nil || a.Preview == "" {
		s.T.Fatalf("no token in %s: %v", response, err)
	}
	return a.Preview
}

// preview sends the dry run of a request, whose body must not be empty, and returns the confirmed request.
func (s queueSession) preview(line string, texts ...string) string {
	s.T.Helper()
	open := strings.TrimSuffix(line, "}")
	return fmt.Sprintf(`%s,"preview":%q}`, open, s.tokenOf(s.want(open+`,"dry_run":true}`, texts...)))
}

// add produces n records with the IDs prefix0, prefix1 and so on. options are those of their schedule.
func (s queueSession) add(topic, prefix string, n int, options string) {
	s.T.Helper()
	var records []string
	for i := range n {
		records = append(records, fmt.Sprintf(`{"key":"k","value":"v","schedule":{"id":"%s%d"%s}}`, prefix, i, options))
	}
	s.want("POST /v1/topics/"+topic+`/records {"records":[`+strings.Join(records, ",")+"]}", "200 ")
}

func inDays(days int) int64 { return time.Now().AddDate(0, 0, days).UnixMilli() }

const bulkCancel, bulkMove, stale = "POST /v1/schedules/cancel ", "POST /v1/schedules/move ", "problem:stale-preview"

// topicCases starts a server. run gives a test its own topic, and the beginning of a body that selects it. at is
// the flag with the server's address.
func topicCases(t *testing.T) (run func(topic string, test func(s queueSession, of string)), at string) {
	server := newQueueSessionIn(t, t.TempDir()).server
	return func(topic string, test func(s queueSession, of string)) {
		t.Run(topic, func(t *testing.T) {
			s := queueSessionOf(t, server)
			s.expect("topic create " + topic + " --partitions 2")
			test(s, `{"topic":"`+topic+`"`)
		})
	}, " --http " + server.http
}

func TestPreviewsOfPendingRecords(t *testing.T) {
	t.Parallel()
	run, at := topicCases(t)
	for name, filter := range map[string]string{
		"all": "", "key": `,"key":"k"`, "prefix": `,"id_prefix":"r"`, "due": fmt.Sprint(`,"due_to":`, inDays(9)),
	} {
		run(name, func(s queueSession, of string) {
			s.add(name, "r-shown", 3, `,"in":"3d"`)
			confirmed := s.preview(bulkCancel+of+filter+"}", `"matched":3,"done":0`)
			s.add(name, "r-later", 50, `,"in":"2d"`)
			s.want(confirmed, `"matched":3,"done":3`)
			s.want(confirmed, `"matched":0,"done":0`)
			s.want("GET /v1/schedules/count?topic="+name, `{"pending":50,`)
		})
	}
	run("older", func(s queueSession, of string) {
		s.add("older", "near", 2, `,"in":"1d"`)
		s.add("older", "far", 1, `,"in":"9d"`)
		line := fmt.Sprint(bulkCancel, of, `,"due_to":`, inDays(5), "}")
		confirmed := s.preview(line, `"matched":2`)
		s.expect("schedule move --topic older --id far0 --in 2d" + at)
		s.want(confirmed, "409 ", stale, `"matched":3`)
		s.expect("schedule cancel --topic older --id near0" + at) // The count is now as before, but not the records.
		s.want(confirmed, `"matched":1,"done":1`)
		s.want(s.preview(line, `"matched":1`), `"done":1`)
	})
	run("expiry", func(s queueSession, of string) {
		s.add("expiry", "short", 2, fmt.Sprint(`,"in":"1h","expire":`, inDays(1)))
		s.add("expiry", "long", 1, `,"in":"1h"`)
		shown := s.want(bulkMove+of+`,"in":"2d","dry_run":true}`, `"matched":3`, `"refused":2`, "it expires at")
		_, due, _ := strings.Cut(shown, `"due_ms":`)
		token := `,"preview":"` + s.tokenOf(shown) + `"}`
		s.want(bulkMove+of+`,"in":"3d"`+token, "400 ", "another request")
		s.want(bulkMove+of+`,"in":"2d"`+token, `"done":1`, `"refused":2`, `"due_ms":`+due[:13])
	})
	run("replaced", func(s queueSession, of string) {
		s.add("replaced", "r", 1, `,"in":"1d"`)
		confirmed := s.preview(bulkCancel + of + `,"id":"r0"}`)
		s.add("replaced", "r", 1, `,"in":"2d"`)
		s.want(confirmed, stale)
		s.want(s.preview(bulkCancel+of+`,"id":"r0"}`), `"done":1`)
	})
	run("again", func(s queueSession, of string) {
		s.add("again", "r", 3, `,"in":"1d"`)
		confirmed := s.preview(bulkCancel + of + "}")
		s.expect("topic delete again", "topic create again --partitions 2")
		s.add("again", "r", 3, `,"in":"1d"`)
		s.want(confirmed, stale)
	})
	run("input", func(s queueSession, of string) {
		confirmed := s.preview(bulkCancel + of + "}")
		s.want(strings.Replace(confirmed, "}", `,"key":"k"}`, 1), "400 ", "another request")
		s.want(strings.Replace(confirmed, "}", `,"dry_run":true}`, 1), "400 ", "not both")
		for _, token := range []string{`""`, "null", `"AAAA"`} {
			s.want(bulkCancel+of+`,"preview":`+token+"}", "400 ", "preview is")
		}
	})
}

func TestASeriesRunsOnlyAsShown(t *testing.T) {
	t.Parallel()
	run, at := topicCases(t)
	run("runs", func(s queueSession, of string) {
		s.add("runs", "hourly", 1, `,"every":"1h","in":"1h"`)
		confirmed := s.preview(bulkMove+of+`,"in":"0s"}`, "uses up the next run")
		s.want(confirmed, `"done":1`)
		s.await("GET /v1/schedules?topic=runs", `.1","state":"pending"`)
		s.want(confirmed, `"done":0`, `"refused":1`, "has had the run")
	})
	run("between", func(s queueSession, of string) {
		s.add("between", "hourly", 2, `,"every":"1h","in":"1h"`)
		confirmed := s.preview(bulkMove+of+`,"in":"5h"}`, `"matched":2`)
		s.expect("schedule now --topic between --id hourly0" + at)
		s.await("GET /v1/schedules?topic=between&id=hourly0", `.1","state":"pending"`)
		s.want(confirmed, `"matched":2,"done":1`, `"refused":1`, "has had the run")
	})
	run("ended", func(s queueSession, of string) {
		const declare = `POST /v1/topics/ended/records {"value":"v","schedule":{"id":"r","every":"1h","in":"0s","count":1}}`
		confirmed := s.preview(bulkCancel+of+`,"id_prefix":"r"}`, `"matched":0`)
		s.want(declare, "200 ")
		s.await("GET /v1/schedules/count?topic=ended", `{"pending":0,`)
		s.want(confirmed, `"matched":0`)
		s.want(declare, `"unchanged":true`) // The cancellation has not reached the later series.
	})
	run("trigger", func(s queueSession, of string) {
		s.add("trigger", "hourly", 1, `,"every":"1h","in":"1h"`)
		for _, want := range []string{`{"done":true}`, `{"done":true,"duplicate":true}`} {
			r := httptest.NewRequest("POST", "http://"+s.server.http+"/v1/schedules/trigger",
				strings.NewReader(of+`,"id":"hourly0"}`))
			r.RequestURI, r.Header = "", http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {"form-1"}}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				s.T.Fatal(err)
			}
			got, err := io.ReadAll(response.Body)
			if err = errors.Join(err, response.Body.Close()); err != nil || strings.TrimSpace(string(got)) != want {
				s.T.Errorf("got %s, %v; want %s", got, err, want)
			}
		}
	})
	run("paused", func(s queueSession, of string) {
		s.add("paused", "hourly", 1, `,"every":"1h","in":"1h"`)
		s.expect("schedule pause paused --id hourly0" + at)
		for _, path := range []string{"/v1/schedules/count", "/v1/schedules/timeline", "/v1/schedules"} {
			got := s.want("GET "+path+"?topic=paused", "200 ")
			if strings.Contains(got, `"next_`) || strings.Contains(got, "first_due") {
				s.T.Errorf("%s announces a run: %s", path, got)
			}
		}
		s.want("GET /v1/schedules/timeline?topic=paused&step_ms=3600000", `"after":1,"paused":1`, `"series":[]`)
		s.await("GET /v1/overview", `{"topic":"paused","pending":1,"paused":false}`)
		s.wantOutput("schedule get paused --id hourly0"+at, "no run while it is paused")
		s.wantOutput("schedule history --topic paused --id hourly0"+at, "has no next run")
		due := inDays(2)
		s.add("paused", "once", 1, fmt.Sprint(`,"due":`, due))
		s.want("GET /v1/schedules/timeline?topic=paused", fmt.Sprint(`"first_due_ms":`, due))
		s.expect("schedule resume paused --id hourly0" + at)
		s.want("GET /v1/schedules/timeline?topic=paused&step_ms=3600000", `"after":0,"estimated":false`, `"total":2`)
	})
}

// pages follows the cursors of a bulk request, and adds up its responses.
func (s queueSession) pages(line string) (sum httpapi.BulkResponse) {
	s.T.Helper()
	for next := line; ; {
		var a httpapi.BulkResponse
		if err := json.Unmarshal([]byte(strings.TrimPrefix(s.want(next, "200 {"), "200 ")), &a); err != nil {
			s.T.Fatal(err)
		}
		sum.Matched, sum.Done, sum.Refused = sum.Matched+a.Matched, sum.Done+a.Done, sum.Refused+a.Refused
		if a.NextCursor == "" {
			sum.Preview = a.Preview
			return sum
		}
		next = fmt.Sprintf(`%s,"cursor":%q}`, strings.TrimSuffix(line, "}"), a.NextCursor)
	}
}

// confirm returns the request for the change that a dry run has counted.
func confirm(open string, dryRun httpapi.BulkResponse) string {
	return fmt.Sprintf(`%s,"limit":1000,"preview":%q}`, open, dryRun.Preview)
}

func TestARepeatedDeliveryOfManySeriesUsesOneRunOfEach(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const series, open = 2500, bulkMove + `{"topic":"many","key":"k","in":"0s"`
	s := newQueueSessionIn(t, t.TempDir())
	s.expect("topic create many --partitions 1")
	// The other records keep the series from forming one range.
	const pair = `,{"key":"k","value":"v","schedule":{"every":"1h","in":"1h"}},{"value":"v","schedule":{"in":"1h"}}`
	for range series / 500 {
		s.want(`POST /v1/topics/many/records {"records":[`+strings.Repeat(pair, 500)[1:]+"]}", "200 ")
	}
	confirmed := confirm(open, s.pages(open+`,"dry_run":true}`))
	if first := s.pages(confirmed); first.Done != series || first.Refused != 0 {
		t.Fatalf("at first: %+v", first)
	}
	s.await(fmt.Sprint("GET /v1/schedules/matches?topic=many&key=k&due_from=", time.Now().Add(time.Minute).UnixMilli()),
		fmt.Sprintf(`{"matched":%d}`, series))
	if again := s.pages(confirmed); again.Done != 0 || again.Refused != series {
		t.Errorf("repeated: %+v", again)
	}
}

func TestAChangeOfABusyTopicSucceedsAtTheFirstTry(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const perSecond, perRequest = 10_000, 500
	for name, change := range map[string][2]string{
		"all": {bulkCancel, ""}, "key": {bulkCancel, `,"key":"k"`},
		"due": {bulkCancel, fmt.Sprint(`,"due_to":`, inDays(9))}, "move": {bulkMove, `,"in":"5d"`},
	} {
		t.Run(name, func(t *testing.T) {
			s, of := newQueueSessionIn(t, t.TempDir()), `{"topic":"`+name+`"`
			s.expect("topic create " + name + " --partitions 2")
			line := "POST /v1/topics/" + name + `/records {"records":[` +
				strings.Repeat(`,{"key":"k","value":"v","schedule":{"in":"1d"}}`, perRequest)[1:] + "]}"
			var sent atomic.Int64
			var producer sync.WaitGroup
			ctx, stop := context.WithCancel(s.T.Context())
			defer producer.Wait()
			defer stop()
			started, acked := time.Now(), make(chan struct{}, 1)
			tick := time.Tick(time.Second * perRequest / perSecond)
			produce := func() {
				defer stop()
				for <-tick; ctx.Err() == nil; <-tick {
					if got := s.call(line); !strings.HasPrefix(got, "200 ") {
						s.T.Errorf("produce: %.200s", got)
						return
					}
					sent.Add(perRequest)
					select {
					case acked <- struct{}{}:
					default:
					}
				}
			}
			for range 8 { // A slow commit must not lower the rate.
				producer.Go(produce)
			}
			awaitMore := func() {
				for goal := sent.Load() + 4*perRequest; sent.Load() < goal && ctx.Err() == nil; {
					select {
					case <-acked:
					case <-ctx.Done():
					}
				}
			}
			awaitMore()
			open := change[0] + of + change[1]
			shown := s.pages(open + `,"dry_run":true}`)
			awaitMore()
			if got := s.pages(confirm(open, shown)); got.Done != shown.Matched || got.Done == 0 {
				s.T.Errorf("changed %d of the %d records that were shown", got.Done, shown.Matched)
			}
			s.T.Logf("%d records shown; %.0f arrived per second", shown.Matched,
				float64(sent.Load())/time.Since(started).Seconds())
		})
	}
}

func TestPreviewsOfJobs(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	const queue = "/v1/shares/mails"
	s.expect("queue create mails --partitions 1")
	for range 2 {
		s.kill("mails", `{"key":"k","value":"dies"}`)
	}
	s.await("GET "+queue, `"dead":2}`)
	s.await("GET "+queue+"/jobs?offset=1&partition=0&topic=mails", "dead_letter")
	drop := s.preview("POST "+queue+`/jobs/drop {"state":["dead"]}`, `"matched":2`)
	redrive := s.preview("POST "+queue+`/redrive {"key":"k"}`, `"matched":2`)
	s.kill("mails", `{"key":"k","value":"dies later"}`)
	s.await("GET "+queue+"/jobs?offset=2&partition=0&topic=mails", "dead_letter")
	s.want("DELETE "+queue+"/jobs/mails/0/0", `"done":true`)
	s.want(redrive, `"sent":1`, `"left":0`)
	s.want(drop, `"matched":0`)

	s.add("mails", "a-shown", 2, "")
	purge := s.preview("POST "+queue+`/jobs/drop {"all":true}`, `"matched":3`)
	cancel := s.preview(`POST /v1/schedules/cancel {"topic":"mails","id_prefix":"a-"}`, `"dropped":2`)
	s.add("mails", "a-later", 4, "")
	s.want(cancel, `"dropped":2`)
	s.want(purge, `"changed":1`)
	s.want("POST "+queue+`/jobs/drop {"all":true,"dry_run":true}`, `"matched":4`)
	s.want("GET "+queue+"/jobs?id=a-later0", `"state":"ready"`)
}

func TestPreviewsOfTopicsAndGroups(t *testing.T) {
	t.Parallel()
	s := newQueueSessionIn(t, t.TempDir())
	const describe = "GET /v1/topics/mails?queues=true"
	remove := func(shown string) string { return "DELETE /v1/topics/mails?preview=" + s.tokenOf(shown) }
	s.expect("topic create mails --partitions 1")
	empty := remove(s.want(describe, `"queues":[]`))
	s.produce("mails", 4)
	s.want(empty, stale, "records in mails")
	alone := remove(s.want(describe))
	s.expect("queue create mails --group senders")
	s.want(alone, stale, "senders")

	const reset = "POST /v1/groups/readers/reset "
	toEnd := s.preview(reset+`{"topic":"mails","to":"latest"}`, `"to":4`)
	toStart := s.preview(reset + `{"topic":"mails","to":"earliest"}`)
	s.produce("mails", 2)
	s.want(toEnd, `"to":4`)
	s.want(toStart, stale)

	const configs = "POST /v1/topics/mails/configs "
	s.want(configs+`{"set":{"retention.ms":"0"},"dry_run":true}`, `"deletes":{"records_max":`, "before_ms")
	s.want(configs+`{"set":{"retention.ms":"3600000"},"dry_run":true}`, `"deletes":{"records_max":0,`)
	s.want(configs+`{"set":{"retention.bytes":"1"},"dry_run":true}`, `"deletes":{"records_max":6}`)
	if got := s.want(configs+`{"set":{"retention.ms":"-1"},"dry_run":true}`, "200 "); strings.Contains(got, `"deletes"`) ||
		strings.Contains(got, "3600000\",\"is_default\":false") {
		t.Errorf("a longer retention deletes, or a dry run has changed something: %s", got)
	}

	s.wantOutput("topic delete mails --dry-run", "at most 6 records", "queue senders loses its topic, with at most")
	s.wantOutput("topic delete dlq.mails --dry-run", "queue senders loses its dead jobs")
	s.want("GET /v1/topics/dlq.mails?queues=true", `"dead_letters":true`)
	current := remove(s.want(describe, `"queues":[{"group":"senders","jobs":{"ready":`))
	s.produce("mails", 1)
	s.want(current, "200 ")
	s.expect("topic create mails --partitions 1")
	s.want(current, stale, "a new topic")
}
