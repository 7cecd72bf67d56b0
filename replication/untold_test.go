package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// startTelling is startWide with two partitions and with all goroutines, whose clock stands still.
func startTelling(t *testing.T, disk vfs.FS, mode log.Mode) *node {
	t.Helper()
	n := &node{t: t, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	m, err := Open(Options{
		DataDir: "/data", FS: disk, Clock: n.clock, FsyncMode: mode, FsyncInterval: time.Hour,
		OnFailure: func(err error) { t.Errorf("the data directory was given up: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	n.topic, err = m.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// wantAnswer waits for an ack.
func (n *node) wantAnswer(ack *progress.Ack) {
	n.t.Helper()
	ctx, stop := context.WithTimeout(n.t.Context(), 20*time.Second)
	defer stop()
	select {
	case <-ack.Done():
	case <-ctx.Done():
		n.t.Fatal("the order has no answer")
	}
	if _, err := ack.Result(); err != nil {
		n.t.Errorf("the order was refused: %v", err)
	}
}

// TestAPartitionThatEndsWhileItIsTold: one goes out of service before it has durably heard
// that another one has its name. That is no fault of the data directory, and the order is answered.
func TestAPartitionThatEndsWhileItIsTold(t *testing.T) {
	disk := vfs.NewFaulty(vfs.NewCrash(1))
	n := startTelling(t, disk, log.Batch)
	n.wantAnswer(n.sendTo(0, "old", inAMinute, named))
	told, syncs := n.at(0), make(chan struct{})
	t.Cleanup(func() { close(syncs) })
	before := partition.NewProbe(told).Log(progress.Staging).End()
	disk.Add(vfs.Fault{Op: vfs.OpSync, Glob: "*.journal", Before: func(string) {
		if partition.NewProbe(told).Log(progress.Staging).End() > before {
			<-syncs // It has its command, which is not durable.
		}
	}})
	ack := n.sendTo(1, "new", inAMinute, named)
	for partition.NewProbe(told).Log(progress.Staging).End() == before {
		runtime.Gosched()
	}
	takeOffline(told)
	n.wantAnswer(ack)
}

// TestNobodyWaitsForAnIntervalToBeTold: in periodic mode one goroutine tells all partitions, and an
// interval for each of them would be too long for their producers.
func TestNobodyWaitsForAnIntervalToBeTold(t *testing.T) {
	n := startTelling(t, vfs.NewCrash(1), log.Periodic)
	n.wantAnswer(n.sendTo(0, "old", inAMinute, named))
	n.wantAnswer(n.sendTo(1, "new", inAMinute, named))
}

// TestNobodyIsToldOfWhatAPowerCutMayTake: in periodic mode the high watermark has passed a record that
// is not on the disk yet. If it were told, a power cut could leave neither it nor the old one.
func TestNobodyIsToldOfWhatAPowerCutMayTake(t *testing.T) {
	n := &node{t: t, fs: vfs.NewCrash(1), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	m, err := Open(Options{
		DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, FsyncMode: log.Periodic,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.Manager = m
	n.topic, err = m.CreateTopic(TopicSpec{Name: "wide", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.sentTo(0, "old", inAMinute, named)
	n.sendTo(1, "new", inAMinute, named)
	if ready := partition.NewProbe(n.at(1)).ReadyToTell(); ready != 0 {
		t.Errorf("%d batches would be told that are not durable", ready)
	}
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if ready := partition.NewProbe(n.at(1)).ReadyToTell(); ready != 1 {
		t.Errorf("%d batches would be told, want the one that is durable", ready)
	}
	n.idle()
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("new")
}

// TestARetryWaitsUntilOthersWereTold: a start has found a full disk, and could not tell another
// partition that its record was replaced. The producer, which has no answer, sends the new one again.
func TestARetryWaitsUntilOthersWereTold(t *testing.T) {
	n := startWide(t, 2)
	n.sentTo(0, "old", inAMinute, named)
	b := n.headed(5, 0, headers(batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1m"))
	b = reissued(b, 0, b.Attributes()&^batch.AttrTransactional)
	send := func() *progress.Ack {
		ack, err := n.at(1).Append(t.Context(), slices.Clone(b), partition.AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return ack
	}
	send()
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	n.powerCut()
	p := n.at(1)
	if err := partition.NewProbe(p).ForgetTold(); err != nil || partition.NewProbe(p).ReadyToTell() != 1 {
		t.Fatalf("%d batches are not told: %v", partition.NewProbe(p).ReadyToTell(), err)
	}
	ack := send()
	if ack.IsDone() {
		t.Error("the retry is answered, and the old record may still come")
	}
	n.teller.want(p)
	n.idle()
	if !ack.IsDone() {
		t.Error("the retry has no answer")
	}
}

// TestCleaningGoesOnWhileAnIDIsTold: where ids are taken all the time, some partition is always yet to
// hear of one. What lies before that in the staging log must go all the same, and that must stay.
func TestCleaningGoesOnWhileAnIDIsTold(t *testing.T) {
	n := startWide(t, 2)
	for range 60 { // They fill some segments.
		n.sentTo(1, strings.Repeat("x", 1000), "chronos-schedule-delay=1")
		n.clock.Advance(time.Millisecond)
		n.idle()
	}
	n.sentTo(0, "old", inAMinute, named)
	n.sendTo(1, "new", inAMinute, named)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	before := partition.NewProbe(n.at(1)).Log(progress.Staging).Size()
	n.CleanStaging()
	if after := partition.NewProbe(n.at(1)).Log(progress.Staging).Size(); after > before/2 {
		t.Errorf("%d bytes of %d are left", after, before)
	}
	n.powerCut()
	n.clock.Advance(time.Minute)
	n.idle()
	if got := n.all(); !slices.Contains(got, "new") || slices.Contains(got, "old") {
		t.Errorf("of the old and the new record, consumers see %q", got[:2])
	}
}

// TestATransactionTakesANameInItsTopic cuts the power behind each step of a commit that takes the id of
// a record in another partition. The coordinator repeats its marker, and one record comes.
func TestATransactionTakesANameInItsTopic(t *testing.T) {
	for steps := range 10 {
		t.Run(fmt.Sprintf("%d steps", steps), func(t *testing.T) {
			n := startWide(t, 2)
			n.sentTo(1, "old", inAMinute, named)
			n.inTxn(n.headed(5, 0, headers(
				batch.HeaderScheduleID, "reminder-7", batch.HeaderScheduleDelay, "1m")))
			n.idle()
			ack := n.end(5, 0, true)
			for i := range steps {
				n.step(i)
			}
			answered := ack.IsDone()
			n.powerCut()
			if !answered {
				n.end(5, 0, true)
			}
			n.idle()
			n.clock.Advance(time.Minute)
			n.idle()
			if got := n.all(); !slices.Contains(got, "5.0") || slices.Contains(got, "old") {
				t.Errorf("answered: %v, consumers see %q", answered, got)
			}
		})
	}
}

// TestAMessageIDOfATransactionHoldsInItsTopic: another partition refuses it until the transaction has
// ended, drops it if that has committed, and takes it otherwise.
func TestAMessageIDOfATransactionHoldsInItsTopic(t *testing.T) {
	for _, commit := range []bool{true, false} {
		t.Run(fmt.Sprintf("commit=%v", commit), func(t *testing.T) {
			n := startWide(t, 2)
			n.inTxn(n.headed(5, 0, headers(batch.HeaderMessageID, "m-1")))
			n.idle()
			n.powerCut()
			_, err := n.at(1).Append(t.Context(), n.record("again", known), partition.AppendOptions{})
			if !errors.Is(err, partition.ErrMessageIDClaimed) {
				t.Fatalf("in an open transaction: %v", err)
			}
			n.end(5, 0, commit)
			n.idle()
			n.powerCut()
			n.sentTo(1, "again", known)
			if came := slices.Contains(n.all(), "again"); came == commit {
				t.Errorf("the record was stored: %v", came)
			}
		})
	}
}

// TestARepetitionWaitsUntilOthersWereTold: a cancel that is dropped for its message id has no answer
// while the record that its original ends can still come.
func TestARepetitionWaitsUntilOthersWereTold(t *testing.T) {
	n := startWide(t, 2)
	n.sentTo(0, "old", inAMinute, named)
	n.sendTo(1, "", cancel, known)
	again := n.sendTo(1, "", cancel, known)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if again.IsDone() {
		t.Fatal("it is answered before the other partition has heard of the cancel")
	}
	n.idle()
	if !again.IsDone() {
		t.Error("it has no answer")
	}
}

// TestARepetitionElsewhereWaitsUntilOthersWereTold is the same for one in a third partition.
func TestARepetitionElsewhereWaitsUntilOthersWereTold(t *testing.T) {
	n := startWide(t, 3)
	n.sentTo(0, "old", inAMinute, named)
	first := n.sendTo(1, "", cancel, known)
	again := n.sendTo(2, "", cancel, known)
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	if again.IsDone() && !first.IsDone() {
		t.Fatal("it is answered before its original")
	}
	n.idle()
	if !again.IsDone() {
		t.Error("it has no answer")
	}
}

func TestANameIsToldOfAPartitionThatIsOffline(t *testing.T) {
	n := startWide(t, 2)
	n.sentTo(0, "old", inAMinute, named)
	takeOffline(n.at(0))
	for _, sent := range [][]string{{cancel}, {named, inAMinute}, {known}} {
		notes := n.sentTo(1, "new", sent...).Notes
		if len(notes) != 1 || !strings.Contains(notes[0], "partition 0 of the topic is offline") {
			t.Errorf("%s has the notes %q", sent, notes)
		}
	}
}
