package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// adminSite sends requests to the servers of a deployment in turn, so most reach a broker that is not the leader.
type adminSite struct {
	t       *testing.T
	servers []*harness.Server
	turn    int
}

// try sends a request from a line with the method, the path and an optional body.
func (s *adminSite) try(line string) (status int, text string) {
	s.t.Helper()
	s.turn++
	words := append(strings.SplitN(line, " ", 3), "")
	r, _ := http.NewRequestWithContext(s.t.Context(), words[0],
		"http://"+s.servers[s.turn%len(s.servers)].HTTPAddr()+words[1], strings.NewReader(words[2]))
	r.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: testenv.Patience}).Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(body)
}

// await repeats a request until its response has the status and the texts. A text that starts with "!" must be absent.
func (s *adminSite) await(line string, status int, texts ...string) (text string) {
	s.t.Helper()
	if err := harness.Eventually(testenv.Patience, func() error {
		got := 0
		got, text = s.try(line)
		if got != status || slices.ContainsFunc(texts, func(want string) bool {
			bare, isBanned := strings.CutPrefix(want, "!")
			return strings.Contains(text, bare) == isBanned
		}) {
			return fmt.Errorf("%.300s: got %d %.2000s, want %d and %q", line, got, text, status, texts)
		}
		return nil
	}); err != nil {
		s.t.Fatal(err)
	}
	return text
}

// getWhole repeats a GET until its response is not partial, which it may be on a busy machine.
func getWhole[R any](s *adminSite, path string) (response R) {
	s.t.Helper()
	text := s.await("GET "+path, 200, `!"unreachable"`, `!"unavailable_partitions"`, `!"limited"`)
	if err := json.Unmarshal([]byte(text), &response); err != nil {
		s.t.Fatal(err)
	}
	return response
}

func (s *adminSite) createTopic(name string, partitions int, configs string) {
	s.t.Helper()
	s.try(fmt.Sprintf(`POST /v1/topics {"topic":%q,"partitions":%d,"configs":{%s}}`, name, partitions, configs))
	for range s.servers { // The creation may have timed out, and still take effect.
		s.await("GET /v1/topics/"+name, 200, `"under_replicated":0,"offline":0`)
	}
}

