package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// operations converts words to the lines of records with one schedule ID. A record is due at once
// if its word is a number, and in an hour if that begins with "later". "x" is a cancellation, and
// "cron" recurs, but not within a test. "over" is a declaration whose end has passed.
func operations(words string) (lines []string) {
	for word := range strings.FieldsSeq(words) {
		switch {
		case word == "x":
			lines = append(lines, "x schedule-cancel=a")
		case word == "cron":
			lines = append(lines, "cron schedule-id=a schedule-every=24h")
		case word == "over":
			lines = append(lines, "over schedule-id=a schedule-every=24h schedule-until=1000000000000")
		case strings.HasPrefix(word, "later"):
			lines = append(lines, word+" schedule-id=a schedule-delay=1h")
		default:
			lines = append(lines, word+" schedule-id=a")
		}
	}
	return lines
}

// batching is a way in which a client sends records to a topic of two partitions.
type batching struct {
	size             int // records in a batch
	isTxn, alternate bool
	between          func(*node) // may be nil
}

var batchings = map[string]batching{
	"acknowledged":           {size: 1, between: (*node).idle},
	"one batch":              {size: 100},
	"pipelined":              {size: 1},
	"pipelined pairs":        {size: 2},
	"two partitions":         {size: 1, alternate: true},
	"pairs in two":           {size: 2, alternate: true},
	"one transactional":      {size: 100, isTxn: true},
	"transaction":            {size: 1, isTxn: true},
	"transaction in two":     {size: 1, isTxn: true, alternate: true},
	"power cuts":             {size: 1, between: (*node).cutAfterCommit},
	"power cuts, two":        {size: 1, alternate: true, between: (*node).cutAfterCommit},
	"power cuts after pairs": {size: 2, between: (*node).cutAfterCommit},
}

func (n *node) cutAfterCommit() {
	n.noError(n.CommitOnce())
	n.powerCut()
}

func (n *node) sendAs(way batching, lines []string) {
	n.t.Helper()
	var index int32
	var sent [2]batch.Sequence
	for some := range slices.Chunk(lines, way.size) {
		o := batch.BuilderOptions{ProducerID: 5, BaseSequence: sent[index]}
		if way.isTxn {
			o.Attributes = batch.AttrTransactional
		}
		_, err := n.at(index).Append(n.t.Context(), n.lines(o, some...), partition.AppendOptions{Transactional: way.isTxn})
		n.noError(err)
		sent[index] += batch.Sequence(len(some))
		if way.between != nil {
			way.between(n)
		}
		if way.alternate {
			index = 1 - index
		}
	}
	if way.isTxn {
		n.idle()
		n.commitIn(1, 0)
	}
	n.idle()
}

// jobs returns the sorted values of the records that a queue runs.
func (n *node) jobs(isUnique bool) string {
	void := n.voidJobs(isUnique)
	return strings.Join(slices.DeleteFunc(n.all(), func(v string) bool { return slices.Contains(void, v) }), " ")
}

func TestBatchingDecidesNoOutcome(t *testing.T) {
	// A unique queue gets all of these jobs, and keeps the first.
	for _, c := range []struct{ sent, jobs, replacing string }{
		{"1 2 3", "1 2 3", "3"},
		{"later 1 2", "1 2", "2"},
		{"1 later1 later2", "1 later2", "later2"},
		{"1 2 later 3 4", "1 2 3 4", "4"},
		{"1 2 x", "", ""},
		{"1 x 2 3", "2 3", "3"},
		{"1 2 cron", "1 2", "2"},
		{"1 2 3 cron", "1 2 3", "3"},
		{"1 cron 2 cron", "1 2", "2"},
		{"1 over", "1", "1"},
		{"1 2 3 over", "1 2 3", "3"},
		{"1 2 cron over", "1 2", "2"},
		{"1 over 2 over", "1 2", "2"},
	} {
		for name, way := range batchings {
			t.Run(c.sent+"/"+name, func(t *testing.T) {
				n := startQueued(t, 2)
				n.sendAcked(0, "", "chronos-schedule-cancel=none")
				n.sendAcked(1, "", "chronos-schedule-cancel=none")
				n.setFloor(noneFinished)
				n.sendAs(way, operations(c.sent))
				n.advance(2 * time.Hour)
				if got, unique := n.jobs(false), n.jobs(true); got != c.replacing || unique != c.jobs {
					t.Errorf("the jobs are %q and %q, want %q and %q", got, unique, c.replacing, c.jobs)
				}
			})
		}
	}
}

