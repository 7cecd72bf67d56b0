package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// addJobs adds a job for each ID to the queue mails, and waits until the last one is ready.
func (s queueSession) addJobs(ids ...string) {
	s.T.Helper()
	records := make([]string, len(ids))
	for i, id := range ids {
		records[i] = fmt.Sprintf(`{"value":"v","schedule":{"id":%q}}`, id)
	}
	s.call(`POST /v1/topics/mails/records {"records":[` + strings.Join(records, ",") + `]}`)
	s.await("GET /v1/shares/mails/jobs?state=ready&id="+ids[len(ids)-1], `"state":"ready"`)
}

func (s queueSession) wantResponse(line, want string) {
	s.T.Helper()
	if got := s.call(line); !strings.Contains(got, want) {
		s.T.Errorf("%s: want %s in %s", line, want, got)
	}
}

// Each list would have to read more than one request may, and history has no delivery.
func TestAnIDIsFoundBehindManyOtherJobs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const history = "GET /v1/schedules/history?topic=mails&id="
	dir := t.TempDir()
	s := newQueueSessionIn(t, dir)
	s.expect("queue create mails --partitions 1", "topic alter mails --config chronos.schedule.history.ms=0")
	large := `POST /v1/topics/mails/records {"value":"` + strings.Repeat("x", 900_000) + `"}`
	fill := func() {
		for range 80 {
			s.call(large)
		}
	}
	fill()
	s.addJobs("old/1", "a", "old/2", "b", "c", "d")
	s.expect("queue work mails --count 86 -- sh -c exit${IFS}65")
	s.await("GET /v1/shares/mails", `"dead_lettered":86`)
	fill()
	s.addJobs("old/3", "waiting")

	s.server.stop(t, syscall.SIGKILL)
	if err := os.RemoveAll(filepath.Join(dir, datadir.Index)); err != nil {
		t.Fatal(err)
	}
	s = newQueueSessionIn(t, dir)
	s.await(history+"waiting", `"fate":"ready"`)
	s.await(history+"a", `"fate":"dead"`)
	s.wantResponse(history+"none", `"incomplete":false`)
	s.wantResponse("GET /v1/shares/mails/jobs?order=newest_failure&id=a", `"state":"dead"`)
	s.wantResponse(`POST /v1/schedules/cancel {"topic":"mails","id":"a"}`, `"jobs":{"dropped":1,"dead":1,`)
	s.wantResponse(`POST /v1/shares/mails/jobs/drop {"id":"b","state":["dead"]}`, `"changed":1`)
	s.wantResponse(`POST /v1/shares/mails/jobs/retry {"id":"c"}`, `"changed":1`)
	s.wantResponse("GET /v1/schedules/jobs?topic=mails&id_prefix=old/", `{"dropped":3,"dead":2,`)
	s.wantResponse(`POST /v1/schedules/cancel {"topic":"mails","id_prefix":"old/"}`, `"jobs":{"dropped":3,"dead":2,`)
	s.wantOutput("queue redrive mails --id d", "redriven: 1 record")
	s.wantOutput("queue redrive mails --dry-run", "80 dead-letter records left")
}

func TestADeadLetterWithoutItsRecordIsFoundByID(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1",
		"share config mails --config errors.deadletterqueue.copy.record.enable=false")
	s.addJobs("a", "b", "c")
	s.expect("queue work mails --count 3 -- sh -c exit${IFS}65")
	s.await("GET /v1/shares/mails", `"dead_lettered":3`)
	s.wantResponse("GET /v1/topics/dlq.mails/records/0/1", "record.omitted")
	s.wantResponse(`POST /v1/schedules/cancel {"topic":"mails","id":"c"}`, `"jobs":{"dropped":1,"dead":1,`)
	s.wantOutput("queue redrive mails --id b", "redriven: 1 record")
	s.wantResponse("GET /v1/shares/mails/jobs?state=dead", `"id":"a"`)
}

// The prefix leaves more gaps among the dead letters than 32 KiB can describe.
func TestAPrefixTidiesEveryOtherDeadJob(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const rounds = 22
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1")
	for round := range rounds {
		ids := make([]string, 1000)
		for i := range ids {
			ids[i] = fmt.Sprint(i%2, "/", round, "/", i)
		}
		s.addJobs(ids...)
		for left := len(ids); left > 0 && !t.Failed(); {
			var got struct{ Jobs []struct{ Receipt string } }
			s.decode(`POST /v1/shares/mails/receive {"max":1000,"wait":"20s"}`, &got)
			var receipts []string
			for _, j := range got.Jobs {
				receipts, left = append(receipts, strconv.Quote(j.Receipt)), left-1
			}
			s.call(`POST /v1/shares/mails/fail {"final":true,"receipts":[` + strings.Join(receipts, ",") + "]}")
		}
	}
	s.await("GET /v1/shares/mails", fmt.Sprint(`"dead_lettered":`, rounds*1000))
	s.wantResponse(`POST /v1/schedules/cancel {"topic":"mails","id_prefix":"1/"}`, `"jobs":{"dropped":11000,"dead":11000,`)
	s.await("GET /v1/shares?counts=true", `"dead":11000`)
	s.wantResponse(`POST /v1/shares/mails/jobs/drop {"id":"0/9/8","state":["dead"]}`, `"changed":1`)
}
