package replication

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// headersByValue returns the headers of each record that consumers see, keyed by the record's
// value.
func (n *node) headersByValue() map[string][]batch.Header {
	n.t.Helper()
	all := map[string][]batch.Header{}
	n.eachRecord(n.part(), func(r batch.Record) {
		var hs []batch.Header
		err := r.EachHeader(func(key, value []byte) bool {
			hs = append(hs, batch.Header{Key: string(key), Value: slices.Clone(value)})
			return true
		})
		if err != nil {
			n.t.Fatal(err)
		}
		all[string(r.Value)] = hs
	})
	return all
}

// forward builds a batch like an application that forwards the headers of consumed records. Record
// i has the headers of the record with the value from[i], and that value plus ".i". An entry "new
// X" gets the message ID X instead.
func (n *node) forward(o batch.BuilderOptions, from ...string) batch.Batch {
	n.t.Helper()
	read := n.headersByValue()
	o.BaseTimestamp = clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(o)
	for i, name := range from {
		hs, ok := read[name]
		if !ok && !strings.HasPrefix(name, "new ") {
			n.t.Fatalf("there is no record %q", name)
		}
		if id, isNew := strings.CutPrefix(name, "new "); isNew {
			hs = headers(batch.HeaderMessageID, id)
		}
		value := fmt.Appendf(nil, "%s.%d", name, i)
		if err := b.Append(batch.RecordFields{
			TimestampMs: o.BaseTimestamp, Key: value, Value: value, Headers: hs,
		}); err != nil {
			n.t.Fatal(err)
		}
	}
	built, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return built
}

// TestForwardedRecordsAreStored forwards a record with a message ID several times, to its own topic
// and to another. No forwarded record may be dropped, or register the ID, or extend the ID's
// lifetime.
func TestForwardedRecordsAreStored(t *testing.T) {
	for name, next := range map[string]func(n *node){
		"running":       (*node).idle,
		"power cut":     (*node).powerCut,
		"clean stop":    (*node).restart,
		"index is lost": func(n *node) { n.loseIndex(); n.open() },
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			first := n.topic
			second, err := n.CreateTopic(TopicSpec{Name: "words", Partitions: 1, ReplicationFactor: -1}, false)
			if err != nil {
				t.Fatal(err)
			}
			none := batch.BuilderOptions{}.NoProducer()
			n.sendIDs(0, "line")
			words := n.forward(none, "line", "line")
			mixed := n.forward(none, "line", "new a", "line")

			n.topic = second
			for i, b := range []batch.Batch{words, mixed, words} {
				ack := n.append(b)
				n.idle()
				n.wantAck(ack, batch.Offset([]int{0, 2, 5}[i]))
			}
			next(n)
			n.sendIDs(-1, "a") // This ID was new, not forwarded, so it is deduplicated.
			n.sendIDs(7, "line")
			n.sendIDs(-1, "line")
			n.wantValues("line.0", "line.1", "line.0", "new a.1", "line.2", "line.0", "line.1", "line")

			n.topic = first
			if err := n.CheckpointAll(); err != nil { // The checkpoint samples the append time.
				t.Fatal(err)
			}
			n.clock.Advance(6 * day)
			ack := n.append(mixed)
			n.idle()
			n.wantAck(ack, 1)
			next(n)
			n.sendIDs(-1, "line")
			n.clock.Advance(2 * day)
			n.sendIDs(4, "line")
			n.wantValues("line", "line.0", "new a.1", "line.2", "line")
		})
	}
}

// TestEveryDeliveryCanBeForwarded checks that a consumed record has the accepted header, whichever
// path took it to the partition log.
func TestEveryDeliveryCanBeForwarded(t *testing.T) {
	n := startNode(t)
	none := batch.BuilderOptions{}.NoProducer()
	n.sendIDs(0, "plain")
	n.sendIDs(-1, "staged", "plain") // The duplicate makes this a split batch.
	n.sendIDs(-1, "later!")
	txn := n.inTxn(n.txnWithHeaders(5, 0, headers(batch.HeaderMessageID, "txn"),
		headers(batch.HeaderMessageID, "held", batch.HeaderScheduleDelay, "1s")))
	n.idle()
	n.end(5, 0, true)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAck(txn, -1)
	n.wantValues("plain", "staged", "5.0", "5.1", "later!")
	for value, hs := range n.headersByValue() {
		var ids, accepted int
		for _, h := range hs {
			switch h.Key {
			case batch.HeaderMessageID:
				ids++
			case batch.HeaderMessageAccepted:
				accepted++
			}
		}
		if ids != 1 || accepted != 1 {
			t.Errorf("%s has %d message ids and %d accepted headers, want 1 of each", value, ids, accepted)
		}
	}
	all := []string{"plain", "staged", "5.0", "5.1", "later!", "plain", "staged", "5.0"}
	ack := n.append(n.forward(none, all...))
	n.idle()
	n.wantAck(ack, n.part().LogEnd()-batch.Offset(len(all)))
}

