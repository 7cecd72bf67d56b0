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

// headersByValue reads what consumers see: the headers of each record, by its value.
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

// passOn builds a batch as a program does that writes the headers which it has read. Each record has
// those of the record that from names for it, and its number behind that name as its value.
func (n *node) passOn(o batch.BuilderOptions, from ...string) batch.Batch {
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

// TestCopiesAreStored: a program reads a record with a message id, and writes several with the same
// headers into its topic and into another one. All are there. The id counts as before, whatever comes
// in between, and the copies do not make it count for longer.
func TestCopiesAreStored(t *testing.T) {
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
			n.sendKnown(0, "line")
			words := n.passOn(none, "line", "line")
			mixed := n.passOn(none, "line", "new a", "line")

			n.topic = second
			for i, b := range []batch.Batch{words, mixed, words} {
				ack := n.append(b)
				n.idle()
				n.wantAck(ack, batch.Offset([]int{0, 2, 5}[i]))
			}
			next(n)
			n.sendKnown(-1, "a") // it counts: it was no copy
			n.sendKnown(7, "line")
			n.sendKnown(-1, "line")
			n.wantValues("line.0", "line.1", "line.0", "new a.1", "line.2", "line.0", "line.1", "line")

			n.topic = first
			if err := n.CheckpointAll(); err != nil { // It notes the time.
				t.Fatal(err)
			}
			n.clock.Advance(6 * day)
			ack := n.append(mixed)
			n.idle()
			n.wantAck(ack, 1)
			next(n)
			n.sendKnown(-1, "line")
			n.clock.Advance(2 * day)
			n.sendKnown(4, "line")
			n.wantValues("line", "line.0", "new a.1", "line.2", "line")
		})
	}
}

// TestCopiesOfEveryDelivery: what consumers see of a message id is known as a copy, whichever way its
// record took into the partition log.
func TestCopiesOfEveryDelivery(t *testing.T) {
	n := startNode(t)
	none := batch.BuilderOptions{}.NoProducer()
	n.sendKnown(0, "plain")
	n.sendKnown(-1, "staged", "plain") // delivered, as one of them came before
	n.sendKnown(-1, "later!")
	txn := n.inTxn(n.headed(5, 0, headers(batch.HeaderMessageID, "txn"),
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
	ack := n.append(n.passOn(none, all...))
	n.idle()
	n.wantAck(ack, n.part().LogEnd()-batch.Offset(len(all)))
}

// TestCopiesAreScheduled: a program sends what it has read into a topic for retries. Each copy comes
// when it is due, with its message id and the accepted header.
func TestCopiesAreScheduled(t *testing.T) {
	n := startNode(t)
	n.sendKnown(0, "a")
	read := n.headersByValue()["a"]
	delayed := append(headers(batch.HeaderScheduleDelay, "1s"), read...)
	plain := n.headed(7, 0, delayed, delayed)
	plain.SetAttributes(0)
	plain.SealCRC()
	n.append(plain)
	n.inTxn(n.headed(8, 0, read, delayed, read))
	n.idle()
	n.end(8, 0, true)
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("a", "8.0", "8.2", "7.0", "7.1", "8.1")
	if got := n.headersByValue()["7.1"]; !reflect.DeepEqual(got[:len(read)], read) {
		t.Errorf("a delivered record has %q, want %q first", got, read)
	}
	n.sendKnown(-1, "a")
}

// TestARetryOfCopiesIsOne: the producer's sequence tells it, and nothing else.
func TestARetryOfCopiesIsOne(t *testing.T) {
	after(t, func(t *testing.T, again func(n *node)) {
		n := startNode(t)
		n.sendKnown(0, "a")
		b := n.passOn(batch.BuilderOptions{ProducerID: 5}, "a", "new b", "a")
		n.append(b)
		n.idle()
		again(n)
		ack := n.append(b)
		n.idle()
		n.wantAck(ack, 1)
		n.wantValues("a", "a.0", "new b.1", "a.2")
	})
}

// TestOnlyWhatCountsIsLeft: retention leaves the ids of its records in the staging log, and not those
// of copies.
func TestOnlyWhatCountsIsLeft(t *testing.T) {
	n := startNode(t)
	n.sendKnown(0, "line")
	copies := n.passOn(batch.BuilderOptions{}.NoProducer(), "line", "new a")
	other, err := n.CreateTopic(TopicSpec{
		Name: "words", Partitions: 1, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = other
	n.append(copies)
	for i := range 40 {
		n.append(n.batch(-1, -1, rec{value: fmt.Sprintf("%01000d", i)}))
	}
	n.idle()
	if _, err := n.part().DeleteRecords(context.Background(), 40); err != nil {
		t.Fatal(err)
	}
	n.loseIndex()
	n.open()
	n.sendKnown(-1, "a")
	n.sendKnown(n.part().LogEnd(), "line")
}

// TestMessageIDsFromBeforeAcceptedHeadersCount: all of a batch that has none.
func TestMessageIDsFromBeforeAcceptedHeadersCount(t *testing.T) {
	n := startNode(t)
	old := n.known("a", "b")
	old.SetAttributes(old.Attributes() | batch.AttrMessageIDs)
	old.SealCRC()
	if _, _, err := partition.NewProbe(n.part()).Log(progress.Visible).Append(old, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := partition.NewProbe(n.part()).Log(progress.Visible).Flush(); err != nil {
		t.Fatal(err)
	}
	n.loseIndex()
	n.open()
	n.sendKnown(-1, "a")
	n.sendKnown(-1, "b")
	n.sendKnown(2, "c")
	n.wantValues("a", "b", "c")
}

// TestTheLimitIsAboutWhatWasSent: what the server adds to a batch does not make it too large, also
// where the topic has a codec of its own.
func TestTheLimitIsAboutWhatWasSent(t *testing.T) {
	n := startNode(t)
	plain := n.known("a", "b", "c", "d="+strings.Repeat("x", 1000))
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
