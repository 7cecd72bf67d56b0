package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// kill produces a record, and lets the queue mails reject its job.
func (s queueSession) kill(topic, record string) {
	s.T.Helper()
	s.call("POST /v1/topics/" + topic + "/records " + record)
	s.rejectNext()
}

// rejectNext lets the next job of the queue mails fail for good.
func (s queueSession) rejectNext() {
	s.T.Helper()
	got := s.call(`POST /v1/shares/mails/receive {"max":1,"wait":"20s"}`)
	receipt := regexp.MustCompile(`"receipt":("[^"]+")`).FindStringSubmatch(got)
	if receipt == nil {
		s.T.Fatalf("the worker gets %s", got)
	}
	s.call(`POST /v1/shares/mails/fail {"final":true,"receipts":[` + receipt[1] + "]}")
}

// wantOutput runs a command, and checks that its output has the texts.
func (s queueSession) wantOutput(line string, texts ...string) {
	s.T.Helper()
	s.Text.Reset()
	s.expect(line)
	for _, text := range texts {
		if !strings.Contains(s.Text.String(), text) {
			s.T.Errorf("want %q in\n%s", text, s.Text.String())
		}
	}
}

func TestARedriveLeavesAJobThatTheQueueWouldNotGet(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1", "queue create old --partitions 1 --group mails")
	s.kill("old", `{"value":"first","schedule":{"id":"a"}}`)
	s.await("GET /v1/shares/mails/jobs?id=a", "dead_letter")
	s.kill("mails", `{"value":"second","schedule":{"id":"b"}}`)
	s.await("GET /v1/shares/mails/jobs?id=b", "dead_letter")
	s.expect("topic delete old --yes")
	const absent, unread = `old" does not exist`, "does not read"
	s.wantOutput("queue redrive mails", "redriven: 1 record", "lost: 0; remaining: 0", "not sent: 1 job", absent)
	s.wantOutput("queue redrive mails --dry-run", "0 dead-letter records left", "not sent: 1 job", absent)
	s.wantOutput("queue redrive mails", "redriven: 0", "remaining: 0", "not sent: 1 job", absent)
	s.wantOutput("queue redrive mails --id a --dry-run", "would redrive: 0 records", absent)
	s.wantOutput("queue retry mails --id a", "left out: 1 dead", absent)
	s.wantOutput("queue retry old 0 0 --group mails", "not retried", absent)
	s.expect("topic create old --partitions 1")
	s.wantOutput("queue retry mails --id a", "left out: 1 dead", unread)
	s.wantOutput("!queue redrive mails", unread) // With authorization, the dead letter counts as forged.
	s.wantOutput("queue redrive old --group mails --dry-run", "would redrive: 0", "not sent: 1 job", unread)
	s.wantOutput("queue redrive old --group mails", "redriven: 0", "not sent: 1 job", unread)
	s.wantOutput("queue redrive old --group mails -o json", `"sent":0`, `"unreachable":1`)
	s.wantOutput("queue redrive mails --topic old --dry-run", "would redrive: 1", "its workers do not get them")
	s.expect("queue create old --partitions 1 --group mails")
	s.wantOutput("queue redrive old --group mails", "redriven: 1 record")
	s.await("GET /v1/shares/mails/jobs?id=a", `"state":"ready"`)
}

func TestARedriveReachesAnUnreadTopicOnlyOnPurpose(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const warning = "its workers do not get them"
	s := newQueueSessionIn(t, t.TempDir())
	s.expect("queue create mails --partitions 1", "queue create old --partitions 1 --group mails")
	for _, id := range []string{"a", "b", "c"} {
		s.kill("old", `{"value":"v","schedule":{"id":"`+id+`"}}`)
		s.await("GET /v1/shares/mails/jobs?id="+id, "dead_letter")
		s.call(`POST /v1/topics/dlq.mails/records {"value":"of another group"}`)
	}
	s.expect("topic delete old --yes", "queue create old --partitions 1")
	s.wantOutput("queue redrive mails --dry-run -o json", `"left":1`, `"unreachable":3`) // The last record.
	s.wantOutput("queue redrive mails", "redriven: 0", "remaining: 0", "not sent: 3 jobs", "--all-groups")
	s.wantOutput("queue redrive mails --dry-run -o json", `"left":0`, `"unreachable":3`)
	s.wantOutput("queue redrive old --group mails", "redriven: 0", "not sent: 3 jobs")
	s.wantOutput("queue redrive mails --topic old --id a -o json", `"sent":1`, warning)
	if got := s.call(`POST /v1/shares/mails/redrive {"topic":"old","id":"b"}`); !strings.Contains(got, `"sent":1`) ||
		!strings.Contains(got, warning) {
		t.Errorf("the response is %s", got)
	}
	s.wantOutput("queue redrive mails --all-groups", "redriven: 1 record", warning)
	s.await("GET /v1/shares/old/jobs?id=c", `"state":"ready"`)
}

