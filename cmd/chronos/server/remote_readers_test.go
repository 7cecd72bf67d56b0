package server_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// Each partition of the topic "cold" has coldRecords batches of one record, a second apart from coldSince.
const coldRecords, coldBytes, coldSince = 6, 100 << 10, 1_600_000_000_000

// coldServer has the topic "cold", whose records are only in remote storage, and the local topic "hot".
type coldServer struct {
	*server.Server
	t          *testing.T
	ctx        context.Context
	store      tiertest.Store
	kafka      *kgo.Client
	partitions int32
}

// startCold starts a server whose cache holds only two blocks, of two records each.
func startCold(t *testing.T, partitions int32) *coldServer {
	seeds.Long(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	s, c := &coldServer{t: t, ctx: ctx, partitions: partitions}, config.Default()
	c.DataDir, c.JournalBytes, c.KafkaAddr, c.HTTPAddr = t.TempDir(), 16<<20, "127.0.0.1:0", "127.0.0.1:0"
	remote := tier.Config{
		Open: s.store.Open, CacheBytes: 1 << 20,
		Sizes: tier.Sizes{ObjectBytes: 450 << 10, BlockBytes: 250 << 10, PageObjects: 2},
	}
	var err error
	s.Server, err = server.Start(ctx, server.Options{Config: c}.WithRemote(remote))
	s.check(err)
	t.Cleanup(func() { _ = s.Close() })
	s.AwaitCoordinators(ctx)
	s.kafka = s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	s.call(`POST /v1/topics {"topic":"hot"}`, 200, "")
	s.call(fmt.Sprintf(`POST /v1/topics {"topic":"cold","partitions":%d,"configs":`+
		`{"remote.storage.enable":"true","retention.ms":"-1"}}`, partitions), 200, "")
	for i := range int64(coldRecords) {
		var records []*kgo.Record
		for p := range partitions {
			value := make([]byte, coldBytes)
			_, _ = rand.NewChaCha8([32]byte{}).Read(value)
			records = append(records, &kgo.Record{
				Topic: "cold", Partition: p, Key: fmt.Appendf(nil, "job %d.%d", p, i), Value: value,
				Timestamp: time.UnixMilli(coldSince + 1000*i),
			})
		}
		s.check(s.kafka.ProduceSync(ctx, records...).FirstErr())
	}
	s.offload("cold", coldRecords)
	return s
}

// offload returns when the local logs of a topic begin at end.
func (s *coldServer) offload(topic string, end int64) {
	s.call("POST /v1/topics/"+topic+`/configs {"set":{"remote.storage.enable":"true","local.retention.ms":"1"}}`, 200, "")
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for p := range s.partitions {
		for s.list(topic, -4, 1)[p].Offset < end {
			<-tick.C
		}
	}
}

func (s *coldServer) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *coldServer) client(o ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(s.KafkaAddr().String()))...)
	s.check(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *coldServer) call(line string, status int, want string) string {
	s.t.Helper()
	words := append(strings.SplitN(line, " ", 3), "")
	r, err := http.NewRequestWithContext(s.ctx, words[0], "http://"+s.HTTPAddr().String()+words[1],
		strings.NewReader(words[2]))
	s.check(err)
	r.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(r)
	s.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	s.check(err)
	if response.StatusCode != status || !strings.Contains(string(body), want) {
		s.t.Errorf("%s: got %s %.500s, want %d %s", line, response.Status, body, status, want)
	}
	return string(body)
}

func (s *coldServer) list(topic string, at int64, timeoutMs int32) []kmsg.ListOffsetsResponseTopicPartition {
	r := kmsg.NewPtrListOffsetsRequest()
	r.TimeoutMillis, r.Topics = timeoutMs, []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for p := range s.partitions {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions,
			kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: at})
	}
	response, err := r.RequestWith(s.ctx, s.kafka.SeedBrokers()[0])
	s.check(err)
	return response.Topics[0].Partitions
}

