package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// stageFirstPart appends and commits only the staged part of a split batch, which holds its
// scheduled records.
func (n *node) stageFirstPart(b batch.Batch) {
	n.t.Helper()
	if _, err := n.try(b, nil); !errors.Is(err, errGate) {
		n.t.Fatalf("the plain part did not wait for the staged one: %v", err)
	}
	if err := n.CommitOnce(); err != nil {
		n.t.Fatal(err)
	}
}

// TestACrashBetweenTheParts checks that the producer's retry appends the missing plain part exactly
// once.
func TestACrashBetweenTheParts(t *testing.T) {
	for name, crash := range map[string]func(n *node){
		"none": func(*node) {},
		"power cut": func(n *node) {
			n.powerCut()
		},
		"power cut after a checkpoint": func(n *node) {
			if err := n.CheckpointAll(); err != nil {
				n.t.Fatal(err)
			}
			n.powerCut()
		},
		"no index, no producer snapshot": func(n *node) {
			n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
			_ = n.fs.Remove(n.fs.PathJoin(n.partDir(), datadir.ProducerSnapshot)) // if there is one
			if err := n.fs.RemoveAll("/data/index"); err != nil {
				n.t.Fatal(err)
			}
			n.open()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			b := n.batch(5, 0, rec{value: "a"}, rec{"soon", new(1000)}, rec{value: "b"}, rec{"later", new(2000)})
			n.stageFirstPart(b)
			n.wantValues()
			crash(n)
			if _, err := n.try(n.batch(5, 4, rec{value: "c"}), nil); !errors.Is(err, producers.ErrOutOfOrderSequence) {
				t.Fatalf("the next batch overtakes half of this one: %v", err)
			}
			n.clock.Advance(time.Second)
			n.idle()
			n.wantAck(n.appendAcked(b), -1)
			n.wantValues("soon", "a", "b")
			n.powerCut()
			n.wantAck(n.appendAcked(b), -1)
			n.wantAck(n.appendAcked(n.batch(5, 4, rec{value: "c"})), 3)
			n.clock.Advance(time.Second)
			n.idle()
			n.wantValues("soon", "a", "b", "c", "later")
		})
	}
}

// TestDelayCountsFromStagedPart checks that the retry that appends the plain part does not restart
// the delay.
func TestDelayCountsFromStagedPart(t *testing.T) {
	n := startNode(t)
	now := clock.ToMs(n.clock.Now())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now, ProducerID: 5})
	delay := []batch.Header{{Key: batch.HeaderScheduleDelay, Value: []byte("10s")}}
	err := errors.Join(
		builder.Append(batch.RecordFields{TimestampMs: now, Value: []byte("later"), Headers: delay}),
		builder.Append(batch.RecordFields{TimestampMs: now, Value: []byte("plain")}))
	b, buildErr := builder.Build(nil)
	if err := errors.Join(err, buildErr); err != nil {
		t.Fatal(err)
	}
	n.stageFirstPart(b)
	n.clock.Advance(6 * time.Second)
	n.wantAck(n.appendAcked(b), -1)
	n.clock.Advance(4*time.Second - time.Millisecond)
	n.idle()
	n.wantValues("plain")
	n.clock.Advance(time.Millisecond)
	n.idle()
	n.wantValues("plain", "later")
}

