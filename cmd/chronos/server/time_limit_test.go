package server_test

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestAnHTTPWorkerHasATimeLimit(t *testing.T) {
	s := startWatched(t, "mails")
	const poll, limits = `POST /v1/shares/mails/receive {"wait":"20s"}`, "POST /v1/queues/mails/limits "
	add := func(id string) {
		s.call(`POST /v1/topics/mails/records {"schedule":{"in":"0s","id":"`+id+`"},"value":"x"}`, 200, "")
	}
	s.call("GET /v1/shares/mails?details=true", 200, `"timeout_ms":43200000`)

	s.call(limits+`{"timeout":"2m"}`, 200, "")
	add("hangs")
	job := receiptIn(s.call(poll, 200, `"timeout_ms":120000`))
	s.clock.Advance(2*time.Minute + 30*time.Second)
	s.call("POST /v1/shares/mails/extend "+job, 200, `"done"`)
	s.clock.Advance(time.Minute)
	s.call("POST /v1/shares/mails/extend "+job, 409, "the queue's timeout")
	s.clock.Advance(10 * time.Minute)
	s.call("POST /v1/shares/mails/complete "+s.receive("mails"), 200, `"done"`)
	s.until("GET /v1/schedules/history?id=hangs", has(`"reason":"time limit"`))

	s.call(limits+`{"timeout":"forever"}`, 200, "")
	add("long")
	body := s.call(poll, 200, `"receipt"`)
	if strings.Contains(body, "timeout_ms") || strings.Contains(body, "suspect") {
		t.Errorf("the poll gives %s", body)
	}
}

func TestOnlyASuspectDiesOfALostLock(t *testing.T) {
	s := startWatched(t, "mails")
	const poll = `POST /v1/shares/mails/receive {"wait":"0s"}`
	s.call(`POST /v1/queues/mails/limits {"attempts":1}`, 200, "")
	s.call(`POST /v1/topics/mails/records {"value":"x"}`, 200, "")
	s.receive("mails")
	s.clock.Advance(11 * time.Minute)
	job := receiptIn(s.until(poll, has(`"suspect":true`)))
	s.call("POST /v1/shares/mails/defer "+job, 200, `"done"`)
	s.until(poll, has(`"suspect":true`))
	s.clock.Advance(11 * time.Minute)
	s.call(poll, 200, `"jobs":[]`)
	s.until("GET /v1/shares/mails", has(`"dead":1`))
}

func TestARetryInSixtyDaysIsNotEarly(t *testing.T) {
	s := startWatched(t, "mails")
	s.call(`POST /v1/topics/mails/records {"value":"x"}`, 200, "")
	fail := "POST /v1/shares/mails/fail " + strings.TrimSuffix(s.receive("mails"), "}")
	s.call(fail+`,"retry_in":"3651d"}`, 400, "the limit is 3650d")
	s.call(fail+`,"retry_in":"60d"}`, 200, `"done"`)
	s.clock.Advance(60*24*time.Hour - time.Hour)
	s.call(`POST /v1/shares/mails/receive {"wait":"0s"}`, 200, `"jobs":[]`)
	s.clock.Advance(time.Hour + time.Second)
	s.receive("mails")
}

func TestACommitStartsTheTimeLimitAgain(t *testing.T) {
	s := startWatched(t)
	s.call(`POST /v1/queues {"name":"orders","workflows":true,"partitions":1,"lock":"10m","timeout":"2m"}`, 200, "")
	s.call(`POST /v1/queues/orders/runs {"requests":[{"op":"start","id":"a","workflow":"order"}]}`, 200, `"done"`)
	body := s.until(`POST /v1/shares/orders/receive {"wait":"0s","runs":true}`, has(`"receipt"`))
	job, revision := receiptIn(body), regexp.MustCompile(`"revision":"[^"]+"`)
	commit := func(from, want string) string {
		return s.call(`POST /v1/shares/orders/commit {"commits":[`+strings.TrimSuffix(job, "}")+`,"id":"a",`+
			revision.FindString(from)+`}]}`, 200, want)
	}
	first := body
	for range 3 {
		s.clock.Advance(2 * time.Minute)
		s.call("POST /v1/shares/orders/extend "+job, 200, `"done"`)
		body = commit(body, `"done"`)
	}
	s.clock.Advance(2 * time.Minute)
	commit(first, `"lost"`)
	s.clock.Advance(time.Minute)
	s.call("POST /v1/shares/orders/extend "+job, 409, "the queue's timeout")
}

func TestARequestedWaitReplacesTheBackoff(t *testing.T) {
	s := startWatched(t)
	const poll = `POST /v1/shares/mails/receive {"wait":"0s"}`
	s.call(`POST /v1/queues {"name":"mails","partitions":1,"backoff":"1d","backoff_jitter":0}`, 200, "")
	s.call(`POST /v1/topics/mails/records {"value":"x"}`, 200, "")
	fail := func(fields string) {
		s.call("POST /v1/shares/mails/fail "+strings.TrimSuffix(s.receive("mails"), "}")+fields+"}", 200, `"done"`)
	}
	fail(`,"retry_in":"0s"`)
	fail(`,"retry_in":"1h"`)
	s.clock.Advance(50 * time.Minute)
	s.call(poll, 200, `"jobs":[]`)
	s.clock.Advance(11 * time.Minute)
	fail("")
	s.clock.Advance(23 * time.Hour)
	s.call(poll, 200, `"jobs":[]`)
}