func TestADueRecordReplacesJobsBeforeARecurringOneOfItsBatch(t *testing.T) {
	for _, partitions := range []int32{1, 2} {
		for _, name := range []string{"one batch", "one transactional", "power cuts after pairs"} {
			n := startQueued(t, partitions)
			for index := range partitions {
				n.sendAcked(index, "old", dueNow, "chronos-schedule-id=a")
			}
			n.setFloor(noneFinished)
			if way := batchings[name]; partitions > 1 || !way.isTxn { // sendAs commits in two partitions.
				n.sendAs(way, operations("1 cron"))
				n.cleanAll(noneFinished)
				n.loseIndex()
				n.open()
				n.wantVoid(slices.Repeat([]string{"old"}, int(partitions))...)
			}
		}
	}
}

func TestADueRecordIsPendingInAPausedTopic(t *testing.T) {
	for name, way := range batchings {
		t.Run(name, func(t *testing.T) {
			n := startWide(t, 2)
			n.noError(n.PauseTopic(t.Context(), n.topic.Name, true))
			n.sendAs(way, operations("1 2 3"))
			n.noError(n.PauseTopic(t.Context(), n.topic.Name, false))
			n.idle()
			n.wantAll("3")
		})
	}
}

// A producer that sends one ID again and again must not wait for a commit each time.
func TestDueRecordsWithOneIDShareACommit(t *testing.T) {
	n := startQueued(t, 1)
	for i := range 3 {
		_, err := n.try(n.lines(noProducer, operations(fmt.Sprint(i))...), nil)
		n.noError(err)
	}
	n.noError(n.CommitOnce())
	n.loseIndex()
	n.open()
	n.idle()
	n.wantValues("0", "1", "2")
	n.wantVoid("0", "1")
	n.eachRecord(n.at(0), func(r batch.Record) {
		if name := batch.ReadJobOptions(r).Name; string(name) != "a" {
			t.Errorf("job %s has the ID %q", r.Value, name)
		}
	})
	n.wantEvents("a", strings.TrimSpace(strings.Repeat("accepted/0 delivered/0 ", 3)))
}

func TestNoRecordIsDeliveredAfterItsCancellation(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		_, err := n.try(n.lines(noProducer, operations("1 2")...), nil)
		n.noError(err)
		n.sendTo(index, "x", "chronos-schedule-cancel=a")
		before := n.at(0).LogEnd()
		n.idle()
		if end := n.at(0).LogEnd(); end != before {
			t.Errorf("%d records follow a cancellation in partition %d", end-before, index)
		}
	}
}

func TestNoRecordIsDeliveredAfterItsCancellationInAPause(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		_, err := n.try(n.lines(noProducer, operations("1 2")...), nil)
		n.noError(err)
		n.noError(n.PauseTopic(t.Context(), n.topic.Name, true))
		n.sendAcked(index, "x", "chronos-schedule-cancel=a")
		before := n.at(0).LogEnd()
		n.noError(n.PauseTopic(t.Context(), n.topic.Name, false))
		n.idle()
		if end := n.at(0).LogEnd(); end != before {
			t.Errorf("%d records follow a cancellation in partition %d", end-before, index)
		}
	}
}

func TestATimeoutThatPassesBeforeItsCommitIsStillReplaced(t *testing.T) {
	n := startWide(t, 1)
	n.stageInTxn(0, 0, batch.HeaderScheduleID, "a", batch.HeaderScheduleDelay, "1s")
	n.stageInTxn(0, 1, batch.HeaderScheduleID, "a", batch.HeaderScheduleDelay, "1m")
	n.advance(2 * time.Second)
	n.commitIn(0)
	n.idle()
	n.wantAll()
	if left := n.list(pending.Filter{Topic: n.topic.Name, Partition: -1}, 10); len(left) != 1 {
		t.Errorf("pending: %+v", left)
	}
}

