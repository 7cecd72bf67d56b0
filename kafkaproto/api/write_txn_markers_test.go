package api_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/producers"
)

func TestWriteTxnMarkers(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 2)
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		if _, err := b.replicas.CreateTopic(replication.TopicSpec{
			Name: name, Partitions: 2, Internal: true,
		}, false); err != nil {
			t.Fatal(err)
		}
	}
	r := populated(t, 27, 1, [16]byte{}).(*kmsg.WriteTxnMarkersRequest)
	write := func(topic string, partition int32) int16 {
		t.Helper()
		r.Markers[0].Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{
			{Topic: topic, Partitions: []int32{partition}},
		}
		out := b.do(r).(*kmsg.WriteTxnMarkersResponse).Markers[0]
		p := out.Topics[0].Partitions[0]
		if out.ProducerID != r.Markers[0].ProducerID || out.Topics[0].Topic != topic || p.Partition != partition {
			t.Errorf("asked for %s-%d, got %+v", topic, partition, out)
		}
		return p.ErrorCode
	}
	for _, c := range []struct {
		topic     string
		partition int32
		want      int16
	}{
		{"t", 1, 0},
		{"__consumer_offsets", 0, 0},
		{"__transaction_state", 0, kerr.InvalidTopicException.Code},
		{"t", 2, kerr.UnknownTopicOrPartition.Code},
		{"u", 0, kerr.UnknownTopicOrPartition.Code},
		{"a/b", 0, kerr.InvalidTopicException.Code},
	} {
		if code := write(c.topic, c.partition); code != c.want {
			t.Errorf("%s-%d: code %d, want %d", c.topic, c.partition, code, c.want)
		}
	}
	want := txn.Marker{Producer: producer, CoordinatorEpoch: 2, Commit: true}
	if all := b.txns.Markers(); len(all) != 2 || all[txn.TopicPartition{Topic: "t", Partition: 1}] != want {
		t.Errorf("written: %+v, want %+v", all, want)
	}
	for _, c := range []struct {
		err  error
		want *kerr.Error
	}{
		{producers.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
		{producers.ErrTransactionCoordinatorFenced, kerr.TransactionCoordinatorFenced},
		{errors.Join(groups.ErrCoordinatorNotAvailable, producers.ErrInvalidProducerEpoch), kerr.InvalidProducerEpoch},
		{groups.ErrCoordinatorLoading, kerr.NotLeaderForPartition},
		{groups.ErrCoordinatorNotAvailable, kerr.NotLeaderForPartition},
	} {
		b.txns.Fail(errors.Join(txn.ErrMarkerRejected, c.err))
		for partition := range int32(2) { // partition 0 fails synchronously, partition 1 asynchronously
			if code := write("t", partition); code != c.want.Code {
				t.Errorf("%v has code %d", c.err, code)
			}
		}
	}
	b.txns.Fail(nil)
	r.Version, r.Markers[0].TransactionVersion = 2, 2
	if code := write("t", 0); code != 0 || !b.txns.Markers()[txn.TopicPartition{Topic: "t"}].RaisesEpoch {
		t.Errorf("a marker of transaction version 2: code %d, written %+v", code, b.txns.Markers())
	}
	r.Markers[0].ProducerID = -1
	if code := write("t", 0); code != kerr.InvalidRequest.Code {
		t.Errorf("a marker without a producer ID has code %d", code)
	}
}

func TestTooManyMarkersAreRefused(t *testing.T) {
	b := newFixture(t)
	r := populated(t, 27, 1, [16]byte{}).(*kmsg.WriteTxnMarkersRequest)
	r.Markers[0].Topics[0].Partitions = make([]int32, 6000)
	if _, err := b.start(r); err != nil {
		t.Errorf("6,000 markers: %v", err)
	}
	r.Markers = append(r.Markers, r.Markers[0])
	if _, err := b.start(r); !errors.Is(err, api.ErrRefused) {
		t.Errorf("12,000 markers: %v", err)
	}
}
