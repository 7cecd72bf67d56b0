package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	dueNow = "chronos-schedule-delay=0"
	pinMs  = 3_600_000
)

// startQueued starts a node with a topic that a share group has yet to read from its start.
func startQueued(t *testing.T, partitions int32) *node {
	t.Helper()
	n := startNode(t)
	n.servesQueues = true
	n.restart()
	spec := TopicSpec{
		Name: "jobs", Partitions: partitions, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}
	var err error
	n.topic, err = n.CreateTopic(spec, false)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// setFloor does what the share groups' keeper does in three rounds. floor gets the log's end.
// Retention has deleted the records below the floor, so that no replay needs them.
func (n *node) setFloor(floor func(end batch.Offset) batch.Offset) {
	for range 3 {
		for i := range n.topic.Partitions {
			if p := n.at(int32(i)); p.Schedule() != nil {
				at := floor(p.LogEnd())
				p.Schedule().BeginFloor()(timer.Floor{Offset: at, PinMs: pinMs, Replays: timer.Replays{LogStart: at}})
			}
		}
	}
}

func allFinished(end batch.Offset) batch.Offset { return end }
func noneFinished(batch.Offset) batch.Offset    { return 0 }
func noGroup(batch.Offset) batch.Offset         { return timer.NoFloor }

// wantVoid checks the values of the delivered records that a queue would drop.
func (n *node) wantVoid(want ...string) {
	n.t.Helper()
	if void := n.voidJobs(false); !slices.Equal(void, want) {
		n.t.Fatalf("the void jobs are %q, want %q", void, want)
	}
}

func (n *node) voidJobs(isUnique bool) (void []string) {
	n.t.Helper()
	for i := range n.topic.Partitions {
		p := n.at(int32(i))
		n.eachRecord(p, func(r batch.Record) {
			o := batch.ReadJobOptions(r)
			if len(o.Name) == 0 || !p.Schedule().HasCutoffs() {
				return
			}
			position, invalid := entry.ParsePosition(o.Position)
			c, err := p.Cutoffs(o.Name)
			if err = errors.Join(invalid, err); err != nil {
				n.t.Fatal(err)
			}
			if c.Voids(position, isUnique) {
				void = append(void, string(r.Value))
			}
		})
	}
	slices.Sort(void)
	return void
}

func (n *node) countRows() (count int) {
	n.t.Helper()
	for _, p := range n.topic.Partitions {
		rows, err := n.index.ListRows(index.PartitionNumber(p.Number), "", 1000)
		if err != nil {
			n.t.Fatal(err)
		}
		count += len(rows)
	}
	return count
}

// cleanAll fills the staging logs with garbage, and cleans them.
func (n *node) cleanAll(floor func(batch.Offset) batch.Offset) {
	n.t.Helper()
	n.cleanAfter(func() { n.setFloor(floor) })
}

func (n *node) cleanAfter(setFloor func()) {
	n.t.Helper()
	size := func(i int32) int64 { return partition.NewProbe(n.at(i)).Log(progress.Staging).Size() }
	var sizes []int64
	for i := range int32(len(n.topic.Partitions)) {
		for range 12 {
			n.sendAcked(i, strings.Repeat("x", 6000), dueNow)
		}
		sizes = append(sizes, size(i))
	}
	setFloor()
	if err := n.CheckpointAll(); err != nil {
		n.t.Fatal(err)
	}
	n.CleanStaging()
	n.idle()
	for i, before := range sizes {
		if size(int32(i)) > before/2 {
			n.t.Fatalf("the staging log of partition %d was not cleaned", i)
		}
	}
}

// doors has the ways to cancel reminder-7 through a partition.
var doors = map[string]func(n *node, index int32){
	"header": func(n *node, index int32) { n.sendAcked(index, "", cancel) },
	"transaction": func(n *node, index int32) {
		before := n.voidJobs(false)
		n.stageInTxn(index, 0, batch.HeaderScheduleCancel, "reminder-7")
		n.wantVoid(before...)
		n.commitIn(int(index))
		n.idle()
	},
	"operator": func(n *node, index int32) {
		if _, err := n.at(index).CancelID(n.t.Context(), "reminder-7", false); err != nil {
			n.t.Fatal(err)
		}
	},
}

func TestACancellationVoidsTheEarlierJobsForGood(t *testing.T) {
	for name, cancelIn := range doors {
		for _, partitions := range []int32{1, 3} {
			t.Run(fmt.Sprint(name, " ", partitions), func(t *testing.T) {
				n := startQueued(t, partitions)
				n.sendAcked(0, "a", dueNow, scheduleID)
				n.sendAcked(1%partitions, "b", dueNow, scheduleID)
				n.sendAcked(0, "other", dueNow, "chronos-schedule-id=reminder-70")
				n.wantVoid("a")
				cancelIn(n, 0)
				if void := n.voidJobs(true); !slices.Equal(void, []string{"a", "b"}) {
					t.Fatalf("a unique queue drops %q", void)
				}
				n.sendAcked(1%partitions, "later", dueNow, scheduleID)
				for _, upset := range []func(){
					func() {}, n.powerCut, func() { n.cleanAll(noneFinished) }, func() { n.loseIndex(); n.open() },
				} {
					upset()
					n.wantVoid("a", "b")
				}
				n.cleanAll(allFinished)
				if got := n.countRows(); got != 0 {
					t.Errorf("%d rows outlive their jobs", got)
				}
			})
		}
	}
}

func TestACancellationStoresNothingWithoutAJob(t *testing.T) {
	for name, cancelIn := range doors {
		for state, prepare := range map[string]func(n *node){
			"pending":  func(n *node) { n.sendAcked(1, "a", inAMinute, scheduleID) },
			"finished": func(n *node) { n.sendAcked(1, "a", dueNow, scheduleID); n.setFloor(allFinished) },
			"no group": func(n *node) { n.sendAcked(1, "a", dueNow, scheduleID); n.setFloor(noGroup) },
		} {
			for index := range int32(2) {
				t.Run(fmt.Sprint(name, " ", state, " ", index), func(t *testing.T) {
					n := startQueued(t, 2)
					prepare(n)
					if state == "no group" {
						n.sendAcked(0, "", inAMinute)
						n.setFloor(noGroup)
					}
					cancelIn(n, index)
					if n.countRows() != 0 {
						t.Error("the cancellation has left a row")
					}
				})
			}
		}
	}
}

// The record is pending during the lookup, and delivered before the cancellation reaches it.
func TestACancellationReachesARecordThatBecomesDueMeanwhile(t *testing.T) {
	n := startQueued(t, 2)
	n.sendAcked(0, "a", inAMinute, scheduleID)
	ack := n.sendTo(1, "", cancel)
	n.clock.Advance(time.Minute)
	for len(n.all()) == 0 {
		if _, err := n.at(0).Schedule().Step(); errors.Join(err, n.CommitOnce()) != nil || ack.IsDone() {
			t.Fatal(err, ack.IsDone())
		}
	}
	n.idle()
	n.wantVoid("a")
}

func TestWhatALeaderDoesNotKnowCountsAsAJob(t *testing.T) {
	for name, forget := range map[string]func(n *node){
		"restart":       func(n *node) { n.restart(); n.setFloor(noneFinished) },
		"unknown floor": (*node).restart,
		"reset":         func(n *node) { n.setFloor(allFinished); n.at(0).Schedule().LowerFloor(0) },
		"first group":   func(n *node) { n.setFloor(noGroup); n.at(0).Schedule().LowerFloor(0) },
		"claim during a query": func(n *node) {
			n.at(0).Schedule().LowerFloor(0)
			n.setFloor(allFinished)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startQueued(t, 2)
			n.sendAcked(0, "a", dueNow, scheduleID)
			forget(n)
			if r := n.sendAcked(1, "", cancel); len(r.Warnings) > 0 {
				t.Errorf("the producer is told %q", r.Warnings)
			}
			n.wantVoid("a")
		})
	}
}