// The first run is ahead of record 1, and cannot be delivered while the edit holds it.
func TestAnEditDoesNotWaitForTheRunThatItHolds(t *testing.T) {
	const rule = " schedule-id=r schedule-every=1h schedule-ts=2001-01-01T00:00:07Z"
	n := startWide(t, 1)
	n.append(n.lines(noProducer, "old"+rule, "1 schedule-id=a"))
	n.appendAcked(n.lines(noProducer, "new"+rule, "2 schedule-id=a schedule-delay=1h"))
	n.advance(time.Hour)
	n.wantAll("1", "2", "new", "old")
}

// crashBeforeDelivery leaves a recovering partition 0 that has stored the records, but not
// delivered them.
func (n *node) crashBeforeDelivery(words string) {
	n.t.Helper()
	n.crashWithBacklog(func() { n.append(n.lines(noProducer, operations(words)...)) })
	n.wantAll()
}

// A retry would get an acknowledgement for the replaced record, and a transaction already has one.
func TestNoSuccessorReplacesADueRecordDuringARecovery(t *testing.T) {
	testenv.Slow(t)
	for _, isTxn := range []bool{false, true} {
		for index := range int32(2) {
			n := startWide(t, 2)
			n.crashBeforeDelivery("1")
			send := func(seq batch.Sequence, id string) {
				if !isTxn {
					n.sendTo(index, id, inAMinute, "chronos-schedule-id="+id)
					return
				}
				o := batch.BuilderOptions{ProducerID: 5, BaseSequence: seq, Attributes: batch.AttrTransactional}
				b := n.lines(o, id+" schedule-delay=1m schedule-id="+id)
				_, err := n.at(index).Append(t.Context(), b, partition.AppendOptions{Transactional: true})
				n.noError(err)
				n.commitIn(int(index))
			}
			send(0, "other")
			n.wantRecovering(true) // Other IDs do not wait.
			send(1, "a")
			n.idle()
			n.advance(time.Minute)
			n.wantAll("1", "a", "other")
		}
	}
}

func TestNoRecordIsDeliveredAfterItsCancellationDuringARecovery(t *testing.T) {
	testenv.Slow(t)
	for index := range int32(2) {
		n := startWide(t, 2)
		n.crashBeforeDelivery("1 2")
		n.sendTo(index, "x", "chronos-schedule-cancel=a")
		n.wantAll("1", "2")
	}
}

// The due record waits until the clock has caught up, and so does its successor.
func TestOtherIDsPassADueRecordAfterTheClockStepsBack(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		n.append(n.lines(noProducer, operations("1")...))
		n.noError(n.CommitOnce())
		n.clock.Set(n.clock.Now().Add(-10 * time.Second))
		n.powerCut()
		n.idle()
		n.wantAll()

		n.sendAcked(index, "other", inAMinute, "chronos-schedule-id=other")
		n.sendAcked(index, "x", "chronos-schedule-cancel=unknown")
		successor := n.record("a", inAMinute, "chronos-schedule-id=a")
		_, err := n.at(index).Append(t.Context(), slices.Clone(successor), partition.AppendOptions{})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the successor in partition %d has not waited: %v", index, err)
		}
		n.advance(10 * time.Second)
		n.sendAcked(index, "a", inAMinute, "chronos-schedule-id=a")
		n.advance(time.Minute)
		n.wantAll("1", "a", "other")
	}
}

// No consumer sees a record that its own batch or transaction cancels, and none misses a record
// that was acknowledged before its cancellation was sent.
func TestACancellationRacesOnlyWithAnUnacknowledgedRecord(t *testing.T) {
	for name, want := range map[string][]string{
		"one batch": nil, "one transactional": nil, "acknowledged": {"1"},
	} {
		n := startWide(t, 2)
		n.sendAs(batchings[name], operations("1 x"))
		n.wantAll(want...)
	}
}

// lines builds a batch with a record for each line, which has its value and then its headers.
func (n *node) lines(o batch.BuilderOptions, lines ...string) batch.Batch {
	n.t.Helper()
	o.BaseTimestamp = clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(o)
	for _, line := range lines {
		words := strings.Fields(line)
		f := batch.RecordFields{TimestampMs: o.BaseTimestamp, Value: []byte(words[0])}
		for _, h := range words[1:] {
			name, value, _ := strings.Cut(h, "=")
			f.Headers = append(f.Headers, batch.Header{Key: "chronos-" + name, Value: []byte(value)})
		}
		n.noError(b.Append(f))
	}
	built, err := b.Build(nil)
	n.noError(err)
	return built
}

var noProducer = batch.BuilderOptions{}.NoProducer()
