package server_test

import (
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestAStalledRunIsReportedUntilItsRetry(t *testing.T) {
	seeds.Long(t)
	s := startWatched(t)
	s.call(`POST /v1/queues {"name":"flows","partitions":1,"workflows":true,"attempts":1}`, 200, "")
	s.call(`POST /v1/queues/flows/runs {"requests":[{"op":"start","id":"r","workflow":"w"}]}`, 200, "done")
	job := s.until(`POST /v1/shares/flows/receive {"wait":"0s","runs":true}`, has(`"receipt"`))
	s.call("POST /v1/shares/flows/fail "+receiptIn(job), 200, "")
	body := s.awaitAbove(`chronos_runs{queue="flows",state="stalled"}`, 0)
	if got := sampleIn(body, `chronos_run_turns_total{queue="flows"}`); got != 1 {
		t.Errorf("the run has had %v turns, want 1", got)
	}
	s.until("GET /health/details", has("chronos run retry flows --stalled"))

	s.call(`POST /v1/queues/flows/runs {"requests":[{"op":"retry","id":"r"}]}`, 200, "done")
	s.until("GET /metrics", has(`chronos_condition{condition="stalled_runs"} 0`))
	// The queue has no dead-letter topic, but its exhausted job is neither dropped nor stuck.
	misfire := regexp.MustCompile(`(?m)^chronos_(condition\{condition="share_|share_dropped|share_dead).*\} [^0].*`)
	if found := misfire.FindAllString(s.call("GET /metrics", 200, ""), -1); found != nil {
		t.Errorf("the stall is also reported as %q", found)
	}
}

func TestADeferredRunIsReportedUntilAWorkerTakesIt(t *testing.T) {
	seeds.Long(t)
	s := startWatched(t)
	s.call(`POST /v1/queues {"name":"flows","partitions":1,"workflows":true}`, 200, "")
	s.call(`POST /v1/queues/flows/runs {"requests":[{"op":"start","id":"r","workflow":"order"}]}`, 200, "done")
	commit := func(fields string) (job string) {
		job = s.until(`POST /v1/shares/flows/receive {"wait":"0s","runs":true}`, has(`"receipt"`))
		receipt := regexp.MustCompile(`"receipt":"[^"]*"`).FindString(job)
		revision := regexp.MustCompile(`"revision":"[^"]*"`).FindString(job)
		s.call(`POST /v1/shares/flows/commit {"commits":[{"id":"r","inputs":0,`+receipt+","+revision+","+fields+"}]}",
			200, "done")
		return job
	}
	s.call("POST /v1/shares/flows/defer "+receiptIn(commit(`"failure":"this worker lacks the workflow"`)), 200, "")
	s.until("GET /health/details", has(`at least 1 in queue \"flows\", such as one that needs the workflow \"order\"`))
	commit(`"suspend":{}`)
	s.until("GET /metrics", has(`chronos_condition{condition="blocked_runs"} 0`))
}
