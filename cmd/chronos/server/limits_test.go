package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
)

// configOf returns the settings of a small server with the given flags.
func configOf(t *testing.T, args string) config.Config {
	t.Helper()
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.DataDir, c.KafkaAddr, c.HTTPAddr, c.FsyncMode = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0", "batch"
	c.JournalBytes = 16 << 20
	c.Register(flags)
	if err := errors.Join(flags.Parse(strings.Fields(args)), c.Resolve(flags, nil)); err != nil {
		t.Fatal(err)
	}
	return c
}

// startWith starts a server that has the topic "orders", and connects the client "shop".
func startWith(t *testing.T, args string) (*Server, *kgo.Client, *observer.ObservedLogs) {
	t.Helper()
	core, logs := observer.New(zap.InfoLevel)
	s, err := Start(t.Context(), Options{Config: configOf(t, args), Logger: zap.New(core)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	_, err = s.replicas.CreateTopic(replication.TopicSpec{Name: "orders", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr().String()), kgo.ClientID("shop"),
		kgo.DefaultProduceTopic("orders"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return s, client, logs
}

// errorCodeOf sends a request and returns the error code of its response.
func errorCodeOf(t *testing.T, client *kgo.Client, r kmsg.Request) int16 {
	t.Helper()
	response, err := client.Request(t.Context(), r)
	switch out := response.(type) {
	case *kmsg.InitProducerIDResponse:
		return out.ErrorCode
	case *kmsg.JoinGroupResponse:
		return out.ErrorCode
	case *kmsg.OffsetCommitResponse:
		return out.Topics[0].Partitions[0].ErrorCode
	}
	t.Fatalf("%T: %v", r, err)
	return 0
}

// TestRequestsAboveALimit sends a request at each limit and one above it. The second must get Kafka's
// error, and a log line with the client and the flag. The transaction timeout is Flink's default.
func TestRequestsAboveALimit(t *testing.T) {
	s, client, logs := startWith(t, "--group-min-session-timeout=1s --group-max-session-timeout=2h --group-max-size=1 "+
		"--offset-metadata-max-bytes=10")
	transaction := func(ms int32) kmsg.Request {
		return &kmsg.InitProducerIDRequest{
			TransactionalID: new("sink"), TransactionTimeoutMillis: ms, ProducerID: -1, ProducerEpoch: -1,
		}
	}
	join := func(group string, ms int32) kmsg.Request {
		return &kmsg.JoinGroupRequest{
			Group: group, SessionTimeoutMillis: ms, ProtocolType: "p", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "a"}},
		}
	}
	commit := func(bytes int) kmsg.Request {
		return &kmsg.OffsetCommitRequest{Group: "c", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "orders", TopicID: s.replicas.Image().Topic("orders").ID,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: new(strings.Repeat("m", bytes))}},
		}}}
	}
	cases := []struct {
		flag      string
		at, above kmsg.Request
		want      *kerr.Error
	}{
		{"--transaction-max-timeout", transaction(3_600_000), transaction(3_600_001), kerr.InvalidTransactionTimeout},
		{"--group-min-session-timeout", join("a", 1000), join("a", 999), kerr.InvalidSessionTimeout},
		{"--group-max-session-timeout", join("b", 7_200_000), join("b", 7_200_001), kerr.InvalidSessionTimeout},
		{"--group-max-size", join("full", 60_000), join("full", 60_000), kerr.GroupMaxSizeReached},
		{"--offset-metadata-max-bytes", commit(10), commit(11), kerr.OffsetMetadataTooLarge},
	}
	for _, c := range cases {
		if code := errorCodeOf(t, client, c.at); code != 0 && code != kerr.MemberIDRequired.Code {
			t.Errorf("%s: a request at the limit gets %v", c.flag, kerr.ErrorForCode(code))
		}
		if code := errorCodeOf(t, client, c.above); code != c.want.Code {
			t.Errorf("%s: a request above the limit gets %v, want %v", c.flag, kerr.ErrorForCode(code), c.want)
		}
	}
	if err := s.Close(); err != nil { // This flushes the client log.
		t.Fatal(err)
	}
	for _, c := range cases {
		if logs.Filter(func(e observer.LoggedEntry) bool {
			return e.ContextMap()["client"] == "shop" && strings.Contains(fmt.Sprint(e.ContextMap()["cause"]), c.flag)
		}).Len() == 0 {
			t.Errorf("no log line names the client and %s", c.flag)
		}
	}
}

