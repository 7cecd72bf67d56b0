package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

func TestTraceHeadersAreNoContent(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "job", everyMinute, scheduleID, "traceparent=1")
	before := n.job()
	for _, trace := range []string{"traceparent=2", "X-B3-TraceId=3", "baggage=4", "chronos-schedule-overlap=allow"} {
		r := n.sendAcked(1, "job", everyMinute, scheduleID, trace)
		if job := n.job(); job.Partition != 0 || job.Position != before.Position || r.Warnings != nil {
			t.Fatalf("with %s the record is %+v, and the warnings are %q", trace, job, r.Warnings)
		}
	}
	r := n.sendAcked(1, "job", everyMinute, scheduleID, "traceparent=1", "tenant=7", "chronos-schedule-overlap=skip")
	if job := n.job(); job.Position == before.Position || r.Warnings != nil {
		t.Errorf("after a changed declaration the record is %+v, and the warnings are %q", job, r.Warnings)
	}
}

func TestSingleRecordThatEndsARecurringOneIsWarnedOf(t *testing.T) {
	for _, at := range [][2]int32{{1, 0}, {2, 0}, {2, 1}} {
		for _, state := range []string{"acknowledged", "indexed", "restarted", "transaction"} {
			t.Run(fmt.Sprint(at, state), func(t *testing.T) {
				n := startWide(t, at[0])
				declared := n.sendTo(at[1], "job", everyMinute, scheduleID, messageID)
				if err := n.CommitOnce(); err != nil || !declared.IsDone() {
					t.Fatal("the declaration is not acknowledged", err)
				}
				if state == "restarted" {
					n.restart()
				}
				if state != "acknowledged" {
					n.idle()
					for i, other := range [][]string{{"chronos-schedule-id=new"}, {scheduleID, messageID}} {
						want := [][]string{nil, {partition.DuplicateWarning}}[i]
						if r := n.sendAcked(0, "harmless", append(other, inAMinute)...); !slices.Equal(r.Warnings, want) {
							t.Errorf("%s has the warnings %q", other, r.Warnings)
						}
					}
				}
				var ack *progress.Ack
				if state == "transaction" {
					ack = n.inTxn(n.txnWithHeaders(5, 0,
						headers(batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1m")))
					n.end(5, 0, true)
				} else {
					ack = n.sendTo(0, "single", scheduleID, inAMinute)
				}
				n.idle()
				if r, err := ack.Result(); !strings.Contains(fmt.Sprint(r.Warnings), "schedule trigger") {
					t.Errorf("the warnings are %q, and the error is %v", r.Warnings, err)
				}
				if r := n.sendAcked(0, "next", scheduleID, inAMinute); r.Warnings != nil {
					t.Errorf("replacing a single record has the warnings %q", r.Warnings)
				}
			})
		}
	}
}
