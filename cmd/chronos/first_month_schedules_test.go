package main

import (
	"strings"
	"testing"
	"time"
)

func TestAListHasTheLastRunOfEachRecurringRecord(t *testing.T) {
	t.Parallel()
	const list = "GET /v1/schedules?last_run=true&topic=mails"
	s := newQueueSession(t)
	work := func(group, status string) {
		s.expect("queue work mails --group " + group + " --count 1 -- sh -c exit${IFS}" + status)
	}
	s.expect("queue create mails --partitions 2", "queue create mails --partitions 2 --group audit")
	s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"single","in":"1h"}}`)
	if got := s.call(list); strings.Contains(got, "last_run") {
		t.Errorf("a single record has a last run: %s", got)
	}
	s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"daily","every":"24h"}}`)
	s.await(list, `"outcome":"none"`)
	for _, run := range [][2]string{{"65", "dead"}, {"0", "completed"}} {
		s.call(`POST /v1/schedules/move {"topic":"mails","id":"daily","in":"0s"}`)
		work("mails", "0")
		s.await(list, `"outcome":"ready"`) // One queue's success does not speak for the other.
		work("audit", run[0])
		s.await(list, `"outcome":"`+run[1]+`"`)
	}
	s.expect("topic alter mails --config chronos.schedule.history.ms=1")
	s.await(list, `"outcome":"unknown","summary":"Run 2 was delivered, but`)

	s.call(`POST /v1/topics/ticks/records {"value":"v","schedule":{"id":"tick","every":"200ms"}}`)
	s.await("GET /v1/schedules?last_run=true&topic=ticks", `"outcome":"delivered"`)
	s.await(`POST /v1/schedules/pause {"topic":"ticks","id":"tick"}`, `"done":true`)
	s.await("GET /v1/schedules?last_run=true&topic=ticks", `"outcome":"skipped"`)
	s.await("GET /v1/schedules?last_run=perhaps", "want true or false")
}

func TestARedriveKeepsAQueueUnique(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --unique")
	for range 3 {
		s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"june"}}`)
		s.expect("queue work mails --count 1 -- sh -c exit${IFS}65")
	}
	s.await("GET /v1/shares/mails", `"dead_lettered":3`)
	s.expect("queue redrive mails")
	s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"june"}}`)
	s.expect("queue work mails --count 4 -- sh -c exit${IFS}65")
	s.await("GET /v1/shares/mails", `"dead_lettered":7`)
	s.expect("queue redrive mails")
	if got := s.call(`POST /v1/shares/mails/receive {"wait":"30s","max":9}`); strings.Count(got, `"receipt"`) != 1 {
		t.Errorf("want one job in %s", got)
	}
	if got := s.call("GET /v1/schedules/history?id=june"); strings.Contains(got, `"why":"duplicate"`) {
		t.Errorf("a job was dropped: %s", got)
	}
}

func TestInterfacesWarnOfAUsedRun(t *testing.T) {
	t.Parallel()
	const put, move = "schedule put -t NAME --id a --value v -p 0 ", `POST /v1/schedules/move {"topic":"NAME",`
	daily, warns := []string{put + "--every 24h"}, interfaceOutcome{warnings: []string{"uses up the next run"}}
	compareInterfaces(t, []interfaceCase{
		{name: "by ID", given: daily, command: "schedule now -t NAME --id a", http: move + `"in":"0s"}`, want: warns},
		{
			name: "by position", given: daily, want: warns,
			command: "schedule now NAME 0 0.0.0", http: "POST /v1/schedules/NAME/0/0.0.0/now",
		},
		{name: "later", given: daily, command: "schedule move -t NAME --id a --in 1h", http: move + `"in":"1h"}`},
		{name: "single", given: []string{put + "--in 1h"}, command: "schedule now NAME 0 0.0.0", http: move + `"in":"0s"}`},
	})
}

func TestNamesThatUsersGuess(t *testing.T) {
	t.Parallel()
	running := startInProcess(t)
	s := &interfaceSession{t, running.KafkaAddr().String(), running.HTTPAddr().String(), "mails"}
	soon := time.Now().UTC().AddDate(0, 0, 2).Format(time.DateOnly)
	for _, step := range []struct{ line, output, refusal string }{
		{line: "queue create NAME"},
		{line: "queue config NAME --config chronos.share.retry.backoff.ms=4321"},
		{line: "queue config NAME", output: "4321"},
		{line: "queue config", refusal: "requires NAME"},
		{line: "schedule put -t NAME --id a --value hello --due " + soon + "T01:00:00Z"},
		{line: "schedule get NAME --id a --raw", output: "hello"},
		{line: "schedule move -t NAME --id a --due " + soon + "T02:00:00Z"},
		{line: "schedule get -t NAME --id a", output: soon + "T02:00"},
		{line: "produce NAME -H chronos-schedule-id=b --due " + soon + "T03:00:00Z <<< v"},
		{line: "schedule get NAME --id b", output: soon + "T03:00"},
		{line: "apply -f - <<< name: app\nschedules: [{id: c, topic: NAME, every: 24h, due: '" + soon + "T04:00:00Z'}]"},
		{line: "schedule get NAME --id c", output: soon + "T04:00"},
		{line: "schedule cancel -t NAME --id a"},
		{line: "schedule get NAME --id a", refusal: "was cancelled"},
		{line: "schedule get --id a", refusal: "one topic"},
		{line: "schedule get NAME --id=", refusal: "requires a schedule ID"},
		{line: "schedule get NAME 0 0.0.0 --id a", refusal: "no position"},
	} {
		got := s.send(step.line)
		if !strings.Contains(got.output, step.output) || !strings.Contains(got.refusal, step.refusal) ||
			step.refusal == "" && got.refusal != "" {
			t.Errorf("%+v gives %+v", step, got)
		}
	}
}
