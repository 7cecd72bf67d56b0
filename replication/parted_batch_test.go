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

// staged appends a batch of which only the staged part gets there, and makes that durable.
func (n *node) staged(b batch.Batch) {
	n.t.Helper()
	if _, err := n.try(b, nil); !errors.Is(err, errGate) {
		n.t.Fatalf("the plain part did not wait for the staged one: %v", err)
	}
	if err := n.CommitOnce(); err != nil {
		n.t.Fatal(err)
	}
}

// TestACrashBetweenTheParts: the producer sends the batch again, and gets what is missing, once.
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
			_ = n.fs.Remove(n.fs.PathJoin(n.folder(), datadir.ProducerSnapshot)) // if there is one
			if err := n.fs.RemoveAll("/data/index"); err != nil {
				n.t.Fatal(err)
			}
			n.open()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			b := n.batch(5, 0, rec{value: "a"}, rec{"soon", at(1000)}, rec{value: "b"}, rec{"later", at(2000)})
			n.staged(b)
			n.wantValues()
			crash(n)
			if _, err := n.try(n.batch(5, 4, rec{value: "c"}), nil); !errors.Is(err, producers.ErrOutOfOrderSequence) {
				t.Fatalf("the next batch overtakes half of this one: %v", err)
			}
			n.clock.Advance(time.Second)
			n.idle()
			n.wantAck(n.whole(b), -1)
			n.wantValues("soon", "a", "b")
			n.powerCut()
			n.wantAck(n.whole(b), -1)
			n.wantAck(n.whole(n.batch(5, 4, rec{value: "c"})), 3)
			n.clock.Advance(time.Second)
			n.idle()
			n.wantValues("soon", "a", "b", "c", "later")
		})
	}
}

// TestADelayCountsFromThePartThatWasTaken: the retry that brings the plain part does not put it off.
func TestADelayCountsFromThePartThatWasTaken(t *testing.T) {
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
	n.staged(b)
	n.clock.Advance(6 * time.Second)
	n.wantAck(n.whole(b), -1)
	n.clock.Advance(4*time.Second - time.Millisecond)
	n.idle()
	n.wantValues("plain")
	n.clock.Advance(time.Millisecond)
	n.idle()
	n.wantValues("plain", "later")
}

// TestCleaningKeepsWhatThePlainPartLacks: the staged part goes on saying which records are not to
// come when those have been delivered, and the staging log was cleaned of them.
func TestCleaningKeepsWhatThePlainPartLacks(t *testing.T) {
	n := startNode(t)
	b := n.batch(5, 0, rec{"soon", at(1000)}, rec{value: "plain"}, rec{"later", at(3_600_000)}, rec{"now", at(0)})
	n.staged(b)
	n.clock.Advance(time.Second)
	n.idle()
	for i := range 60 { // They fill some segments.
		n.append(n.batch(6, batch.Sequence(i), rec{strings.Repeat("x", 1000), at(1)}))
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
	n.whole(b)
	came := map[string]int{}
	for _, value := range n.values() {
		came[value]++
	}
	if came["soon"] != 1 || came["now"] != 1 || came["plain"] != 1 || came["later"] != 0 {
		t.Fatalf("came %d, %d, %d and %d times", came["soon"], came["now"], came["plain"], came["later"])
	}
}

// TestOneCommitWithoutAProducerID: nothing can be completed by a retry, so nothing is waited for.
func TestOneCommitWithoutAProducerID(t *testing.T) {
	n := startNode(t)
	ack, err := n.try(n.batch(-1, 0, rec{value: "a"}, rec{"later", at(1000)}, rec{value: "b"}), nil)
	if err != nil {
		t.Fatal(err)
	}
	if ack.IsDone() {
		t.Fatal("answered before it is durable")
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

// TestMessageIDsOfBothParts: an id is where its record is. What a crash has taken can be sent again,
// by whomever, and what was sent by another meanwhile is not taken twice.
func TestMessageIDsOfBothParts(t *testing.T) {
	for _, again := range []string{"same producer", "another one", "both"} {
		t.Run(again, func(t *testing.T) {
			n := startNode(t)
			with := func(id batch.ProducerID, values ...string) batch.Batch {
				b := n.known(values...)
				binary.BigEndian.PutUint64(b[43:], uint64(id)) // log/FORMAT.md has the places
				clear(b[51:57])                                // epoch and sequence
				b.SealCRC()
				return b
			}
			b := with(5, "a", "b!", "c")
			n.staged(b)
			n.powerCut()
			want := []string{"a", "c"}
			if again != "same producer" {
				n.whole(n.known("a", "b", "c"))
			}
			if again != "another one" {
				n.wantAck(n.whole(b), -1)
				n.powerCut()
				n.wantAck(n.whole(b), -1)
				n.whole(n.batch(5, 3, rec{value: "next"}))
				want = append(want, "next")
			}
			n.whole(n.known("a", "b", "c"))
			n.wantValues(want...)
			n.clock.Advance(time.Minute)
			n.idle()
			n.wantValues(append(want, "b!")...)
		})
	}
}

// TestPlainPartsAreAsTheTopicSays: its codec, its timestamps, and nothing added to the records.
func TestPlainPartsAreAsTheTopicSays(t *testing.T) {
	n := limited(t, metadata.ConfigCompressionType, "zstd", metadata.ConfigTimestampType, "LogAppendTime")
	b := n.batch(5, 0, rec{value: "a"}, rec{"later", at(1000)}, rec{value: "b"})
	n.clock.Advance(5 * time.Millisecond)
	n.whole(b)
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

// TestTheClockStepsBackBetweenTheParts: what was due when the batch was accepted has the time of that.
// All of the batch is in the partition log then, so it has an offset, also for a retry after a crash.
func TestTheClockStepsBackBetweenTheParts(t *testing.T) {
	for _, crash := range []bool{false, true} {
		n := startNode(t)
		accepted := n.clock.Now()
		b := stamped(t, accepted.Add(-time.Minute), 5, 0, rec{value: "a"}, rec{"now", at(0)})
		n.staged(b)
		if crash {
			if err := n.CheckpointAll(); err != nil { // The producer snapshot knows half a batch.
				t.Fatal(err)
			}
			n.powerCut()
		}
		n.clock.Set(accepted.Add(-time.Second))
		n.wantAck(n.whole(b), 0)
		n.powerCut()
		n.wantAck(n.whole(b), 0)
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

// TestRecordsDueAtOnceKeepTheirPlace: they are deliveries, and stand where they were sent. One that
// has a name is delivered by the schedule, before the plain ones.
func TestRecordsDueAtOnceKeepTheirPlace(t *testing.T) {
	for _, id := range []batch.ProducerID{5, -1} {
		n := startNode(t)
		n.restart() // as leader epoch 1
		b := n.batch(id, 0, rec{value: "a"}, rec{"past", at(-10)}, rec{value: "b"}, rec{"now", at(0)},
			rec{"later", at(10)})
		n.wantAck(n.whole(b), -1)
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