func TestAPinKeepsADeadJobWithinReach(t *testing.T) {
	for _, byPrefix := range []bool{false, true} {
		n := startQueued(t, 2)
		n.sendAcked(0, "dead", dueNow, scheduleID)
		if _, err := n.at(0).PinJobs(t.Context(), []string{"reminder-7"}); err != nil {
			t.Fatal(err)
		}
		n.cleanAll(allFinished)
		n.loseIndex()
		n.open()
		n.setFloor(allFinished)
		if !byPrefix {
			n.sendAcked(1, "", cancel)
		} else if _, err := n.at(0).CancelJobsByPrefix(t.Context(), "reminder-", nil); err != nil {
			t.Fatal(err)
		}
		n.advance(pinMs * time.Millisecond / 2)
		n.cleanAll(allFinished)
		n.wantVoid("dead")
		n.advance(pinMs * time.Millisecond)
		n.cleanAll(allFinished)
		if n.countRows() != 0 {
			t.Error("the pin outlives the dead letter")
		}
	}
}

func TestAPrefixVoidsOnlyItsEarlierJobs(t *testing.T) {
	n := startQueued(t, 1)
	for _, id := range []string{"user-1", "user-1/a", "user-", "user-2/a"} {
		n.sendAcked(0, id, dueNow, "chronos-schedule-id="+id)
	}
	if _, err := n.at(0).CancelJobsByPrefix(t.Context(), "user-1", nil); err != nil {
		t.Fatal(err)
	}
	n.sendAcked(0, "later", dueNow, "chronos-schedule-id=user-1/a")
	n.wantVoid("user-1", "user-1/a")
	n.restart() // The leader has not read its rows yet.
	n.wantVoid("user-1", "user-1/a")
	n.cleanAll(noneFinished)
	n.wantVoid("user-1", "user-1/a")
}

