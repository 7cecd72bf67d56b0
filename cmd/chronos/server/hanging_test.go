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
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// openAdmin opens the server's listeners and returns an admin client.
func (s *Server) openAdmin(t *testing.T) *kadm.Client {
	t.Helper()
	s.config.HTTPAddr = "127.0.0.1:0"
	if err := s.openAccess(); err != nil {
		t.Fatal(err)
	}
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

// TestProducersAreDescribed checks that DescribeProducers reports each open transaction with its
// start offset.
func TestProducersAreDescribed(t *testing.T) {
	s := newStorage(t)
	began := clock.ToMs(s.clock.Now())
	s.writeOpen(t, 1, txn.Producer{ID: 8})
	s.writeOpen(t, 1, txn.Producer{ID: 9, Epoch: 2})
	all, err := s.openAdmin(t).DescribeProducers(t.Context(), kadm.TopicsSet{"orders": {0: {}, 1: {}}})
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

// TestHangingTransactionsAreAborted uses chronos txn to find the transactions that no coordinator
// would end, and aborts them one by one.
func TestHangingTransactionsAreAborted(t *testing.T) {
	s := newStorage(t)
	tracked := s.writeOpen(t, 1, s.beginTxn(t))
	lost := txn.Producer{ID: 8, Epoch: 2}
	orphaned := s.writeOpen(t, 0, lost)
	s.commitOpen(t, lost)
	s.openAdmin(t)
	transcript := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: s.kafka.Addr().String()}
	for _, line := range []string{
		"find-hanging", // no producer has been idle for the maximum transaction timeout
		"find-hanging --max-transaction-timeout 0s",
		"find-hanging --max-transaction-timeout 0s --topic orders -o json",
		"find-hanging --topic none",
		"abort --topic orders --partition 0",
		"abort billing --topic orders --partition 0 --start-offset 0",
		"abort --topic orders --partition 0 --start-offset 1",
		"abort --topic orders --partition 2 --start-offset 0",
		"abort -t orders -p 0 --start-offset 0 --dry-run",
		"abort --topic orders --partition 0 --start-offset 0",
		"abort --topic __consumer_offsets --partition 0 --start-offset 0 -o json",
		"find-hanging --max-transaction-timeout 0s",
	} {
		_ = transcript.Run(commands.NewTxn(transcript.Clock), strings.Fields(line)...) // the transcript includes the error
	}
	times := regexp.MustCompile(`20\d\d-[0-9T:.-]+Z|"(started|active)_ms":\d+`)
	text := times.ReplaceAllString(transcript.Text.String(), "TIME")
	transcript.Text.Reset()
	transcript.Text.WriteString(text)
	transcript.Golden("txn_hanging.txt")
	if at, end := orphaned.LastStable(), orphaned.HighWatermark(); at != end || end != 2 {
		t.Errorf("last stable offset %d, high watermark %d, want 2 for both", at, end)
	}
	if at := tracked.LastStable(); at != 0 {
		t.Errorf("another transaction was ended: the last stable offset is %d", at)
	}
	if offset := s.committed(); offset.Err != nil || offset.Offset != -1 {
		t.Errorf("the offset of an aborted transaction is %+v", offset)
	}
}

// TestMarkersReachGroups checks that a transactional offset commit takes effect when a
// WriteTxnMarkers request commits the transaction.
func TestMarkersReachGroups(t *testing.T) {
	s := newStorage(t)
	lost := txn.Producer{ID: 8, Epoch: 2}
	s.commitOpen(t, lost)
	marker := kadm.TxnMarkers{
		ProducerID: 8, ProducerEpoch: 1, Commit: true, CoordinatorEpoch: -1,
		Topics: kadm.TopicsSet{coordinators.OffsetsTopic: {0: {}}},
	}
	client := s.openAdmin(t)
	for _, c := range []struct {
		epoch int16
		want  error
	}{{1, kerr.InvalidProducerEpoch}, {2, nil}} {
		marker.ProducerEpoch = c.epoch
		response, err := client.WriteTxnMarkers(t.Context(), marker)
		if err != nil {
			t.Fatal(err)
		}
		if got := response.SortedPartitions(); len(got) != 1 || !errors.Is(got[0].Err, c.want) {
			t.Errorf("a marker of epoch %d gave %+v, want %v", c.epoch, got, c.want)
		}
	}
	if offset := s.committed(); offset.Err != nil || offset.Offset != 7 {
		t.Errorf("the offset of a committed transaction is %+v", offset)
	}
}

// TestFencedProducersLogNoWarnings checks that a producer with an old epoch gets an error, and that
// the server logs no warning about it.
func TestFencedProducersLogNoWarnings(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	s := newStorageWithLogger(t, zap.New(core))
	s.commitOpen(t, txn.Producer{ID: 8, Epoch: 2})
	before := logs.FilterLevelExact(zap.WarnLevel).Len()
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
	if all := logs.FilterLevelExact(zap.WarnLevel).All(); len(all) != before {
		t.Errorf("unexpected warnings: %+v", all[before:])
	}
}
