package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// steer applies an operation to the one pending record of the topic.
func (n *node) steer(op pending.Op) {
	n.t.Helper()
	if r := n.execute(op, n.job(), 0); !r.Done {
		n.t.Fatalf("operation %d is not done: %s", op, r.Reason)
	}
}

func (n *node) wantJob(isPaused bool, due clock.UnixMs) {
	n.t.Helper()
	if job := n.job(); job.Paused != isPaused || job.Due != due {
		n.t.Fatalf("the job is due at %d and paused is %v; want %d and %v", job.Due, job.Paused, due, isPaused)
	}
}

func TestPausedJobKeepsItsTimetableAndItsCount(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startWide(t, 1)
		n.sendAcked(0, "job", everyMinute, scheduleID, "chronos-schedule-count=2")
		due := n.job().Due
		for runs := range 2 {
			n.steer(pending.PauseRecord)
			n.steer(pending.PauseRecord)
			again(n)
			n.advance(150 * time.Second)
			again(n)
			n.wantJob(true, due.Add(2*time.Minute))
			if r := n.execute(pending.Now, n.job(), 0); r.Done || !strings.Contains(r.Reason, "it is paused") {
				t.Errorf("delivering a paused job now: %+v", r)
			}
			n.steer(pending.ResumeRecord)
			again(n)
			n.wantAll(slices.Repeat([]string{"job"}, runs)...)
			n.advance(30 * time.Second)
			n.wantAll(slices.Repeat([]string{"job"}, runs+1)...)
			due = due.Add(3 * time.Minute)
		}
		if n.Metrics().Pending != 0 {
			t.Error("the job is pending after its last run")
		}
	})
}

// A paused topic keeps a paused record from skipping its runs in time.
func TestResumeSkipsTheOverdueRunOfAPausedJob(t *testing.T) {
	for op, want := range map[pending.Op][]string{pending.PauseRecord: nil, pending.ResumeRecord: {"job"}} {
		n := startWide(t, 1)
		n.sendAcked(0, "job", everyMinute, scheduleID)
		due := n.job().Due
		for _, isTopicPaused := range []bool{true, false} {
			if err := n.PauseTopic(t.Context(), n.topic.Name, isTopicPaused); err != nil {
				t.Fatal(err)
			}
			if isTopicPaused {
				n.steer(op)
				n.advance(150 * time.Second)
				n.steer(pending.ResumeRecord)
			}
		}
		n.idle()
		n.wantAll(want...)
		n.wantJob(false, due.Add(2*time.Minute))
	}
}

func TestPausedJobEndsAtItsEndTime(t *testing.T) {
	n := startWide(t, 1)
	until := clock.ToMs(n.clock.Now()).Add(90 * time.Second)
	n.sendAcked(0, "job", everyMinute, scheduleID, fmt.Sprint("chronos-schedule-until=", until))
	n.steer(pending.PauseRecord)
	n.advance(time.Minute)
	if n.Metrics().Pending != 0 {
		t.Error("the job is still pending")
	}
	n.sendAcked(0, "single", inAMinute, scheduleID)
	if r := n.execute(pending.PauseRecord, n.job(), 0); r.Reason != pending.ReasonNotRecurring {
		t.Errorf("pausing a single record: %+v", r)
	}
	n.advance(time.Minute)
	n.wantAll("single")
}

func TestDeploymentKeepsAJobPaused(t *testing.T) {
	for _, headers := range [][]string{
		{everyMinute},
		{everyMinute, "release=2"},
		{"chronos-schedule-cron=* * * * *"},
		{everyMinute, "chronos-schedule-delay=0"},
	} {
		for index := range int32(2) {
			n := startWide(t, 2)
			n.sendAcked(0, "job", everyMinute, scheduleID)
			n.steer(pending.PauseRecord)
			n.sendAcked(index, "job", append(headers, scheduleID)...)
			n.powerCut()
			n.advance(time.Hour)
			if !n.job().Paused || len(n.all()) > 0 {
				t.Fatalf("after %q in partition %d: %+v, and the runs %q", headers, index, n.job(), n.all())
			}
			n.steer(pending.ResumeRecord)
			n.advance(time.Minute)
			n.wantAll("job")
		}
	}
}

func TestPauseEndsWithItsJob(t *testing.T) {
	for _, between := range [][]string{{cancel}, {inAMinute, scheduleID}} {
		n := startWide(t, 2)
		n.sendAcked(0, "old", everyMinute, scheduleID)
		n.steer(pending.PauseRecord)
		n.sendAcked(1, "between", between...)
		n.sendAcked(0, "new", everyMinute, scheduleID)
		n.advance(time.Minute)
		n.wantAll("new")
	}
}