func TestAReplacementVoidsJobs(t *testing.T) {
	for _, partitions := range []int32{1, 2} {
		n := startQueued(t, partitions)
		n.sendAcked(0, "a", dueNow, scheduleID)
		n.sendAcked(partitions-1, "b", dueNow, scheduleID)
		n.stageInTxn(0, 0, batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "0")
		n.commitIn(0)
		n.idle()
		n.wantVoid("a", "b")
	}
}

func TestADeclarationThatContinuesAJobKeepsItsRuns(t *testing.T) {
	n := startQueued(t, 2)
	n.sendAcked(0, "run", "chronos-schedule-every=1m", scheduleID)
	n.advance(time.Minute)
	n.sendAcked(1, "edited", "chronos-schedule-every=1m", scheduleID)
	n.stageInTxn(0, 0, batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleEvery, "1m")
	n.commitIn(0)
	n.idle()
	n.wantVoid()
	n.sendAcked(1, "new rule", "chronos-schedule-every=1h", scheduleID)
	n.sendAcked(0, "afresh", "chronos-schedule-every=1h", inAMinute, scheduleID)
	n.sendAcked(1, "ended", "chronos-schedule-every=1h", "chronos-schedule-until=2001-01-01T00:00Z", scheduleID)
	n.wantVoid()
	n.sendAcked(1, "single", inAMinute, scheduleID)
	n.wantVoid("run")
}

func TestACancellationReachesAnUndeliveredExtraRun(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "job", "chronos-schedule-every=1h", scheduleID)
	n.setFloor(allFinished)
	_, err := n.at(0).Append(t.Context(), n.record("extra", dueNow),
		partition.AppendOptions{ExtraRun: &staging.ExtraRun{ID: []byte("reminder-7")}})
	if err != nil {
		t.Fatal(err)
	}
	n.sendAcked(0, "", cancel)
	n.wantVoid("extra")
}

func TestAnExtraRunNeedsItsOriginal(t *testing.T) {
	for _, between := range [][]string{nil, {cancel}, {inAMinute, scheduleID}} {
		for _, at := range [][2]int32{{1, 0}, {2, 0}, {2, 1}} {
			n := startQueued(t, at[0])
			n.sendAcked(0, "job", "chronos-schedule-every=1h", scheduleID)
			original, _, _ := n.at(0).Schedule().LookupID("reminder-7")
			want := error(nil)
			if between != nil {
				want = partition.ErrOriginalEnded
				n.sendTo(at[1], "", between...)
			}
			_, err := n.at(0).Append(t.Context(), n.record("extra", dueNow), partition.AppendOptions{
				ExtraRun: &staging.ExtraRun{ID: []byte("reminder-7"), Of: &original.Position},
			})
			if !errors.Is(err, want) {
				t.Errorf("after %v in partition %d of %d, the error is %v", between, at[1], at[0], err)
			}
		}
	}
}

