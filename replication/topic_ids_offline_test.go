package replication

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// wantRefusedIDs expects a partition to refuse a record because of an offline one.
func (n *node) wantRefusedIDs(index, offline int32, headers ...string) {
	n.t.Helper()
	_, err := n.at(index).Append(n.t.Context(), n.record("refused", headers...), partition.AppendOptions{})
	if !partition.IsTransient(err) || !strings.Contains(err.Error(), fmt.Sprintf("partition %d is offline", offline)) {
		n.t.Errorf("a record with %s gives %v", headers, err)
	}
}

func TestIDsAreRefusedWhileAPartitionIsOffline(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	takeOffline(n.at(0))
	for _, sent := range [][]string{{cancel}, {scheduleID, inAMinute}, {scheduleID, everyMinute}, {messageID}} {
		n.wantRefusedIDs(1, 0, sent...)
	}
	if _, err := n.at(1).CancelID(t.Context(), "reminder-7", false); !errors.Is(err, partition.ErrSiblingOffline) {
		t.Errorf("an operator's cancellation gives %v", err)
	}
	n.sendAcked(1, "plain")
	n.sendAcked(1, "delayed", inAMinute)
	n.restart()
	n.sendAcked(1, "new", inAMinute, scheduleID)
	n.advance(time.Minute)
	n.wantAll("delayed", "new", "plain")
}

func TestAPropagationWaitsForTheReturnOfItsPartition(t *testing.T) {
	n := startWide(t, 3)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendAcked(2, "other", inAMinute, "chronos-schedule-id=other")
	lost, reached := n.sendTo(1, "new", inAMinute, scheduleID), n.sendTo(1, "", "chronos-schedule-cancel=other")
	takeOffline(n.at(0))
	n.idle()
	healthy := partition.NewProbe(n.at(2)).Log(progress.Staging)
	end := healthy.End()
	n.sendAcked(1, "plain")
	if lost.IsDone() || reached.IsDone() || healthy.End() != end {
		t.Errorf("acknowledged: %t and %t; the retries have appended %d commands to a healthy partition",
			lost.IsDone(), reached.IsDone(), healthy.End()-end)
	}
	n.clock.Advance(time.Minute)
	n.restart()
	n.idle()
	n.wantAll("new", "plain")
}

func TestACommitWaitsForTheReturnOfAPartition(t *testing.T) {
	for name, stageOld := range map[string]func(*node){
		"pending": func(n *node) { n.sendAcked(0, "old", inAMinute, scheduleID) },
		"earlier in the transaction": func(n *node) {
			n.stageInTxn(0, 0, batch.HeaderScheduleDelay, "1m", batch.HeaderScheduleID, "reminder-7")
		},
	} {
		n := startWide(t, 2)
		stageOld(n)
		n.stageInTxn(1, 0, batch.HeaderScheduleCancel, "reminder-7")
		takeOffline(n.at(0))
		_, err := n.at(1).EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: true})
		if !errors.Is(err, partition.ErrSiblingOffline) {
			t.Errorf("%s: the commit gives %v", name, err)
		}
		n.restart()
		n.commitIn(1, 0)
		n.idle()
		if pending := n.Metrics().Pending; pending != 0 {
			t.Errorf("%s: %d records are pending after the commit", name, pending)
		}
	}
}