func TestTransactionKeepsAJobPaused(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "job", everyMinute, "chronos-schedule-id=job")
	n.steer(pending.PauseRecord)
	n.sendInTxn(1, n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleEvery, "2m", batch.HeaderScheduleID, "job")))
	n.commitIn(1)
	n.idle()
	if !n.job().Paused || n.job().Every != 2*time.Minute {
		t.Errorf("the job is %+v", n.job())
	}
}

// The old record is still in its index when the pause arrives, but its replacement is accepted.
func TestPauseIsNotLostToAReplacement(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		n.sendAcked(0, "old", everyMinute, scheduleID)
		old := n.job()
		n.sendTo(index, "new", everyMinute, scheduleID)
		result := n.execute(pending.PauseRecord, old, 0)
		n.idle()
		if result.Done != n.job().Paused {
			t.Errorf("partition %d: the pause reports %+v, and the job is %+v", index, result, n.job())
		}
	}
}

func TestLateRunsAreSkipped(t *testing.T) {
	for outage, want := range map[time.Duration][]string{
		70 * time.Second:                  {"job"},
		70*time.Second + time.Millisecond: nil,
		190 * time.Second:                 {"job"}, // The first two runs are too late, and the third is not.
		191 * time.Second:                 nil,
	} {
		n := startWide(t, 1)
		start := clock.ToMs(n.clock.Now())
		n.sendAcked(0, "job", everyMinute, "chronos-schedule-max-lateness=10s")
		n.clock.Advance(outage)
		n.powerCut()
		n.idle()
		n.wantAll(want...)
		n.wantJob(false, start.Add(outage.Truncate(time.Minute)+time.Minute))
	}
}

func TestChangedLatenessKeepsTheRunsAndAChangedStartDoesNot(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "job", everyMinute, scheduleID)
	due := n.job().Due
	n.advance(time.Second)
	n.sendAcked(1, "job", everyMinute, scheduleID, "chronos-schedule-max-lateness=10s")
	n.wantJob(false, due)
	if n.job().MaxLateness != 10*time.Second {
		t.Errorf("the job is %+v", n.job())
	}
	for _, days := range []time.Duration{30, 3} {
		start := n.clock.Now().UTC().Truncate(time.Hour).Add(days * 24 * time.Hour)
		declare := func(index int32) {
			n.sendAcked(index, "job", "chronos-schedule-cron=@hourly", scheduleID, "chronos-schedule-tz=UTC",
				"chronos-schedule-start="+start.Format("2006-01-02T15:04"))
		}
		declare(0)
		declare(1)
		n.wantJob(false, clock.ToMs(start))
		if n.job().Partition != 0 {
			t.Error("an unchanged declaration with a local time has replaced the job")
		}
	}
}

func TestExtraRunLeavesItsJobAlone(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startWide(t, 1)
		n.sendAcked(0, "job", everyMinute, scheduleID, "chronos-schedule-count=1")
		n.steer(pending.PauseRecord)
		due := n.job().Due
		b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		err := b.Append(batch.RecordFields{Value: []byte("extra"), Headers: headers(batch.HeaderScheduleDelay, "0")})
		raw, buildErr := b.Build(nil)
		_, appendErr := n.part().Append(t.Context(), raw, partition.AppendOptions{
			ExtraRun: &staging.ExtraRun{ID: []byte(n.job().ID), Overlap: batch.OverlapSkip},
		})
		if commitErr := n.CommitOnce(); err != nil || buildErr != nil || appendErr != nil || commitErr != nil {
			t.Fatal(err, buildErr, appendErr, commitErr)
		}
		again(n) // The run is durable, but not delivered.
		again(n)
		n.wantAll("extra")
		n.wantJobOptions(map[string]string{"extra": "reminder-7 0"})
		n.wantJob(true, due)
		n.steer(pending.ResumeRecord)
		n.advance(time.Minute)
		n.wantAll("extra", "job")
	})
}

func TestJobStaysPausedThroughTheOutageOfAnotherPartition(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 3)
		n.sendAcked(2, "single", inAMinute)
		n.sendAcked(0, "job", everyMinute, "chronos-schedule-id=job")
		n.advance(time.Minute)
		n.steer(pending.PauseRecord)
		takeOffline(n.at(2))
		n.wantRefusedIDs(index, 2, everyMinute, "chronos-schedule-id=job")
		n.restart()
		n.sendAcked(index, "new", everyMinute, "chronos-schedule-id=job")
		if !n.job().Paused || n.job().Created != clock.ToMs(n.clock.Now()) {
			t.Errorf("after a declaration in partition %d, the job is %+v", index, n.job())
		}
	}
}