// hang blocks the store until release is called.
func (s *coldServer) hang() (release func()) {
	open, release := context.WithCancel(s.ctx)
	s.store.SetHook(func(_ context.Context, _, _ string, do func() error) error {
		<-open.Done()
		return do()
	})
	return release
}

// consume expects n records of a topic, each partition's in order from offset from, and each for the first time.
func (s *coldServer) consume(c *kgo.Client, topic string, from int64, n int32) {
	s.t.Helper()
	for seen := map[int32]int64{}; n > 0; {
		fetches := c.PollFetches(s.ctx)
		s.check(fetches.Err())
		for _, r := range fetches.Records() {
			if r.Topic != topic || r.Offset != from+seen[r.Partition] || r.DeliveryCount() > 1 ||
				topic == "cold" && string(r.Key) != fmt.Sprintf("job %d.%d", r.Partition, r.Offset) {
				s.t.Fatalf("got %q at %s-%d:%d, delivery %d", r.Key, r.Topic, r.Partition, r.Offset, r.DeliveryCount())
			}
			seen[r.Partition], n = seen[r.Partition]+1, n-1
		}
	}
}

// The downloads outlast several fetches (KAFKA-19757), or fail. Local records keep coming, and nothing is skipped.
func TestClientsOutlastABadStore(t *testing.T) {
	for _, name := range []string{"consumer-hangs", "consumer-fails", "share-hangs", "share-fails"} {
		t.Run(name, func(t *testing.T) {
			s := startCold(t, 8)
			release, options := s.hang(), []kgo.Opt{kgo.ConsumeTopics("cold", "hot")}
			if strings.HasSuffix(name, "fails") {
				s.store.SetHook(tiertest.Down)
			}
			if strings.HasPrefix(name, "share") {
				s.call(`POST /v1/shares/g/reset {"topic":"cold","to":"earliest"}`, 200, "")
				s.call(`POST /v1/shares/g/reset {"topic":"hot","to":"earliest"}`, 200, "")
				options = append(options, kgo.ShareGroup("g"))
			}
			c := s.client(options...)
			for i := range int64(3) {
				s.call(`POST /v1/topics/hot/records {"value":"x"}`, 200, "")
				s.consume(c, "hot", i, 1)
			}
			s.store.SetHook(nil)
			release()
			s.consume(c, "cold", 0, s.partitions*coldRecords)
		})
	}
}

// fetchAll returns a request that opens a session for all partitions of "cold".
func (s *coldServer) fetchAll(waitMs int32) *kmsg.FetchRequest {
	about := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("cold")}}}
	known, err := about.RequestWith(s.ctx, s.kafka)
	s.check(err)
	r := kmsg.NewPtrFetchRequest()
	r.SessionEpoch, r.MinBytes, r.MaxBytes, r.MaxWaitMillis = 0, 1, 5*coldBytes/2, waitMs
	r.Topics = []kmsg.FetchRequestTopic{{TopicID: known.Topics[0].TopicID}}
	for index := range s.partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = index, 3*coldBytes/2
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, p)
	}
	return r
}

// KAFKA-20045 and KAFKA-20706. An empty response would mean that a download has not woken the fetch.
func TestFetchOfManyRemotePartitionsKeepsItsLimits(t *testing.T) {
	s := startCold(t, 16)
	r := s.fetchAll(25_000)
	for left := s.partitions * coldRecords; left > 0; {
		response, err := r.RequestWith(s.ctx, s.kafka.SeedBrokers()[0])
		s.check(err)
		s.check(kerr.ErrorForCode(response.ErrorCode))
		r.SessionID, r.SessionEpoch = response.SessionID, r.SessionEpoch+1
		bytes := 0
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				asked := &r.Topics[0].Partitions[p.Partition]
				if p.ErrorCode != 0 || p.LogStartOffset != 0 || len(p.RecordBatches) > int(asked.PartitionMaxBytes) {
					t.Fatalf("code %d, log start %d, %d bytes", p.ErrorCode, p.LogStartOffset, len(p.RecordBatches))
				}
				bytes += len(p.RecordBatches)
				if len(p.RecordBatches) > 0 {
					asked.FetchOffset, left = asked.FetchOffset+1, left-1
				}
			}
		}
		if bytes == 0 || bytes > int(r.MaxBytes) {
			t.Fatalf("a response has %d bytes, with %d records left", bytes, left)
		}
	}
}

