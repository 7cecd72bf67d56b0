package replication

import (
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// stagedOffsets counts the records and commands in the topic's staging logs.
func (n *node) stagedOffsets() (count batch.Offset) {
	for i := range n.topic.Partitions {
		count += partition.NewProbe(n.at(int32(i))).Log(progress.Staging).End()
	}
	return count
}

func (n *node) claimAll() {
	for i := range n.topic.Partitions {
		n.at(int32(i)).Schedule().LowerFloor(0)
	}
}

func (n *node) pauseAll(op staging.Op) {
	for i := range n.topic.Partitions {
		if _, err := n.at(int32(i)).Command(n.t.Context(), []staging.Command{{Op: op}}); err != nil {
			n.t.Fatal(err)
		}
	}
}

// losses has the ways in which a leader comes to lack the IDs of its jobs.
var losses = map[string]func(n *node){
	"none":      func(*node) {},
	"restart":   func(n *node) { n.restart(); n.setFloor(noneFinished) },
	"power cut": func(n *node) { n.powerCut(); n.setFloor(noneFinished) },
	"reset":     func(n *node) { n.setFloor(allFinished); n.claimAll() },
	"later group": func(n *node) {
		n.setFloor(noGroup)
		n.at(0).Schedule().ExpectJobs(1) // Without a group, a new job ends the filters.
		n.claimAll()
	},
}

func TestANewIDIsWrittenOnlyToItsPartition(t *testing.T) {
	const partitions, newIDs = 6, 20
	for name, lose := range losses {
		for _, isPaused := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", paused: ", isPaused), func(t *testing.T) {
				n := startQueued(t, partitions)
				for i := range int32(partitions) {
					n.sendAcked(i, fmt.Sprint("old-", i), dueNow, fmt.Sprint("chronos-schedule-id=old-", i))
				}
				if isPaused {
					n.pauseAll(staging.OpPause)
				}
				lose(n)
				n.idle()
				before := n.stagedOffsets()
				for i := range int32(newIDs) {
					n.sendAcked(i%partitions, "", inAMinute, fmt.Sprint("chronos-schedule-id=new-", i))
				}
				if writes, rows := n.stagedOffsets()-before, n.countRows(); writes != newIDs || rows != 0 {
					t.Errorf("%d new IDs take %d writes and %d rows", newIDs, writes, rows)
				}
				n.sendAcked(0, "", inAMinute, "chronos-schedule-id=old-0")
				n.sendAcked(0, "", "chronos-schedule-cancel=old-1")
				n.wantVoid("old-0", "old-1")
			})
		}
	}
}

func TestACancellationReachesAnExtraRunThatAPauseHolds(t *testing.T) {
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			n := startQueued(t, 1)
			n.sendAcked(0, "job", "chronos-schedule-every=1h", scheduleID)
			n.pauseAll(staging.OpPause)
			_, err := n.at(0).Append(t.Context(), n.record("extra", dueNow),
				partition.AppendOptions{ExtraRun: &staging.ExtraRun{ID: []byte("reminder-7")}})
			if err != nil {
				t.Fatal(err)
			}
			n.idle()
			lose(n)
			n.idle()
			n.setFloor(allFinished)
			n.sendAcked(0, "", cancel)
			n.pauseAll(staging.OpResume)
			n.idle()
			n.wantVoid("extra")
		})
	}
}

func TestARebuildFindsARedrivenJob(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "", inAMinute)
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer().ForOneShareGroup())
	err := builder.Append(batch.RecordFields{Value: []byte("redriven"), Headers: []batch.Header{
		{Key: batch.HeaderJobName, Value: []byte("reminder-7")}, {Key: batch.HeaderPosition, Value: []byte("0.0.0")},
	}})
	b, _ := builder.Build(nil)
	if err == nil {
		_, err = n.at(0).Append(t.Context(), b, partition.AppendOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.idle()
	losses["restart"](n)
	n.idle()
	n.sendAcked(0, "", cancel)
	n.wantVoid("redriven")
}

// The cutoff of another partition's cancellation is the position of the next batch.
func TestABaselineSeparatesTheEarlierCutoffsFromTheLaterOnes(t *testing.T) {
	for name, cancelIn := range doors {
		for index := range int32(2) {
			t.Run(fmt.Sprint(name, " ", index), func(t *testing.T) {
				n := startQueued(t, 2)
				n.sendAcked(0, "a", dueNow, scheduleID)
				obeys := func(baseline entry.Position) bool {
					c, err := n.at(0).Cutoffs([]byte("reminder-7"))
					if err != nil {
						t.Fatal(err)
					}
					return c.After(baseline) != entry.Cutoffs{}
				}
				before := n.at(0).Baseline()
				cancelIn(n, index)
				if after := n.at(0).Baseline(); !obeys(before) || obeys(after) {
					t.Errorf("obeyed from %s: %v, and from %s: %v", before, obeys(before), after, obeys(after))
				}
			})
		}
	}
}