func (s *adminSite) client(opts ...kgo.Opt) *kgo.Client {
	return newClient(s.t, s.servers[0].Addr(), append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// follow reads pages until one is at the end, and returns the records and the last cursor.
func (s *adminSite) follow(topic, start string, limit int) (all []string, cursor string) {
	s.t.Helper()
	for {
		page := getWhole[admin.RecordPage](s, fmt.Sprintf("/v1/topics/%s/records?limit=%d&%s", topic, limit, start))
		all, start = append(all, describeServed(page.Records)...), "cursor="+page.NextCursor
		if page.AtEnd {
			return all, start
		}
	}
}

func describeServed(records []admin.LogRecord) (all []string) {
	for _, r := range records {
		all = append(all, fmt.Sprint(r.Partition, "/", r.Offset, "@", int64(r.TimestampMs), "=", *r.Value))
	}
	return all
}

func describeProduced(records []*kgo.Record) (all []string) {
	for _, r := range records {
		all = append(all, fmt.Sprint(r.Partition, "/", r.Offset, "@", r.Timestamp.UnixMilli(), "=", string(r.Value)))
	}
	return all
}

func (s *adminSite) wantRecords(what string, got []string, want []*kgo.Record) {
	s.t.Helper()
	if !slices.Equal(got, describeProduced(want)) {
		s.t.Fatalf("%s:\ngot  %v\nwant %v", what, got, describeProduced(want))
	}
}

func TestHTTPAdmin(t *testing.T) {
	harness.Parallel(t)
	args := []string{"--compaction-check-interval", "20ms", "--group-initial-rebalance-delay", "0"}
	run := func(t *testing.T, servers ...*harness.Server) {
		for name, test := range map[string]func(*adminSite){
			"merged records": testMergedRecords, "unordered timestamps": testUnorderedTimestamps,
			"large records": testLargeRecords, "compacted topic": testCompactedRecords,
			"changing topic": testCursorOfAChangingTopic, "groups": testGroupsOverHTTP,
		} {
			t.Run(name, func(t *testing.T) { test(&adminSite{t: t, servers: servers}) })
		}
	}
	t.Run("one node", func(t *testing.T) {
		s := harness.Start(t, harness.Options{Args: args})
		run(t, s)
		testReadLimits(&adminSite{t: t, servers: []*harness.Server{s}})
	})
	t.Run("three brokers", func(t *testing.T) {
		c := harness.StartCluster(t, 3, args...)
		run(t, c.Brokers...)
		testFrozenBroker(t, c)
	})
}

// testMergedRecords writes plain, committed and aborted batches with all codecs, and compares every way to read them
// with the list of the committed records.
func testMergedRecords(s *adminSite) {
	const topic, partitions = "merged", 6
	t, rng := s.t, rand.New(rand.NewPCG(seeds.New(s.t), 0))
	s.createTopic(topic, partitions, "")
	var writers []*kgo.Client
	for i, codec := range codecs {
		opts := []kgo.Opt{kgo.ProducerBatchCompression(codec.kgo)}
		if i < 2 {
			opts = append(opts, kgo.TransactionalID(fmt.Sprint("merged-", i)))
		}
		writers = append(writers, s.client(opts...))
	}
	var want []*kgo.Record
	at := time.Now().Add(30 * time.Minute) // As in Kafka, a search by time would stop at a later marker.
	for round := range 30 {
		var some []*kgo.Record
		for range 1 + rng.IntN(20) {
			at = at.Add(time.Millisecond)
			some = append(some, &kgo.Record{
				Topic: topic, Partition: rng.Int32N(partitions - 1), Timestamp: at, // The last partition stays empty.
				Value: []byte(strings.Repeat("v", rng.IntN(40))),
			})
		}
		writer, isCommitted := writers[round%len(writers)], true
		if round%len(writers) >= 2 {
			produceSync(t, writer, some...)
		} else {
			isCommitted = rng.IntN(2) == 0
			if err := cmp.Or(writer.BeginTransaction(), writer.ProduceSync(testContext(t), some...).FirstErr(),
				writer.EndTransaction(testContext(t), kgo.TransactionEndTry(isCommitted))); err != nil {
				t.Fatal(err)
			}
		}
		if isCommitted {
			want = append(want, some...)
		} else {
			s.await(fmt.Sprintf("GET /v1/topics/merged/records/%d/%d", some[0].Partition, some[0].Offset), 404)
		}
	}
	last := map[int32]*kgo.Record{}
	for _, r := range want {
		last[r.Partition] = r
	}
	for _, r := range last { // A marker can follow the response to EndTxn.
		s.await(fmt.Sprintf("GET /v1/topics/merged/records/%d/%d", r.Partition, r.Offset), 200)
	}
	checkMergedRecords(s, rng, topic, want)

	_, cursor := s.follow(topic, "last=1", 1)
	open := &kgo.Record{Topic: topic, Value: []byte("open")}
	if err := cmp.Or(writers[0].BeginTransaction(), writers[0].ProduceSync(testContext(t), open).FirstErr()); err != nil {
		t.Fatal(err)
	}
	got, cursor := s.follow(topic, cursor, 5)
	s.wantRecords("an open transaction", got, nil)
	if err := writers[0].EndTransaction(testContext(t), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	s.await("GET /v1/topics/merged/records?"+cursor, 200, `"value":"open"`)
}

func checkMergedRecords(s *adminSite, rng *rand.Rand, topic string, want []*kgo.Record) {
	for _, limit := range []int{3, 2 + rng.IntN(60), 1000} {
		got, _ := s.follow(topic, "from=earliest", limit)
		s.wantRecords("from the start", got, want)
		got, _ = s.follow(topic, fmt.Sprint("last=", limit), 1)
		s.wantRecords("the last", got, want[max(0, len(want)-limit):])
		i := rng.IntN(len(want))
		got, _ = s.follow(topic, fmt.Sprint("time=", want[i].Timestamp.UnixMilli()), limit)
		s.wantRecords("from a time", got, want[i:])
		got, _ = s.follow(topic, fmt.Sprintf("partition=%d&offset=%d", want[i].Partition, want[i].Offset), limit)
		s.wantRecords("from an offset", got, slices.DeleteFunc(slices.Clone(want[i:]),
			func(r *kgo.Record) bool { return r.Partition != want[i].Partition }))
	}
}

// testUnorderedTimestamps checks that pages have each record once, and each partition in order.
func testUnorderedTimestamps(s *adminSite) {
	rng := rand.New(rand.NewPCG(seeds.New(s.t), 0))
	s.createTopic("unordered", 4, "")
	writer, want := s.client(), make([]*kgo.Record, 120)
	for i := range want {
		want[i] = &kgo.Record{
			Topic: "unordered", Partition: int32(i / 30), Value: []byte("v"),
			Timestamp: time.Now().Add(-time.Duration(rng.IntN(20)) * time.Second).Truncate(time.Second),
		}
	}
	for some := range slices.Chunk(want, 7) {
		produceSync(s.t, writer, some...)
	}
	for _, start := range []string{"from=earliest", "last=120"} {
		got, _ := s.follow("unordered", start, 1+rng.IntN(12))
		slices.SortStableFunc(got, func(a, b string) int { return cmp.Compare(a[0], b[0]) })
		s.wantRecords(start, got, want)
	}
}

func testLargeRecords(s *adminSite) {
	s.createTopic("large", 1, "")
	value := strings.Repeat("€", 330_000)
	writer := s.client(kgo.DefaultProduceTopic("large"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	for range 5 {
		produceSync(s.t, writer, &kgo.Record{
			Key: []byte(strings.Repeat("\xff", 2000)), Value: []byte(value),
			Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}},
		})
	}
	for range s.servers {
		page := getWhole[admin.RecordPage](s, "/v1/topics/large/records?last=3")
		if r := page.Records[0]; len(page.Records) != 3 || r.Offset != 2 || *r.Value != value[:1023] || !r.Truncated ||
			len(*r.KeyBase64) != 1368 || r.Bytes != 2000+len(value) || r.Headers != nil {
			s.t.Errorf("the page has %d records, and begins with %+v", len(page.Records), r)
		}
		r := getWhole[admin.LogRecord](s, "/v1/topics/large/records/0/4")
		if *r.Value != value || r.Truncated || r.Headers[0].Value != nil || *r.Headers[1].Value != "" {
			s.t.Errorf("the record has %d bytes and the headers %+v", len(*r.Value), r.Headers)
		}
	}
}

// testReadLimits reads batches that decompress to more than one page may read, and then exceeds a quota.
func testReadLimits(s *adminSite) {
	const count = 280
	s.createTopic("inflating", 1, "")
	writer := s.client(kgo.DefaultProduceTopic("inflating"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	value, records := make([]byte, 990_000), make([]*kgo.Record, count)
	for i := range records {
		records[i] = kgo.SliceRecord(value)
	}
	produceSync(s.t, writer, records...)
	read := func(query string, texts ...string) (page admin.RecordPage) {
		text := s.await("GET /v1/topics/inflating/records?"+query, 200, texts...)
		if err := json.Unmarshal([]byte(text), &page); err != nil {
			s.t.Fatal(err)
		}
		return page
	}
	next := 0
	expect := func(page admin.RecordPage) {
		for _, r := range page.Records {
			if int(r.Offset) != next {
				s.t.Fatalf("got offset %d, want %d", r.Offset, next)
			}
			next++
		}
	}
	page := read("limit=1000", `"limited":true`, `"at_end":false`)
	for expect(page); !page.AtEnd; expect(page) {
		page = read("limit=1000&cursor=" + page.NextCursor)
	}
	if next != count {
		s.t.Errorf("the pages have %d records", next)
	}
	page = read("last=1000", `"limited":true`, `"offset":279`)
	next = count - len(page.Records)
	expect(page)

	_, err := kadm.NewClient(writer).AlterClientQuotas(testContext(s.t), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("http")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 1000}},
	}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.await("GET /v1/topics/inflating/records/0/0", 429, "consumer_byte_rate")
}

func testCompactedRecords(s *adminSite) {
	s.createTopic("compacted", 1, `"cleanup.policy":"compact","internal.segment.bytes":"16384",`+
		`"min.cleanable.dirty.ratio":"0.01"`)
	writer := s.client(kgo.DefaultProduceTopic("compacted"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var kept []*kgo.Record
	for round := range 8 { // Each batch fills a segment, and only its record with a key of its own survives.
		some := make([]*kgo.Record, 100)
		for i := range some {
			some[i] = kgo.KeyStringRecord("same", strings.Repeat("x", 100))
		}
		some[10*round] = kgo.KeyStringRecord(fmt.Sprint(round), "kept")
		produceSync(s.t, writer, some...)
		kept = append(kept, some[10*round])
	}
	s.await("GET /v1/topics/compacted/records?limit=5", 200, "!xxx")
	page := getWhole[admin.RecordPage](s, "/v1/topics/compacted/records?partition=0&offset=1&limit=3")
	s.wantRecords("from a removed offset", describeServed(page.Records), kept[1:4])
	s.await("GET /v1/topics/compacted/records/0/1", 404, "compaction")
	for _, start := range []string{"from=earliest", "last=1000"} {
		got, _ := s.follow("compacted", start, 40)
		s.wantRecords(start, slices.DeleteFunc(got, func(r string) bool { return !strings.HasSuffix(r, "kept") }), kept)
	}
}

// testCursorOfAChangingTopic keeps a cursor while records are deleted, partitions are added, and the topic is replaced.
func testCursorOfAChangingTopic(s *adminSite) {
	s.createTopic("changing", 1, "")
	_, cursor := s.follow("changing", "last=5", 5)
	s.await(`POST /v1/topics/changing/records {"records":[{"value":"deleted"},{"value":"left"}]}`, 200)
	kafka, before := kadm.NewClient(s.client()), kadm.Offsets{}
	before.AddOffset("changing", 0, 1, -1)
	deleted, deleteErr := kafka.DeleteRecords(testContext(s.t), before)
	added, addErr := kafka.CreatePartitions(testContext(s.t), 1, "changing")
	if err := cmp.Or(deleteErr, deleted.Error(), addErr, added.Error()); err != nil {
		s.t.Fatal(err)
	}
	s.await(`POST /v1/topics/changing/records {"value":"added","partition":1}`, 200)
	s.await("GET /v1/topics/changing/records?"+cursor, 200, "!deleted", "left", "added")
	s.await("GET /v1/topics/changing/records?partition=0&"+cursor, 400, "another topic or partition")
	s.await("DELETE /v1/topics/changing", 200)
	s.createTopic("changing", 2, "")
	s.await("GET /v1/topics/changing/records?"+cursor, 400, "created again")
}