func TestFetchInAnOutageWaitsAndIsRetriable(t *testing.T) {
	s := startCold(t, 1)
	s.store.SetHook(tiertest.Down)
	for r, code := s.fetchAll(200), int16(0); code != kerr.KafkaStorageError.Code; {
		began := time.Now()
		response, err := r.RequestWith(s.ctx, s.kafka.SeedBrokers()[0])
		s.check(err)
		code = response.Topics[0].Partitions[0].ErrorCode
		if took := time.Since(began); code != 0 && code != kerr.KafkaStorageError.Code || took < 200*time.Millisecond {
			t.Fatalf("got code %d after %v", code, took)
		}
	}
}

func TestListOffsetsOfBothTiers(t *testing.T) {
	s := startCold(t, 8)
	want := func(topic string, offsets map[int64]int64) {
		t.Helper()
		for at, offset := range offsets {
			for _, p := range s.list(topic, at, 30_000) {
				if p.ErrorCode != 0 || p.Offset != offset {
					t.Errorf("%s at %d: got %+v, want offset %d", topic, at, p, offset)
				}
			}
		}
	}
	s.call(`POST /v1/topics {"topic":"empty","partitions":8,"configs":{"remote.storage.enable":"true"}}`, 200, "")
	want("empty", map[int64]int64{-2: 0, -3: -1, -4: 0, -5: -1, -6: 0})
	release := s.hang()
	want("cold", map[int64]int64{-1: 6, -2: 0, -4: 6, -5: 5, -6: 6, coldSince + 5001: -1})
	if p := s.list("cold", coldSince, 10)[0]; !kerr.IsRetriable(kerr.ErrorForCode(p.ErrorCode)) {
		t.Errorf("a search that has timed out gives %+v", p)
	}
	release()
	want("cold", map[int64]int64{-3: 5, 0: 0, coldSince + 2001: 3})
	s.call(`POST /v1/topics/cold/configs {"set":{"remote.storage.enable":"false","remote.log.delete.on.disable":"true"}}`,
		200, "")
	want("cold", map[int64]int64{-4: 6, -5: -1, -6: -1})
}

func TestHTTPReadsRemoteRecords(t *testing.T) {
	s := startCold(t, 8)
	const records = "GET /v1/topics/cold/records"
	at := time.UnixMilli(coldSince + 3000).UTC().Format(time.RFC3339)
	release := s.hang()
	s.call(records+"?from=earliest", 200, `"at_end":false,"limited":true`)
	release()
	for query, key := range map[string]string{"1&from=earliest": "1.0", "2&last=1": "2.5", "3&time=" + at: "3.3"} {
		for page := ""; !strings.Contains(page, `"key":"job `+key); {
			if page != "" && !strings.Contains(page, `"limited":true`) {
				t.Fatalf("%s gives %.500s", query, page)
			}
			page = s.call(records+"?partition="+query, 200, "")
		}
	}
	s.call(records+"/4/2", 200, "job 4.2")
	for _, group := range []string{"groups/c", "shares/g"} {
		moves := s.call("POST /v1/"+group+`/reset {"topic":"cold","to_time":"`+at+`"}`, 200, "")
		if strings.Count(moves, `"to":3`) != 8 {
			t.Errorf("the reset of %s gives %s", group, moves)
		}
	}
	s.call("GET /v1/shares/g/jobs?topic=cold&partition=5", 200, "job 5.3")
	s.call("GET /v1/shares/g/jobs/cold/6/5", 200, "job 6.5")
	s.call(`POST /v1/shares/g/receive {"wait":"30s"}`, 200, `"attempt":1`)
}

