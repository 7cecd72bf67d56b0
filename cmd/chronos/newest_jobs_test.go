package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// decode sends a request that must succeed, and decodes its response.
func (s queueSession) decode(line string, response any) {
	s.T.Helper()
	got := s.call(line)
	if body, ok := strings.CutPrefix(got, "200 "); !ok || json.Unmarshal([]byte(body), response) != nil {
		s.T.Fatalf("%s: %s", line, got)
	}
}

// allJobs follows the cursors of a list of the queue mails.
func (s queueSession) allJobs(query string, limit int) (all []httpapi.Job) {
	s.T.Helper()
	const pagesMax = 500
	cursor := ""
	for range pagesMax {
		var page httpapi.JobPage
		s.decode(fmt.Sprintf("GET /v1/shares/mails/jobs?limit=%d%s%s", limit, query, cursor), &page)
		if len(page.Jobs) > limit || page.IsUnordered {
			s.T.Fatalf("%s: the page is %+v", query, page)
		}
		if all = append(all, page.Jobs...); page.NextCursor == "" {
			return all
		}
		cursor = "&cursor=" + page.NextCursor
	}
	s.T.Fatalf("%s: the list does not end", query)
	return nil
}

// failJobs lets jobs of the queue mails fail, each with the fields that fields returns.
func (s queueSession) failJobs(count int, fields func(i int) string) {
	s.T.Helper()
	var receipts []string
	for len(receipts) < count {
		var got struct{ Jobs []struct{ Receipt string } }
		s.decode(fmt.Sprintf(`POST /v1/shares/mails/receive {"max":%d,"wait":"20s"}`,
			count-len(receipts)), &got)
		if len(got.Jobs) == 0 {
			s.T.Fatalf("the worker has got only %d jobs", len(receipts))
		}
		for _, j := range got.Jobs {
			receipts = append(receipts, j.Receipt)
		}
	}
	for i := range count { // The stride makes the order of failures differ from that of the offsets.
		s.decode(fmt.Sprintf(`POST /v1/shares/mails/fail {"receipt":%q,%s}`,
			receipts[i*37%count], fields(i)), &struct{}{})
	}
}

func TestJobsWithTheNewestFailureFirst(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const failed, ready = 90, 6
	s := newQueueSession(t)
	// Each partition gets its own partition of dead letters, in which the times then ascend strictly.
	s.expect("topic create dlq.mails --partitions 3 --config errors.deadletterqueue.group.enable=true",
		"queue create mails --partitions 3 --backoff 1h --lock 10m")
	put := func(count int) {
		for i := range count {
			s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"value":"v","key":"k%d","partition":%d}`,
				i%2, i%3))
		}
	}
	put(failed)
	s.failJobs(failed, func(i int) string {
		return fmt.Sprintf(`"reason":"cause %d.","final":%t`, i%7, i%5 < 3)
	})
	put(ready)
	for _, j := range s.allJobs("&state=dead", 1000) {
		s.await(fmt.Sprintf("GET /v1/shares/mails/jobs/mails/%d/%d", j.Partition, j.Offset), "dead_letter")
	}
	for i, j := range s.allJobs("&state=dead", 1000) {
		if i%10 > 6 {
			s.expect(fmt.Sprintf("queue drop mails %d %d", j.Partition, j.Offset))
		}
	}
	names := func(jobs []httpapi.Job) (all []string) {
		for _, j := range jobs {
			all = append(all, fmt.Sprint(j.Partition, "/", j.Offset, ":", j.State))
		}
		return slices.Sorted(slices.Values(all))
	}
	failedAt := func(j httpapi.Job) clock.UnixMs {
		if j.DeadLetter != nil {
			return j.DeadLetter.AtMs
		} else if j.State == "waiting" && j.FailedAtMs == 0 {
			t.Errorf("a retrying job has no time: %+v", j)
		}
		return j.FailedAtMs
	}
	for _, filter := range []string{
		"", "&state=dead", "&state=retrying", "&state=ready", "&key=k1", "&failure=cause+3",
		"&topic=mails&partition=1",
	} {
		want := names(s.allJobs(filter, 1000))
		for _, limit := range []int{1, 7, 1000} {
			got := s.allJobs("&order=newest_failure"+filter, limit)
			if len(want) == 0 || !slices.Equal(names(got), want) {
				t.Errorf("%q in pages of %d lists\n%v, want\n%v", filter, limit, names(got), want)
			}
			if !slices.IsSortedFunc(got, func(a, b httpapi.Job) int { return int(failedAt(b) - failedAt(a)) }) {
				t.Errorf("%q in pages of %d is out of order: %+v", filter, limit, got)
			}
		}
	}
	for _, query := range []string{"cursor=n.!", "cursor=n.eyJlIjpbLTFdfQ", "first_per_partition=true"} {
		if got := s.call("GET /v1/shares/mails/jobs?order=newest_failure&" + query); got[:3] != "400" {
			t.Errorf("%s gives %s", query, got)
		}
	}
}

func TestRetriesDoNotRepeatOnceTheyAreTooManyToSort(t *testing.T) {
	t.Parallel()
	const count, list = 9, "GET /v1/shares/mails/jobs?order=newest_failure&limit=4"
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1 --backoff 1h --lock 10m")
	for range count {
		s.call(`POST /v1/topics/mails/records {"value":"v"}`)
	}
	s.failJobs(count, func(int) string { return `"reason":"busy"` })
	var page httpapi.JobPage
	s.decode(list, &page)
	// The cursor gets the mark that a later page sets when it finds over 10,000 retrying jobs.
	text, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(page.NextCursor, "n."))
	if err != nil {
		t.Fatal(err)
	}
	cursor := "n." + base64.RawURLEncoding.EncodeToString(append([]byte(`{"sr":true,`), text[1:]...))
	times := make([]int, count)
	for range count {
		for _, j := range page.Jobs {
			times[j.Offset]++
		}
		if cursor == "" {
			break
		}
		page = httpapi.JobPage{}
		s.decode(list+"&cursor="+cursor, &page)
		cursor = page.NextCursor
	}
	if !page.IsUnordered || !slices.Equal(times, slices.Repeat([]int{1}, count)) {
		t.Errorf("the offsets are listed %v times, and the last page is %+v", times, page)
	}
}

func TestNewestFailuresWithAnOfflinePartition(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const list = "GET /v1/shares/mails/jobs?order=newest_failure&limit=1"
	for topic, test := range map[string]struct{ marker, first string }{
		"mails": {"value of 1", "dead"}, "dlq.mails": {"__dlq.errors.topic", "waiting"},
	} {
		t.Run(topic, func(t *testing.T) {
			dir := t.TempDir()
			s := newQueueSessionIn(t, dir)
			s.expect("queue create mails --partitions 2 --backoff 1h")
			fail := func(partition int, value, fields string) {
				s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"value":%q,"partition":%d}`,
					value, partition))
				s.failJobs(1, func(int) string { return fields })
			}
			fail(0, "dead", `"final":true`)
			s.await(list, "dead_letter")
			fail(0, "value of 0", `"reason":"busy"`)
			fail(1, "value of 1", `"reason":"busy"`)
			var before httpapi.JobPage
			s.decode(list, &before)
			s.server.stop(t, syscall.SIGTERM)
			corruptSegment(t, dir, test.marker)
			s = newQueueSessionIn(t, dir)
			s.await(list, `"unordered":true`) // The server detects the corruption when a list reads it.
			// A new list shows what it can. One that has begun would repeat jobs if it did that.
			var page httpapi.JobPage
			s.decode(list, &page)
			if len(page.Jobs) != 1 || page.Jobs[0].State != test.first {
				t.Errorf("the first page is %+v", page)
			}
			if got := s.call(list + "&cursor=" + before.NextCursor); got[:3] != "503" {
				t.Errorf("a later page is %s", got)
			}
		})
	}
}