// TestForwardedRecordsAreScheduled forwards records with a delay, as for a retry topic. Each must
// be delivered with its message ID and accepted header.
func TestForwardedRecordsAreScheduled(t *testing.T) {
	n := startNode(t)
	n.sendIDs(0, "a")
	read := n.headersByValue()["a"]
	delayed := append(headers(batch.HeaderScheduleDelay, "1s"), read...)
	plain := n.txnWithHeaders(7, 0, delayed, delayed)
	plain.SetAttributes(0)
	plain.SealCRC()
	n.append(plain)
	n.inTxn(n.txnWithHeaders(8, 0, read, delayed, read))
	n.idle()
	n.end(8, 0, true)
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("a", "8.0", "8.2", "7.0", "7.1", "8.1")
	if got := n.headersByValue()["7.1"]; !reflect.DeepEqual(got[:len(read)], read) {
		t.Errorf("a delivered record has %q, want %q first", got, read)
	}
	n.sendIDs(-1, "a")
}

// TestRetryOfForwardedRecords checks that the sequence number alone detects the retry.
func TestRetryOfForwardedRecords(t *testing.T) {
	withRestarts(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		n.sendIDs(0, "a")
		b := n.forward(batch.BuilderOptions{ProducerID: 5}, "a", "new b", "a")
		n.append(b)
		n.idle()
		again(n)
		ack := n.append(b)
		n.idle()
		n.wantAck(ack, 1)
		n.wantValues("a", "a.0", "new b.1", "a.2")
	})
}

// TestDeletionKeepsNoForwardedIDs checks that deleting records copies their message IDs to the
// staging log, except for forwarded IDs.
func TestDeletionKeepsNoForwardedIDs(t *testing.T) {
	n := startNode(t)
	n.sendIDs(0, "line")
	forwarded := n.forward(batch.BuilderOptions{}.NoProducer(), "line", "new a")
	other, err := n.CreateTopic(TopicSpec{
		Name: "words", Partitions: 1, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = other
	n.append(forwarded)
	for i := range 40 {
		n.append(n.batch(-1, -1, rec{value: fmt.Sprintf("%01000d", i)}))
	}
	n.idle()
	if _, err := n.part().DeleteRecords(context.Background(), 40); err != nil {
		t.Fatal(err)
	}
	n.loseIndex()
	n.open()
	n.sendIDs(-1, "a")
	n.sendIDs(n.part().LogEnd(), "line")
}

// TestMessageIDsFromBeforeAcceptedHeadersCount checks that all IDs of a stored batch without
// accepted headers are deduplicated.
func TestMessageIDsFromBeforeAcceptedHeadersCount(t *testing.T) {
	n := startNode(t)
	old := n.withIDs("a", "b")
	old.SetAttributes(old.Attributes() | batch.AttrMessageIDs)
	old.SealCRC()
	if _, _, err := partition.NewProbe(n.part()).Log(progress.PartitionLog).Append(old, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := partition.NewProbe(n.part()).Log(progress.PartitionLog).Flush(); err != nil {
		t.Fatal(err)
	}
	n.loseIndex()
	n.open()
	n.sendIDs(-1, "a")
	n.sendIDs(-1, "b")
	n.sendIDs(2, "c")
	n.wantValues("a", "b", "c")
}

// TestSizeLimitExcludesServerHeaders checks that headers that the server adds do not count towards
// max.message.bytes, even if the topic has its own codec.
func TestSizeLimitExcludesServerHeaders(t *testing.T) {
	n := startNode(t)
	plain := n.withIDs("a", "b", "c", "d="+strings.Repeat("x", 1000))
	packed, err := batch.Recompress(plain, compression.Gzip, 0, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		codec string
		sent  batch.Batch
		limit int
		fits  bool
	}{
		{"producer", plain, len(plain), true},
		{"producer", plain, len(plain) - 1, false},
		{"uncompressed", packed, len(plain), true},
		{"uncompressed", packed, len(plain) - 1, false},
	} {
		n := startNode(t)
		n.set(metadata.ConfigCompressionType, tc.codec)
		n.set(metadata.ConfigMaxMessageBytes, fmt.Sprint(tc.limit))
		if _, err := n.try(tc.sent, nil); (err == nil) != tc.fits || err != nil && !errors.Is(err, batch.ErrTooLarge) {
			t.Errorf("%s batch of %d bytes, limit %d: %v", tc.codec, len(tc.sent), tc.limit, err)
		}
	}
}
