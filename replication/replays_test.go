package replication

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// setReplays is setFloor for a topic without a group.
func (n *node) setReplays(logStart batch.Offset) {
	for range 3 {
		for i := range n.topic.Partitions {
			if p := n.at(int32(i)); p.Schedule() != nil {
				replays := timer.Replays{LogStart: logStart}
				p.Schedule().BeginFloor()(timer.Floor{Offset: timer.NoFloor, PinMs: pinMs, Replays: replays})
			}
		}
	}
	n.idle()
}

// startForgetful starts a node whose last partition has forgotten the job reminder-7.
func startForgetful(t *testing.T, partitions int32) *node {
	t.Helper()
	n, last := startQueued(t, partitions), partitions-1
	n.sendAcked(last, "old", dueNow, scheduleID)
	n.sendAcked(last, "timeout", inAMinute, "chronos-schedule-id=timeout")
	n.setReplays(0)
	mark := staging.Mark{Partition: last, Before: n.at(last).Baseline(), End: 1}
	_, err := n.at(last).Command(t.Context(), []staging.Command{mark.KeepRow()})
	n.noError(err)
	n.setReplays(0)
	return n
}

// trailOf returns the IDs that a partition's trail ends in the last partition, with a minus for a cancellation.
func (n *node) trailOf(index int32) (ids []string) {
	n.t.Helper()
	end, err := n.at(index).TrailEnd(n.t.Context())
	n.noError(err)
	q := timer.TrailQuery{To: end, For: int32(len(n.topic.Partitions) - 1), SkipsIDs: true}
	for q.From < q.To {
		page, err := n.at(index).ReadTrail(n.t.Context(), q)
		n.noError(err)
		for _, id := range page.Cancelled {
			ids = append(ids, "-"+string(id))
		}
		for _, id := range page.Replaced {
			ids = append(ids, string(id))
		}
		q.From, q.SkipsIDs = page.Next, q.SkipsIDs && page.Mark == nil
	}
	slices.Sort(ids)
	return ids
}

func TestTheTrailHasWhatEndsAForgottenJobUntilRetentionHasPassedThat(t *testing.T) {
	for name, cancelIn := range doors {
		for _, partitions := range []int32{1, 3} {
			t.Run(fmt.Sprint(name, " ", partitions), func(t *testing.T) {
				n := startForgetful(t, partitions)
				n.sendAcked(0, "", "chronos-schedule-cancel=timeout")
				cancelIn(n, 0)
				n.sendAcked(0, "single", inAMinute, "chronos-schedule-id=x")
				n.sendAcked(0, "series", inAMinute, "chronos-schedule-id=x", "chronos-schedule-every=60000")
				_, err := n.at(0).CancelID(t.Context(), "x", true)
				n.noError(err)
				n.wantVoid()
				clean := func() { n.cleanAfter(func() { n.setReplays(0) }) }
				for _, upset := range []func(){n.idle, clean, n.powerCut, clean, func() { n.loseIndex(); n.open() }, clean} {
					upset()
					if got, want := n.trailOf(0), []string{"-reminder-7", "-timeout", "x"}; !slices.Equal(got, want) {
						t.Fatalf("the trail has %q, want %q", got, want)
					}
					if is, err := n.at(partitions - 1).Schedule().HasForgotten(0); !is || err != nil {
						t.Fatalf("the job is forgotten: %v, %v", is, err)
					}
				}
				_, err = n.at(partitions-1).DeleteRecords(t.Context(), 1)
				n.noError(err)
				n.sendAcked(0, "", "chronos-schedule-cancel=late")
				clean()
				if len(n.trailOf(0)) > 0 {
					t.Errorf("the trail outlives the forgotten job: %q", n.trailOf(0))
				}
			})
		}
	}
}

func TestCancellingAPendingRecordBesideForgottenJobsStoresNoCutoff(t *testing.T) {
	n := startForgetful(t, 3)
	n.sendAcked(2, "timeout", inAMinute, "chronos-schedule-id=timeout")
	n.sendAcked(0, "", "chronos-schedule-cancel=timeout")
	n.idle()
	if n.at(2).Schedule().HasCutoffs() {
		t.Error("the partition has a cutoff")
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

func TestAnIdlePartitionDropsItsTrailOnceTheForgottenJobsAreDeleted(t *testing.T) {
	for _, partitions := range []int32{1, 3} {
		n := startForgetful(t, partitions)
		n.sendAcked(0, "", cancel)
		n.cleanAfter(func() { n.setReplays(0) })
		trailAfterADay := func() []string {
			n.tendFor(day)
			return n.trailOf(0)
		}
		if got := trailAfterADay(); !slices.Equal(got, []string{"-reminder-7"}) {
			t.Fatalf("%d partitions: the trail has %q, want the cancellation", partitions, got)
		}
		_, err := n.at(partitions-1).DeleteRecords(t.Context(), 1)
		n.noError(err)
		if got := trailAfterADay(); len(got) > 0 {
			t.Errorf("%d partitions: the trail outlives the forgotten job: %q", partitions, got)
		}
		page, err := n.at(0).ReadTrail(t.Context(), timer.TrailQuery{To: n.at(0).Baseline().Offset, For: -1})
		if err != nil || len(page.Cancelled) > 0 {
			t.Errorf("%d partitions: the staging log still has %q, %v", partitions, page.Cancelled, err)
		}
	}
}

func TestCleaningKeepsAllRowsBeforeTheFirstFloor(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "a", dueNow, scheduleID)
	n.sendAcked(0, "", cancel)
	for range 2 {
		n.restart()
		n.cleanAfter(func() {})
	}
	n.wantVoid("a")
}