func TestSchedulesAndCancellationsInAnOutage(t *testing.T) {
	s := startCold(t, 1)
	s.call(`POST /v1/queues {"name":"q","partitions":1}`, 200, "")
	s.call(`POST /v1/topics/q/records {"value":"unwanted","schedule":{"in":"100ms","id":"a"}}`, 200, "")
	s.offload("q", 1)
	s.store.SetHook(tiertest.Down)
	s.call(`POST /v1/topics/q/records {"value":"wanted","schedule":{"in":"100ms"}}`, 200, "")
	s.consume(s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"q": {0: kgo.NewOffset().At(1)}})), "q", 1, 1)
	// A count must not skip the backlog.
	s.call("GET /v1/schedules/jobs?topic=q&id=a", 503, "remote storage has not supplied")
	s.check(s.kafka.ProduceSync(s.ctx, &kgo.Record{ // A cutoff needs no store.
		Topic: "q", Headers: []kgo.RecordHeader{{Key: "chronos-schedule-cancel", Value: []byte("a")}},
	}).FirstErr())
	s.call("GET /v1/shares/q/jobs?state=ready", 503, "remote storage has not supplied")
	s.call(`POST /v1/shares/q/receive {"wait":"5s"}`, 200, `"jobs":[]`) // It outlasts the first tidying.
	s.store.SetHook(nil)
	first := s.call(`POST /v1/shares/q/receive {"wait":"30s"}`, 200, `"value":"wanted"`)
	if strings.Contains(first, "unwanted") {
		t.Errorf("the cancelled job runs: %s", first)
	}
	s.call(`POST /v1/shares/q/receive {"wait":"1s"}`, 200, `"jobs":[]`)
}

func TestRedriveOfARemoteDeadLetter(t *testing.T) {
	s := startCold(t, 1)
	s.call(`POST /v1/queues {"name":"q","partitions":1}`, 200, "")
	s.call(`POST /v1/topics/q/records {"value":"content"}`, 200, "")
	s.offload("q", 1)
	worker := s.client(kgo.ShareGroup("q"), kgo.ConsumeTopics("q"))
	fetches := worker.PollFetches(s.ctx)
	s.check(fetches.Err())
	fetches.Records()[0].Ack(kgo.AckReject)
	s.check(worker.FlushAcks(s.ctx))
	worker.Close()
	s.offload("dlq.q", 1)
	s.call("GET /v1/shares/q/jobs?state=dead&values=true", 200, "content")
	s.call("POST /v1/shares/q/redrive {}", 200, "")
	s.call(`POST /v1/shares/q/receive {"wait":"30s"}`, 200, `"value":"content"`)
}

// Both readers take half a block at a time, from more partitions than the cache has blocks.
func TestSmallFetchesDownloadABacklogOnce(t *testing.T) {
	s := startCold(t, 8)
	downloaded := func() (bytes float64) {
		_, text, _ := strings.Cut(s.call("GET /metrics", 200, ""), "\nchronos_remote_downloaded_bytes_total ")
		_, err := fmt.Sscan(text, &bytes)
		s.check(err)
		return bytes
	}
	s.call(`POST /v1/shares/g/reset {"topic":"cold","to":"earliest"}`, 200, "")
	for name, options := range map[string][]kgo.Opt{
		"consumer": {kgo.FetchMaxPartitionBytes(3 * coldBytes / 2)},
		"worker":   {kgo.ShareGroup("g"), kgo.ShareMaxRecords(1)},
	} {
		before := downloaded()
		s.consume(s.client(append(options, kgo.ConsumeTopics("cold"))...), "cold", 0, s.partitions*coldRecords)
		ratio := (downloaded() - before) / float64(s.partitions*coldRecords*coldBytes)
		t.Logf("the %s has downloaded the backlog %.2f times", name, ratio)
		if ratio > 1.5 {
			t.Fail()
		}
	}
}