// TestCleaningKeepsSplitBatchPlaceholders checks that a retry still excludes the staged records
// from the plain part, after they have been delivered and cleaned.
func TestCleaningKeepsSplitBatchPlaceholders(t *testing.T) {
	n := startNode(t)
	b := n.batch(5, 0, rec{"soon", new(1000)}, rec{value: "plain"}, rec{"later", new(3_600_000)}, rec{"now", new(0)})
	n.stageFirstPart(b)
	n.clock.Advance(time.Second)
	n.idle()
	for i := range 60 { // Fill several segments.
		n.append(n.batch(6, batch.Sequence(i), rec{strings.Repeat("x", 1000), new(1)}))
		n.clock.Advance(time.Millisecond)
		n.idle()
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	before := n.part().Stats().Staging.Bytes
	n.CleanStaging()
	if after := n.part().Stats().Staging.Bytes; after > before/2 {
		t.Fatalf("%d bytes of %d are left, so the test shows nothing", after, before)
	}
	n.powerCut()
	n.appendAcked(b)
	delivered := map[string]int{}
	for _, value := range n.values() {
		delivered[value]++
	}
	if delivered["soon"] != 1 || delivered["now"] != 1 || delivered["plain"] != 1 || delivered["later"] != 0 {
		t.Fatalf("the records appear %d, %d, %d and %d times", delivered["soon"], delivered["now"], delivered["plain"],
			delivered["later"])
	}
}

// TestOneCommitWithoutAProducerID checks that both parts share one commit, because no retry could
// complete such a batch.
func TestOneCommitWithoutAProducerID(t *testing.T) {
	n := startNode(t)
	ack, err := n.try(n.batch(-1, 0, rec{value: "a"}, rec{"later", new(1000)}, rec{value: "b"}), nil)
	if err != nil {
		t.Fatal(err)
	}
	if ack.IsDone() {
		t.Fatal("acknowledged before it is durable")
	}
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	n.wantAck(ack, -1)
	n.wantValues("a", "b")
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("a", "b", "later")
}

// TestMessageIDsOfBothParts checks that an ID takes effect with its own record. Any producer may
// resend the part that a crash lost, and each record is stored once.
func TestMessageIDsOfBothParts(t *testing.T) {
	for _, again := range []string{"same producer", "another one", "both"} {
		t.Run(again, func(t *testing.T) {
			n := startNode(t)
			with := func(id batch.ProducerID, values ...string) batch.Batch {
				b := n.withIDs(values...)
				binary.BigEndian.PutUint64(b[43:], uint64(id)) // producer ID; see log/FORMAT.md
				clear(b[51:57])                                // epoch and sequence
				b.SealCRC()
				return b
			}
			b := with(5, "a", "b!", "c")
			n.stageFirstPart(b)
			n.powerCut()
			want := []string{"a", "c"}
			if again != "same producer" {
				n.appendAcked(n.withIDs("a", "b", "c"))
			}
			if again != "another one" {
				n.wantAck(n.appendAcked(b), -1)
				n.powerCut()
				n.wantAck(n.appendAcked(b), -1)
				n.appendAcked(n.batch(5, 3, rec{value: "next"}))
				want = append(want, "next")
			}
			n.appendAcked(n.withIDs("a", "b", "c"))
			n.wantValues(want...)
			n.clock.Advance(time.Minute)
			n.idle()
			n.wantValues(append(want, "b!")...)
		})
	}
}

// TestPlainPartFollowsTopicConfig checks the codec and the timestamps, and that no header is added.
func TestPlainPartFollowsTopicConfig(t *testing.T) {
	n := startWithConfigs(t, metadata.ConfigCompressionType, "zstd", metadata.ConfigTimestampType, "LogAppendTime")
	b := n.batch(5, 0, rec{value: "a"}, rec{"later", new(1000)}, rec{value: "b"})
	n.clock.Advance(5 * time.Millisecond)
	n.appendAcked(b)
	err := n.part().ReadAll(0, func(b batch.Batch) error {
		r, err := batch.NewReader(b, 1<<20)
		if err != nil {
			return err
		}
		defer r.Close()
		rec, _, err := r.Next()
		got := fmt.Sprint(b.Codec(), b.TimestampType(), b.MaxTimestamp(), b.Count(), b.ProducerID(), rec.Headers.Count)
		want := fmt.Sprint(compression.Zstd, batch.LogAppendTime, n.clock.Now().UnixMilli(), 2, 5, 0)
		if got != want {
			t.Errorf("the plain part is %s, want %s", got, want)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestTheClockStepsBackBetweenTheParts checks that a due-now record keeps the time of acceptance.
// The entire batch is in the partition log, so it gets an offset, even on a retry after a crash.
func TestTheClockStepsBackBetweenTheParts(t *testing.T) {
	for _, crash := range []bool{false, true} {
		n := startNode(t)
		accepted := n.clock.Now()
		b := stamped(t, accepted.Add(-time.Minute), 5, 0, rec{value: "a"}, rec{"now", new(0)})
		n.stageFirstPart(b)
		if crash {
			if err := n.CheckpointAll(); err != nil { // The producer snapshot has an incomplete batch.
				t.Fatal(err)
			}
			n.powerCut()
		}
		n.clock.Set(accepted.Add(-time.Second))
		n.wantAck(n.appendAcked(b), 0)
		n.powerCut()
		n.wantAck(n.appendAcked(b), 0)
		n.wantValues("a", "now")
		err := n.part().ReadAll(0, func(b batch.Batch) error {
			if got, want := int64(b.MaxTimestamp()), accepted.UnixMilli(); got != want {
				t.Errorf("the greatest timestamp is %d, want %d", got, want)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestDueNowRecordsKeepTheirOrder checks that due-now records get the headers of a delivery, and
// stay in order among the plain records.
func TestDueNowRecordsKeepTheirOrder(t *testing.T) {
	for _, id := range []batch.ProducerID{5, -1} {
		n := startNode(t)
		n.restart() // Raise the leader epoch to 1.
		b := n.batch(id, 0, rec{value: "a"}, rec{"past", new(-10)}, rec{value: "b"}, rec{"now", new(0)},
			rec{"later", new(10)})
		n.wantAck(n.appendAcked(b), -1)
		n.wantValues("a", "past", "b", "now")
		var got []string
		err := n.part().ReadAll(0, func(b batch.Batch) error {
			r, err := batch.NewReader(b, 1<<20)
			if err != nil {
				return err
			}
			defer r.Close()
			for rec, ok, err := r.Next(); ok || err != nil; rec, ok, err = r.Next() {
				if err != nil {
					return err
				}
				if err := rec.EachHeader(func(key, value []byte) bool {
					got = append(got, fmt.Sprintf("%s: %s=%s", rec.Value, key, value))
					return true
				}); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		now := n.clock.Now().UnixMilli()
		want := []string{
			fmt.Sprintf("past: chronos-scheduled-for=%d", now-10), fmt.Sprintf("past: chronos-created-at=%d", now),
			"past: chronos-position=1.1.0",
			fmt.Sprintf("now: chronos-scheduled-for=%d", now), fmt.Sprintf("now: chronos-created-at=%d", now),
			"now: chronos-position=1.3.0",
		}
		if !slices.Equal(got, want) {
			t.Errorf("headers are %q, want %q", got, want)
		}
	}
}
