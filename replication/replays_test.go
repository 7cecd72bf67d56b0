package replication

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
)

// setReplays is setFloor for a topic without a group, whose consumers have read all but its last record.
func (n *node) setReplays(logStart batch.Offset) {
	for range 3 {
		for i := range n.topic.Partitions {
			if p := n.at(int32(i)); p.Schedule() != nil {
				replays := &timer.Replays{LogStart: logStart, Unread: p.LogEnd(), Recent: p.LogEnd()}
				p.Schedule().BeginFloor()(timer.Floor{Offset: timer.NoFloor, PinMs: pinMs, Replays: replays})
			}
		}
	}
	n.idle()
}

func TestACancellationReachesTheForgottenRecordsOfATopicWithoutAQueue(t *testing.T) {
	for name, cancelIn := range doors {
		for _, partitions := range []int32{1, 3} {
			t.Run(fmt.Sprint(name, " ", partitions), func(t *testing.T) {
				n := startQueued(t, partitions)
				n.sendAcked(partitions-1, "old", dueNow, scheduleID)
				n.sendAcked(partitions-1, "timeout", inAMinute, "chronos-schedule-id=timeout")
				n.sendAcked(0, "other", dueNow, "chronos-schedule-id=other")
				n.setReplays(0)
				n.sendAcked(0, "", "chronos-schedule-cancel=other") // It ends the leaders' blindness.
				n.setReplays(0)
				before := n.countRows()
				n.sendAcked(0, "", "chronos-schedule-cancel=timeout")
				if got := n.countRows(); got != before {
					t.Errorf("the cancellation of a pending record leaves %d rows", got-before)
				}
				cancelIn(n, 0)
				n.wantVoid("old", "other")
			})
		}
	}
}

func TestCutoffsAndCompletionsLastUntilRetentionHasPassedThem(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "completed", dueNow, scheduleID)
	n.sendAcked(0, "replaced", dueNow, scheduleID)
	n.at(0).CompleteJobs(0, 0)
	n.noError(n.at(0).AppendNotes(nil))
	n.sendAcked(0, "", cancel)
	clean := func(logStart batch.Offset) { n.cleanAfter(func() { n.setReplays(logStart) }) }
	for _, upset := range []func(){
		n.powerCut, func() { clean(0) }, func() { clean(1) }, func() { n.loseIndex(); n.open() }, func() { clean(1) },
	} {
		upset()
		n.wantVoid("completed", "replaced")
		for offset, want := range []bool{true, false} {
			if got, err := n.at(0).IsCompleted(batch.Offset(offset)); got != want || err != nil {
				t.Fatalf("offset %d is completed: %v, %v", offset, got, err)
			}
		}
	}
	clean(1024)
	if got := n.countRows(); got != 0 {
		t.Errorf("%d rows outlive their records", got)
	}
}