func TestBothEndsOfAReasonAreKeptAndShown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const start, end = "Traceback (most recent call last):", "KeyError: to"
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1 --backoff 1h")
	reason := start + strings.Repeat(`\n  File \"app.py\", line 7`, 500) + `\n` + end
	for id, state := range map[string]string{"retried": "next_attempt_ms", "final": "dead_letter"} {
		s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"` + id + `"}}`)
		s.failJobs(1, func(int) string {
			return fmt.Sprintf(`"reason":"%s","final":%t`, reason, id == "final")
		})
		s.await("GET /v1/shares/mails/jobs?id="+id, state)
		s.wantOutput("queue jobs mails --id "+id, start+" … "+end)
		s.await("GET /v1/schedules/history?id="+id, end)
		s.wantOutput("schedule history --topic mails --id "+id+" --http "+s.server.http, start, end)
	}
}

func TestJobShowsTheNewestOfAnID(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1", "queue create old --partitions 1 --group mails")
	s.kill("mails", `{"value":"first","schedule":{"id":"a"}}`)
	s.await("GET /v1/shares/mails/jobs?id=a", "dead_letter")
	s.wantOutput("queue job mails --id a", "dead letter", "value:\nfirst")
	for _, topic := range []string{"mails", "old"} {
		s.call(`POST /v1/topics/` + topic + `/records {"value":"` + topic + `","schedule":{"id":"a"}}`)
		s.await("GET /v1/shares/mails/jobs?id=a&topic="+topic, `"ready"`)
	}
	s.wantOutput("queue job mails --id a", "value:\nmails")
	s.wantOutput("queue job old --group mails --id a", "value:\nold")
	s.wantOutput("share job mails --topic mails --id a -o json --http "+s.server.http, `"value":"mails"`)
	s.wantOutput("!queue job mails --id b", `no unfinished or dead job has the ID "b"`)
	s.wantOutput("!queue job mails --id=", "--id is empty")
	s.wantOutput("!queue job mails 0 0 --id a", "either --id or the job's place")
}

func TestJobShowsATracebackOnceInLines(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1")
	s.call(`POST /v1/topics/mails/records {"value":"v"}`)
	s.failJobs(1, func(int) string { return `"reason":"Traceback:\n  File \"app.py\"","final":true` })
	s.await("GET /v1/shares/mails/jobs", "dead_letter")
	s.wantOutput("queue job mails 0 0", "failure      Traceback:\n               File \"app.py\"\n")
	if text := s.Text.String(); strings.Count(text, "Traceback") != 1 {
		t.Errorf("want one traceback in\n%s", text)
	}
	s.wantOutput("queue job mails 0 0 -o json", "__dlq.errors.reason")
}