func TestCopiedHeadersGiveADeadJobNoID(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, copies := range []string{"true", "false"} {
		s := newQueueSession(t)
		s.expect("queue create mails --partitions 1",
			"share config mails --config errors.deadletterqueue.copy.record.enable="+copies)
		s.kill("mails", `{"value":"v","headers":[{"name":"chronos-job-name","value":"a"},`+
			`{"name":"chronos-position","value":"0.0.0"},{"name":"chronos-job-deadline","value":"1"}]}`)
		for range 2 {
			s.await("GET /v1/shares/mails/jobs?state=dead", "dead_letter")
			s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"a","in":"1h"}}`)
			s.wantOutput("queue jobs mails --id a", "there are no such jobs")
			s.wantOutput("queue redrive mails", "redriven: 1 record")
			s.rejectNext()
		}
	}
}

func TestHistoryAgreesWithTheListOfDeadJobs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const history = "GET /v1/schedules/history?id="
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1")
	for _, id := range []string{"replaced", "dropped"} {
		s.kill("mails", `{"value":"v","schedule":{"id":"`+id+`"}}`)
		s.await("GET /v1/shares/mails/jobs?id="+id, "dead_letter")
		s.await(history+id, `"fate":"dead"`)
	}
	s.call(`POST /v1/topics/mails/records {"value":"v","schedule":{"id":"replaced","in":"1h"}}`)
	s.await(history+"replaced", "cancelled or replaced, so it will never run again")
	s.await(history+"dropped", `"fate":"dead"`)
	s.expect("queue drop mails --id dropped --state dead --yes")
	s.await(history+"dropped", `"fate":"dropped"`)
	s.wantOutput("queue retry mails --id dropped", "no longer among the queue's dead jobs")
}

// The group other is behind, and obeys the cancellations.
func TestARevivedJobReachesAllGroupsDespiteAStoredCutoff(t *testing.T) {
	t.Parallel()
	for _, copies := range []string{"true", "false"} {
		s := newReplaySession(t)
		s.expect("queue create mails --partitions 1 --attempts 1", "queue create mails --group other --attempts 1",
			"share config other --config errors.deadletterqueue.copy.record.enable="+copies)
		s.put("revived", "cancelled")
		s.settle("mails", "complete", "revived", "cancelled")
		s.cancel("revived", "cancelled")
		s.reset("--to-earliest")
		s.settle("mails", "fail", "revived", "cancelled")
		s.await("GET /v1/shares/mails", `"dead_lettered":2`)
		s.wantOutput("queue redrive mails --all-groups", "redriven: 2 records", "even if they were cancelled")
		s.cancel("cancelled")
		s.await("GET /v1/shares/other/jobs?id=revived", `"state":"ready"`)
		s.settle("other", "fail", "revived")
		s.await("GET /v1/shares/other/jobs?id=revived", "dead_letter")
		s.wantOutput("share redrive other --http "+s.server.http, "redriven: 1 record")
		s.settle("other", "complete", "revived")
	}
}

func TestTopicsOfJobsRefuseCompaction(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const compact, refusal = " --config cleanup.policy=compact", "set cleanup.policy=delete"
	s := newQueueSessionIn(t, t.TempDir())
	s.expect("queue create mails", "topic create state"+compact, "topic alter mails --config retention.ms=1000")
	for _, line := range []string{
		"topic alter mails" + compact, "topic alter dlq.mails" + compact + ",delete",
		"topic alter state --config chronos.share.retention.wait=true",
		"topic alter state --config errors.deadletterqueue.group.enable=true",
		"topic create dlq.new --config errors.deadletterqueue.group.enable=true" + compact,
	} {
		s.wantOutput("!"+line, refusal)
	}
	s.wantOutput("!queue create state", "has cleanup.policy=compact, not delete")
}

// Until version 0.6.0, a queue's dead-letter topic had the same configs with the flag as without.
func TestOnlyTheFlagLetsDeadJobsExpire(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newQueueSessionIn(t, t.TempDir())
	s.wantOutput("queue create mails", "until you redrive or drop it")
	s.wantOutput("queue create mails --dead-letter-retention 30d", "retention.wait=false (added)", "keeps it for 30d")
	s.wantOutput("queue create mails", "keeps it for 30d")
	s.expect("queue config mails --dead-letter-retention forever")
	s.wantOutput("queue create mails", "until you redrive or drop it")
}