// A queue that reads right after the acknowledgement must not depend on the schedule's next step.
func TestCutoffsIncludeEveryAcknowledgedCancellation(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "a", dueNow, scheduleID)
	ack := n.sendTo(0, "", cancel)
	if err := n.CommitOnce(); err != nil || !ack.IsDone() {
		t.Fatal(err, ack.IsDone())
	}
	n.wantVoid("a")
}

// A unique queue would drop the new job as a duplicate of the one that is then cancelled.
func TestANewJobWaitsForTheCancellationOfItsID(t *testing.T) {
	n := startQueued(t, 2)
	n.sendAcked(0, "a", dueNow, scheduleID)
	n.sendTo(1, "", cancel)
	n.sendTo(0, "b", dueNow, scheduleID)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	n.wantVoid("a")
}

// librdkafka takes the success of a later batch for that of the earlier ones.
func TestALaterBatchIsNotAcknowledgedBeforeAPropagation(t *testing.T) {
	for name, later := range map[string]rec{"plain": {value: "p"}, "scheduled": {value: "s", delay: new(1000)}} {
		t.Run(name, func(t *testing.T) {
			n := startWide(t, 2)
			n.sendAcked(0, "old", inAMinute, scheduleID)
			send := func(b batch.Batch) *progress.Ack {
				ack, err := n.at(1).Append(context.Background(), slices.Clone(b), partition.AppendOptions{})
				if err = errors.Join(err, n.CommitOnce()); err != nil {
					t.Fatal(err)
				}
				return ack
			}
			b := n.txnWithHeaders(5, 0, headers(batch.HeaderScheduleCancel, "reminder-7"))
			send(reissued(b, 0, b.Attributes()&^batch.AttrTransactional))
			next := n.batch(5, 1, later)
			if !send(n.batch(6, 0, later)).IsDone() {
				t.Error("another producer waits too")
			}
			if send(next).IsDone() {
				t.Error("the later batch is acknowledged first")
			}
			n.powerCut()
			if err := partition.NewProbe(n.at(1)).ResetPropagation(); err != nil {
				t.Fatal(err)
			}
			retry := send(next)
			if retry.IsDone() {
				t.Error("its retry is acknowledged first")
			}
			n.propagator.Request(n.at(1))
			n.idle()
			if !retry.IsDone() {
				t.Error("it is never acknowledged")
			}
		})
	}
}

func TestAnOperatorsCancellationCanStayInOnePartition(t *testing.T) {
	n := startQueued(t, 2)
	n.sendAcked(0, "a", dueNow, scheduleID)
	n.sendAcked(1, "b", dueNow, scheduleID)
	n.sendAcked(1, "c", inAMinute, scheduleID)
	if removed, err := n.at(1).CancelID(t.Context(), "reminder-7", true); removed != 1 || err != nil {
		t.Fatal(removed, err)
	}
	n.advance(time.Minute)
	n.wantAll("a", "b")
	if void := n.voidJobs(true); !slices.Equal(void, []string{"b"}) {
		t.Errorf("the cancelled jobs are %q", void)
	}
}

func TestTheIDsOfJobsStayWithinTheirBudget(t *testing.T) {
	n := startNode(t)
	err := n.Manager.Close()
	if err != nil {
		t.Fatal(err)
	}
	n.Manager, err = Open(Options{
		DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, ServesQueues: true,
		ScheduleLimits: timer.Limits{Entries: 64, AheadBytes: 4096, FlightBytes: 4096, Unapplied: 16, JobIDBytes: 1},
	})
	if err != nil {
		t.Fatal(err)
	}
	n.sendAcked(0, "a", dueNow, scheduleID)
	if s := n.at(0).Schedule(); !s.MayHaveJob([]byte("any other"), staging.HashIDString("any other")) {
		t.Error("the filter was kept")
	}
	n.sendAcked(0, "", cancel)
	n.wantVoid("a")
	for floor, want := range map[batch.Offset]bool{0: true, 1: false} {
		s := n.at(0).Schedule()
		s.BeginFloor()(timer.Floor{Offset: floor})
		if s.HasTooManyJobs() != want {
			t.Errorf("at floor %d, too many jobs: %v", floor, !want)
		}
	}
}
