package server

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/coordinators"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// asked opens the server's front end, and returns a client of it.
func (s *Server) asked(t *testing.T) *kadm.Client {
	t.Helper()
	s.config.HTTPAddr = "127.0.0.1:0"
	if err := s.openWeb(); err != nil {
		t.Fatal(err)
	}
	s.openShares()
	if err := s.openFrontend(); err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return kadm.NewClient(client)
}

// TestProducersAreDescribed: who has a transaction open, and since which offset, is known to Kafka's
// clients.
func TestProducersAreDescribed(t *testing.T) {
	s := newStorage(t)
	began := clock.ToMs(s.clock.Now())
	s.writeOpen(t, 1, txn.Producer{ID: 8})
	s.writeOpen(t, 1, txn.Producer{ID: 9, Epoch: 2})
	all, err := s.asked(t).DescribeProducers(t.Context(), kadm.TopicsSet{"orders": {0: {}, 1: {}}})
	if err != nil {
		t.Fatal(err)
	}
	got := all.SortedProducers()
	if len(got) != 2 || got[1].LastTimestamp < int64(began) {
		t.Fatalf("described %+v", got)
	}
	want := kadm.DescribedProducer{
		Leader: 1, Topic: "orders", Partition: 1, ProducerID: 9, ProducerEpoch: 2,
		LastTimestamp: got[1].LastTimestamp, CoordinatorEpoch: -1, CurrentTxnStartOffset: 1,
	}
	if got[1] != want {
		t.Errorf("described %+v, want %+v", got[1], want)
	}
}

// TestHangingTransactionsAreAborted finds what no coordinator would end, and ends it, one by one.
func TestHangingTransactionsAreAborted(t *testing.T) {
	s := newStorage(t)
	named := s.writeOpen(t, 1, s.begin(t))
	lost := txn.Producer{ID: 8, Epoch: 2}
	unnamed := s.writeOpen(t, 0, lost)
	s.commitOpen(t, lost)
	s.asked(t)
	told := &commandtest.Story{T: t, Clock: clock.Real(), Addr: s.kafka.Addr().String()}
	for _, line := range []string{
		"find-hanging", // nobody was idle for as long as a transaction may take
		"find-hanging --max-transaction-timeout 0s",
		"find-hanging --max-transaction-timeout 0s --topic orders -o json",
		"find-hanging --topic none",
		"abort --topic orders --partition 0",
		"abort billing --topic orders --partition 0 --start-offset 0",
		"abort --topic orders --partition 0 --start-offset 1",
		"abort --topic orders --partition 2 --start-offset 0",
		"abort --topic orders --partition 0 --start-offset 0",
		"abort --topic __consumer_offsets --partition 0 --start-offset 0 -o json",
		"find-hanging --max-transaction-timeout 0s",
	} {
		_ = told.Run(commands.NewTxn(told.Clock), strings.Fields(line)...) // its error is in the text
	}
	times := regexp.MustCompile(`20\d\d-[0-9T:.-]+Z|"(started|active)_ms":\d+`)
	text := times.ReplaceAllString(told.Text.String(), "TIME")
	told.Text.Reset()
	told.Text.WriteString(text)
	told.Golden("txn_hanging.txt")
	if at, end := unnamed.LastStable(), unnamed.HighWatermark(); at != end || end != 2 {
		t.Errorf("committed records are read to %d of %d, want both of 2", at, end)
	}
	if at := named.LastStable(); at != 0 {
		t.Errorf("another transaction was ended: committed records are read to %d", at)
	}
	if offset := s.committed(); offset.Err != nil || offset.Offset != -1 {
		t.Errorf("the offset of an aborted transaction is %+v", offset)
	}
}

// TestMarkersReachGroups: an offset that was committed in a transaction counts when somebody commits
// that with a marker.
func TestMarkersReachGroups(t *testing.T) {
	s := newStorage(t)
	lost := txn.Producer{ID: 8, Epoch: 2}
	s.commitOpen(t, lost)
	marker := kadm.TxnMarkers{
		ProducerID: 8, ProducerEpoch: 1, Commit: true, CoordinatorEpoch: -1,
		Topics: kadm.TopicsSet{coordinators.OffsetsTopic: {0: {}}},
	}
	client := s.asked(t)
	for _, c := range []struct {
		epoch int16
		want  error
	}{{1, kerr.InvalidProducerEpoch}, {2, nil}} {
		marker.ProducerEpoch = c.epoch
		answer, err := client.WriteTxnMarkers(t.Context(), marker)
		if err != nil {
			t.Fatal(err)
		}
		if got := answer.SortedPartitions(); len(got) != 1 || !errors.Is(got[0].Err, c.want) {
			t.Errorf("a marker of epoch %d gave %+v, want %v", c.epoch, got, c.want)
		}
	}
	if offset := s.committed(); offset.Err != nil || offset.Offset != 7 {
		t.Errorf("the offset of a committed transaction is %+v", offset)
	}
}

// TestStaleProducersAreNotTheOperatorsConcern: one that was replaced and goes on sending leaves no
// warnings. A client is told.
func TestStaleProducersAreNotTheOperatorsConcern(t *testing.T) {
	core, told := observer.New(zap.InfoLevel)
	s := newStorageTelling(t, zap.New(core))
	s.commitOpen(t, txn.Producer{ID: 8, Epoch: 2})
	before := told.FilterLevelExact(zap.WarnLevel).Len()
	committed := make(chan groups.CommitResponse, 1)
	s.coordinators.Groups.CommitInTransaction(groups.TxnCommitRequest{
		GroupID: "g", Generation: -1, ProducerID: 8, ProducerEpoch: 1,
		Topics: []groups.CommitTopic{{Topic: "orders", Partitions: []groups.CommitPartition{{Offset: 9}}}},
	}, func(r groups.CommitResponse) { committed <- r })
	if r := <-committed; !errors.Is(r.Err, producers.ErrInvalidProducerEpoch) {
		t.Errorf("a commit of an old epoch gave %+v", r)
	}
	ended := make(chan error, 1)
	s.coordinators.Groups.EndTransaction(0, groups.Marker{ProducerID: 8}, func(err error) { ended <- err })
	if err := <-ended; !errors.Is(err, producers.ErrInvalidProducerEpoch) {
		t.Errorf("a marker of an old epoch gave %v", err)
	}
	if all := told.FilterLevelExact(zap.WarnLevel).All(); len(all) != before {
		t.Errorf("the operator is warned: %+v", all[before:])
	}
}
