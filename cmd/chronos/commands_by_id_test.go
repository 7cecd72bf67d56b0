package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Each command either acts on the record of an ID, or names its state. Without history, only the lists know it.
func TestCommandsByIDFindEveryState(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, historyMs := range map[string]int{"history": 3_600_000, "no_history": 0} {
		t.Run(name, func(t *testing.T) { testCommandsByID(t, historyMs) })
	}
}

func testCommandsByID(t *testing.T, historyMs int) {
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1 --backoff 1h --lock 10m",
		fmt.Sprint("topic alter mails --config chronos.schedule.history.ms=", historyMs))
	put := func(id, value, delay string) {
		s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"key":%q,"value":%q,"schedule":{"in":%q,"id":%[1]q}}`,
			id, value, delay))
	}
	want := func(line string, texts ...string) {
		t.Helper()
		s.Text.Reset()
		s.expect(line)
		for _, text := range texts {
			if !strings.Contains(s.Text.String(), text) {
				t.Errorf("want %q in\n%s", text, s.Text.String())
			}
		}
	}
	want("queue redrive mails --id nothing", "redriven: 0 records")
	put("later", "0", "1h")
	want("queue redrive mails --id later", "The record is scheduled") // There is no dead letter yet.
	put("dead", "65", "0s")
	put("retrying", "1", "0s")
	s.expect("queue work mails --count 2 -- sh -c exit${IFS}$(cat)")
	s.await("GET /v1/shares/mails", `"dead_lettered":1`)
	put("running", "0", "0s")
	s.await(`POST /v1/shares/mails/receive {"wait":"1s"}`, "receipt")
	put("ready", "0", "0s")
	s.await("GET /v1/shares/mails/jobs?id=ready", `"state":"ready"`)

	for id, state := range map[string]string{
		"dead": "is dead", "retrying": "waits for a retry", "running": "is running", "ready": "waits for a worker",
	} {
		s.await("GET /v1/schedules/history?id="+id, `"fate":"`+id+`"`)
		want("!schedule move --in 1h --http "+s.server.http+" --topic mails --id "+id, "add it again")
		now := map[string]string{"dead": "!", "retrying": "!"}[id] + "schedule now"
		for _, command := range []string{
			"!schedule move --in 1h", now, "schedule now --dry-run", "schedule list", "schedule history",
			"!schedule pause", "!schedule resume", "!schedule trigger",
		} {
			want(command+" --http "+s.server.http+" --topic mails --id "+id, "its job in queue mails "+state)
		}
		if id != "dead" {
			want("queue redrive mails --id "+id, state)
			want("queue redrive mails --dry-run --id "+id, state)
			want("queue jobs mails --state dead --id "+id, state)
		}
	}
	for _, command := range []string{"retry", "drop -y", "redrive", "jobs"} {
		want("queue "+command+" mails --id later", "The record is scheduled", "chronos schedule now")
	}
	want("queue retry mails --id ready", "ready: 0 jobs", "waits for a worker")
	want("queue retry mails --id running", "left out: 1 running", "is running")
	want("queue retry mails --key dead", "ready: 0 jobs", "left out: 1 dead; chronos queue redrive")
	want("queue drop mails --id dead -y", "dropped: 0 jobs", "left out: 1 dead", "--state dead")
	want("queue retry mails --id retrying", "ready: 1 job")

	want("queue retry mails --id dead --dry-run", "would retry: 1 job")
	want("queue retry mails --id dead", "ready: 1 job", "redriven: 1")
	want("queue jobs mails --state dead", "there are no such jobs")
	s.await("GET /v1/schedules/history?id=dead", `"fate":"ready"`)
}

func TestHistoryOfADeadJobOutlivesItsEventsAndEndsWithItsCancellation(t *testing.T) {
	t.Parallel()
	const history = "GET /v1/schedules/history?id="
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1")
	die := func(id string) {
		s.call(`POST /v1/topics/mails/records {"value":"65","schedule":{"id":"` + id + `"}}`)
		s.expect("queue work mails --count 1 -- sh -c exit${IFS}$(cat)")
		s.await("GET /v1/shares/mails/jobs?id="+id, "dead_letter")
	}
	die("cancelled")
	s.call(`POST /v1/topics/mails/records {"schedule":{"cancel":"cancelled"}}`)
	s.await(history+"cancelled", "so it will never run again")
	s.await(history+"cancelled", "and cancelled the job in queue mails")

	die("old")
	s.expect("topic alter mails --config chronos.schedule.history.ms=1")
	s.await(history+"old", `"listed_only":true,"state":"dead"`)
}

func TestACommandCancelsJobsInEveryState(t *testing.T) {
	t.Parallel()
	for name, selection := range map[string]string{"id": "--id user-1/a", "prefix": "--id-prefix user-1/ --yes"} {
		t.Run(name, func(t *testing.T) {
			s := newQueueSession(t)
			s.expect("queue create mails --partitions 2 --backoff 1h --lock 10m")
			put := func(id, value, delay string, partition int) {
				s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"partition":%d,"value":%q,"schedule":{"in":%q,"id":%q}}`,
					partition, value, delay, id))
			}
			want := func(line, text string) {
				t.Helper()
				s.Text.Reset()
				s.expect(line)
				if !strings.Contains(s.Text.String(), text) {
					t.Errorf("want %q in\n%s", text, s.Text.String())
				}
			}
			run := func(value string) { // Only the runs of a recurring record leave each other alone.
				s.call(`POST /v1/topics/mails/records {"partition":0,"value":"` + value +
					`","schedule":{"every":"1h","id":"user-1/a"}}`)
				s.expect("schedule trigger --http " + s.server.http + " --topic mails --id user-1/a")
			}
			run("65")
			put("user-10/a", "65", "0s", 0)
			run("1")
			s.expect("queue work mails --count 3 -- sh -c exit${IFS}$(cat)")
			s.await("GET /v1/shares/mails", `"dead_lettered":2`)
			run("0")

			cancel := "schedule cancel --http " + s.server.http + " --topic mails " + selection
			want(cancel+" --dry-run", "3 to drop; 0 running, without a retry\n  mails: 1 ready, 1 retrying, 1 dead")
			want(cancel, "1 of 1 matching record\njobs in share groups: 3 dropped")
			want(cancel, "0 of 0")
			want("queue jobs mails --id user-1/a", "there are no such jobs")
			put("user-1/a", "later", "0s", 1)
			want("queue redrive mails", "redriven: 1 record")
			var got string
			for i := 0; i < 30 && strings.Count(got, "receipt") < 2; i++ {
				got += s.call(`POST /v1/shares/mails/receive {"wait":"1s","max":9}`)
			}
			if !strings.Contains(got, "later") || !strings.Contains(got, "user-10/a") || strings.Count(got, "receipt") > 2 {
				t.Errorf("the worker gets %s", got)
			}
		})
	}
}

// The leader pauses between two rounds of tidying, so most of these histories come before its next one.
func TestHistoryShowsAWithdrawalAtOnce(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --backoff 1h")
	const post = "POST /v1/queues/mails/records "
	for i := range 8 {
		id, withdrawal, want := fmt.Sprint("invoice-", i), `{"schedule":{"cancel":%q}}`, "cancelled"
		if i%2 == 1 {
			withdrawal, want = `{"value":"later","schedule":{"id":%q,"in":"1h"}}`, "scheduled"
		}
		history := "GET /v1/schedules/history?topic=mails&id=" + id
		s.call(post + fmt.Sprintf(`{"value":"now","schedule":{"id":%q}}`, id))
		s.await(history, `"fate":"ready"`)
		if i >= 4 {
			s.failJobs(1, func(int) string { return `"reason":"busy"` })
		}
		s.call(post + fmt.Sprintf(withdrawal, id))
		var h httpapi.History
		s.decode(history, &h)
		if len(h.Topics) != 1 || h.Topics[0].Fate != want {
			t.Errorf("the fate of %s is not %s: %s", id, want, h.Summary)
		}
	}
}