// TestOverriddenFlagsAreReportedAsTheyApply covers the flags that a topic default or the limit of file
// descriptors overrides.
func TestOverriddenFlagsAreReportedAsTheyApply(t *testing.T) {
	s, _, _ := startWith(t, "--segment-size=2MB --dedup-ttl=1h --max-connections=1048576 "+
		"--topic-defaults=segment.bytes=3000000;chronos.dedup.ttl.ms=5000")
	want := map[string]string{
		"log.segment.bytes": "3000000", "chronos.dedup.ttl.ms": "5000",
		"max.connections": fmt.Sprint(s.kafka.Metrics().ConnectionsMax),
	}
	for _, c := range brokerConfigsOf(t, s) {
		if c.Value != nil && *c.Value == want[c.Name] {
			delete(want, c.Name)
		}
	}
	if len(want) > 0 {
		t.Errorf("DescribeConfigs does not report %v", want)
	}
}

func TestFetchMaxBytes(t *testing.T) {
	s, client, _ := startWith(t, "--fetch-max-bytes=25KB")
	for _, size := range []int{10_000, 10_000, 10_000, 40_000} {
		if err := client.ProduceSync(t.Context(), kgo.SliceRecord(make([]byte, size))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for offset, want := range map[int64]int{0: 20, 3: 40} {
		r, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		part.FetchOffset, part.PartitionMaxBytes = offset, 1<<20
		r.Topics = []kmsg.FetchRequestTopic{{
			Topic: "orders", TopicID: s.replicas.Image().Topic("orders").ID, Partitions: []kmsg.FetchRequestTopicPartition{part},
		}}
		out, err := r.RequestWith(t.Context(), client.SeedBrokers()[0])
		if err != nil {
			t.Fatal(err)
		}
		if got := len(out.Topics[0].Partitions[0].RecordBatches) / 1000; got != want {
			t.Errorf("a fetch from offset %d returns %d kB, want %d", offset, got, want)
		}
	}
}

// TestStateExpiresAtTheTimeOfItsFlag creates one thing of a kind, and a second one 40 days later, which
// is beyond every default. When the first has expired after 60 days, the second must still be there.
func TestStateExpiresAtTheTimeOfItsFlag(t *testing.T) {
	const day = 24 * time.Hour
	manual := clock.NewManual(time.Now())
	s := newServer(Options{Clock: manual, Config: configOf(t, "--offsets-retention=60d --transactional-id-expiration=60d "+
		"--offsets-retention-check-interval=12h --transaction-check-interval=12h --max-clock-jump=0s")})
	s.clock = manual
	t.Cleanup(func() { _ = s.close() })
	if err := errors.Join(s.openAccess(), s.openStorage(t.Context())); err != nil {
		t.Fatal(err)
	}
	<-s.coordinators.Groups.Ready()
	<-s.coordinators.Transactions.Ready()
	create := func(id string) {
		errs := make(chan error, 2)
		s.coordinators.Groups.Commit(groups.CommitRequest{
			GroupID: id, Generation: -1, RetentionMs: -1,
			Topics: []groups.CommitTopic{{Topic: "orders", Partitions: []groups.CommitPartition{{Offset: 7}}}},
		}, func(r groups.CommitResponse) { errs <- r.Err })
		s.coordinators.Transactions.Init(txn.InitRequest{TransactionalID: id, Timeout: time.Minute, Expected: txn.NoProducer},
			func(r txn.Response) { errs <- r.Err })
		if err := errors.Join(<-errs, <-errs); err != nil {
			t.Fatal(err)
		}
	}
	// left counts the offset and the transactional ID with this name.
	left := func(id string) (n int) {
		n = len(s.coordinators.Groups.Fetch(groups.FetchRequest{GroupID: id}).Topics)
		all, _, _ := s.coordinators.Transactions.List(txn.ListFilter{})
		for _, one := range all {
			if one.TransactionalID == id {
				n++
			}
		}
		return n
	}
	create("old")
	manual.Advance(40 * day)
	create("young")
	manual.Advance(19 * day)
	if n := left("old"); n != 2 {
		t.Fatalf("%d of 2 are left after 59 days", n)
	}
	manual.Advance(2 * day)
	poll, timeout := time.NewTicker(time.Millisecond), time.After(testenv.Patience)
	defer poll.Stop()
	for left("old") > 0 { // The tombstones are written in the background.
		select {
		case <-poll.C:
		case <-timeout:
			t.Fatalf("%d of 2 are left after 61 days", left("old"))
		}
	}
	if n := left("young"); n != 2 {
		t.Errorf("%d of 2 are left after 21 days", n)
	}
}
