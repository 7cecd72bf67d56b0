package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// httpRecord is a record in a produce request.
type httpRecord struct {
	Value          string            `json:"value"`
	Key            string            `json:"key,omitempty"`
	Partition      *int              `json:"partition,omitempty"`
	Schedule       map[string]string `json:"schedule,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
}

func batchBody(records ...httpRecord) string {
	body, _ := json.Marshal(map[string]any{"records": records})
	return string(body)
}

// posted is a response to a produce request, or its problem. status is 0 if there was no response.
type posted struct {
	httpapi.Produced
	status int
	text   string
}

func post(s *harness.Server, topic, body string, idempotencyKey ...string) (p posted) {
	r, _ := http.NewRequest("POST", "http://"+s.HTTPAddr()+"/v1/topics/"+topic+"/records", strings.NewReader(body))
	r.Header = http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": idempotencyKey}
	r.GetBody = nil // Otherwise Go's client would repeat a request with an idempotency key by itself.
	response, err := (&http.Client{Timeout: testenv.Patience}).Do(r)
	if err != nil {
		return posted{text: err.Error()}
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	p.text = string(text)
	if err == nil && json.Unmarshal(text, &p.Produced) == nil {
		p.status = response.StatusCode
	}
	return p
}

func (p posted) want(t *testing.T, status int, text string) posted {
	t.Helper()
	if p.status != status || !strings.Contains(p.text, text) {
		t.Fatalf("got %d %.2000s\nwant %d and %s", p.status, p.text, status, text)
	}
	return p
}

// storedValues returns a topic's values by partition and offset.
func storedValues(t *testing.T, addr, topic string) map[[2]int64]string {
	t.Helper()
	all := map[[2]int64]string{}
	for _, r := range consumeAll(t, addr, topic) {
		all[[2]int64{int64(r.Partition), r.Offset}] = string(r.Value)
	}
	return all
}

func TestHTTPProduce(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	for name, test := range map[string]func(*testing.T, *harness.Server){
		"receipts":         testHTTPReceipts,
		"as Kafka":         testHTTPMatchesKafka,
		"schedules":        testHTTPSchedules,
		"invalid":          testInvalidHTTPBatch,
		"failed partition": testFailedHTTPPartition,
	} {
		t.Run(name, func(t *testing.T) { test(t, s) })
	}
	t.Run("quota", func(t *testing.T) { testHTTPQuota(t, s) }) // last, because it throttles the others
}

// testHTTPReceipts sends random mixes of plain, overdue, future and duplicate records from several
// clients, kills the server, and compares each receipt with what the topic has.
func testHTTPReceipts(t *testing.T, s *harness.Server) {
	const clients, rounds = 4, 12
	seed := seeds.New(t)
	var sent [clients][]httpRecord
	var got [clients][]httpapi.Receipt
	for _, partitions := range []int32{1, 3} { // A single partition appends without ID locks.
		topic := fmt.Sprint("receipts-", partitions)
		createNamedTopic(t, s.Addr(), topic, partitions, "max.message.bytes", "2000")
		var running sync.WaitGroup
		for c := range clients {
			rng := rand.New(rand.NewPCG(seed, uint64(c)))
			sent[c], got[c] = nil, nil
			running.Go(func() {
				for round := range rounds {
					records := randomHTTPRecords(rng, fmt.Sprint(c, "-", round), round)
					p := post(s, topic, batchBody(records...))
					if p.status != 200 || len(p.Receipts) != len(records) {
						t.Errorf("%d %s", p.status, p.text)
						return
					}
					sent[c], got[c] = append(sent[c], records...), append(got[c], p.Receipts...)
				}
			})
		}
		running.Wait()
		s.Kill()
		s.Up()
		checkHTTPReceipts(t, s, topic, slices.Concat(sent[:]...), slices.Concat(got[:]...))
	}
}

// randomHTTPRecords returns a batch whose idempotency keys collide within the batch, with the same
// round of other clients, and with the previous round.
func randomHTTPRecords(rng *rand.Rand, name string, round int) []httpRecord {
	records := make([]httpRecord, 1+rng.IntN(30))
	for i := range records {
		r := &records[i]
		r.Value, r.Key = fmt.Sprint(name, "-", i), []string{"", "a", "b", "c"}[rng.IntN(4)]
		r.Schedule = []map[string]string{nil, nil, {"in": "0s"}, {"in": "1h", "id": r.Value}}[rng.IntN(4)]
		if rng.IntN(3) > 0 {
			r.IdempotencyKey = fmt.Sprint(20*round + rng.IntN(30))
		}
	}
	return records
}

func checkHTTPReceipts(t *testing.T, s *harness.Server, topic string, sent []httpRecord, got []httpapi.Receipt) {
	stored, pending := storedValues(t, s.Addr(), topic), map[string]httpapi.Schedule{}
	var page httpapi.Page
	response, err := http.Get("http://" + s.HTTPAddr() + "/v1/schedules?limit=1000&topic=" + topic)
	if err != nil || json.NewDecoder(response.Body).Decode(&page) != nil || response.Body.Close() != nil {
		t.Fatal(err, page)
	}
	for _, one := range page.Schedules {
		pending[*one.ID] = one
	}
	copies, accepted := map[string]int{}, map[string]int{}
	for _, value := range stored {
		copies[value]++
	}
	for i, r := range sent {
		receipt, want := got[i], 1
		waiting, isPending := pending[r.Value]
		if isPending {
			copies[r.Value]++
		}
		switch {
		case receipt.Duplicate:
			want = 0
		case receipt.Offset != nil && stored[[2]int64{int64(receipt.Partition), int64(*receipt.Offset)}] != r.Value,
			receipt.Offset == nil && (r.Schedule == nil || receipt.DueMs == nil),
			isPending && (waiting.Partition != receipt.Partition || waiting.DueMs != *receipt.DueMs):
			t.Errorf("%+v has the wrong receipt %+v", r, receipt)
		}
		accepted[r.IdempotencyKey] += want
		if copies[r.Value] != want || r.IdempotencyKey == "" && want == 0 {
			t.Errorf("%+v with the receipt %+v is stored %d times", r, receipt, copies[r.Value])
		}
	}
	for key, n := range accepted {
		if key != "" && n != 1 {
			t.Errorf("%d records with the idempotency key %s were accepted", n, key)
		}
	}
}

func testHTTPMatchesKafka(t *testing.T, s *harness.Server) {
	topic := createTopic(t, s.Addr(), 7)
	// Java's murmur2 of these keys is -973932308, -790332482 and 479470107.
	for key, want := range map[string]int32{"21": 1173551340 % 7, "foobar": 1357151166 % 7, "abc": 479470107 % 7} {
		post(s, topic, `{"value":1,"key":"`+key+`"}`).want(t, 200, fmt.Sprintf(`"partition":%d,`, want))
	}
	produceSync(t, newClient(t, s.Addr()),
		&kgo.Record{Topic: topic, Headers: []kgo.RecordHeader{{Key: "chronos-message-id", Value: []byte("from-kafka")}}})
	post(s, topic, `{"value":1}`, "from-kafka").want(t, 200, `"duplicate":true`)

	post(s, "auto", `{"key_base64":"/w==","value":{"a": 1},"headers":{"trace":"é"}}`).want(t, 200, `"offset":0`)
	post(s, "auto", `{"key":"","tombstone":true}`).want(t, 200, `"offset":1`)
	records := consumeAll(t, s.Addr(), "auto")
	first, second := records[0], records[1]
	got := fmt.Sprintf("%q %q %q", first.Key, first.Value, first.Headers)
	if got != `"\xff" "{\"a\":1}" [{"trace" "é"}]` ||
		time.Since(first.Timestamp).Abs() > time.Hour || second.Key == nil || second.Value != nil {
		t.Errorf("the records are %s at %v, and %+v", got, first.Timestamp, second.Record)
	}
	headers := `{"value":1,"idempotency_key":"k","headers":[{"name":"chronos-message-accepted","value":%q}]}`
	post(s, "auto", `{"value":1}`, "k").want(t, 200, `"offset":2`)
	accepted := consumeAll(t, s.Addr(), "auto")[2].Headers[1].Value
	post(s, "auto", fmt.Sprintf(headers, accepted)).want(t, 400, "would have no effect; remove the header")
}

func testHTTPSchedules(t *testing.T, s *harness.Server) {
	topic := createTopic(t, s.Addr(), 3)
	const yearly = `{"value":"report","schedule":{"id":"r","every":"300d","count":2,"overlap":"skip","jitter":"1h"}}`
	post(s, topic, yearly).want(t, 200, `"due_ms":`)
	post(s, topic, yearly).want(t, 200, `"duplicate":false,"unchanged":true`)
	if p := post(s, topic, `{"schedule":{"cancel":"r"}}`).want(t, 200, `"duplicate":false`); p.Warnings != nil {
		t.Errorf("the cancellation has missed its record: %s", p.text)
	}
	post(s, topic, `{"schedule":{"cancel":"never used"}}`).want(t, 200, "so the cancellation had no effect")
	due := post(s, topic, `{"value":"soon","schedule":{"in":"50ms","jitter":"50ms"}}`).want(t, 200, "").Receipts[0].DueMs
	if got := consume(t, s.Addr(), topic, 1)[0].Headers[0]; string(got.Value) != fmt.Sprint(*due) {
		t.Errorf("the receipt says %d, and the record %s=%s", *due, got.Key, got.Value)
	}
}

func testInvalidHTTPBatch(t *testing.T, s *harness.Server) {
	topic := createTopic(t, s.Addr(), 2)
	good := httpRecord{Value: "good", Partition: new(0), IdempotencyKey: "good"}
	for _, name := range []string{topic, "never-created"} {
		bad := httpRecord{Schedule: map[string]string{"cron": "0 0 30 2 *"}}
		post(s, name, batchBody(good, bad)).want(t, 400, "records[1].schedule.cron: ")
		post(s, name, batchBody(good, httpRecord{Partition: new(2)})).want(t, 404, "has no partition 2")
		post(s, name, batchBody(good, httpRecord{Value: strings.Repeat("v", 2<<20)})).want(t, 413, "max.message.bytes")
	}
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__chronos_new"} {
		post(s, name, batchBody(good)).want(t, 400, "is internal")
	}
	post(s, "a%20b", batchBody(good)).want(t, 400, "invalid topic name")
	topics, err := kadm.NewClient(newClient(t, s.Addr())).ListTopicsWithInternal(testContext(t))
	if err != nil || topics.Has("never-created") || topics.Has("__chronos_new") {
		t.Errorf("the topics are %v, %v", topics.Names(), err)
	}
	post(s, topic, batchBody(good)).want(t, 200, `"offset":0,"duplicate":false`)
}

// testFailedHTTPPartition has a partition refuse the first of its two batches.
func testFailedHTTPPartition(t *testing.T, s *harness.Server) {
	topic := createTopic(t, s.Addr(), 2, "chronos.schedule.max.pending", "1", "max.message.bytes", "1000")
	later := httpRecord{Partition: new(1), Schedule: map[string]string{"in": "1h"}}
	p := post(s, topic, batchBody(later, later, httpRecord{Partition: new(0), Value: "stored"},
		httpRecord{Partition: new(1), Value: strings.Repeat("v", 600)})).want(t, 409, "3 of 4 records were not stored")
	if stored := storedValues(t, s.Addr(), topic); len(stored) != 1 || p.Receipts[2].Error != "" ||
		!strings.Contains(p.Receipts[3].Error, "chronos.schedule.max.pending") {
		t.Errorf("the topic has %v after %s", stored, p.text)
	}
}

// testHTTPQuota uses up a quota through Kafka, which HTTP must then respect.
func testHTTPQuota(t *testing.T, s *harness.Server) {
	topic, w := createTopic(t, s.Addr(), 1), newWorkstation(t)
	w.expect(0, "quota set --user ANONYMOUS --produce-rate 10 --bootstrap "+s.Addr(), "")
	produceSync(t, newClient(t, s.Addr(), kgo.ProducerBatchCompression(kgo.NoCompression())),
		&kgo.Record{Topic: topic, Value: make([]byte, 50_000)})
	post(s, topic, `{"value":1}`).want(t, 429, "User:ANONYMOUS is over its quota")
	w.expect(0, "quota delete --user ANONYMOUS --bootstrap "+s.Addr(), "")
	w.expect(0, "quota set --client-id http --produce-rate 10 --bootstrap "+s.Addr(), "")
	post(s, topic, batchBody(httpRecord{Value: strings.Repeat("v", 50_000)})).want(t, 200, `"offset":1`)
	post(s, topic, `{"value":1}`).want(t, 429, "try again in")
}

func TestHTTPProduceWithoutAutoCreation(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{Args: []string{"--auto-create-topics=false"}})
	post(s, "missing", `{"value":1}`).want(t, 404, "create it first")
}

// testProduce is a step of TestPermissionsAcrossBrokers.
func (c aclCluster) testProduce() {
	const record = `/records {"value":"x","partition":0}`
	c.createTopic("inbox", 1)
	c.createUser("poster", "Write topic inbox", "Write topic new-inbox", "Write topic __consumer_offsets",
		"Create topic other-inbox")
	c.await("poster", "POST /v1/topics/inbox"+record, "200 OK", `"offset":`)
	c.expect("", "POST /v1/topics/inbox"+record, "401 Unauthorized")
	c.expect("poster", "POST /v1/topics/other-inbox"+record, "403 Forbidden", "needs Write")
	c.expect("poster", "POST /v1/topics/new-inbox"+record, "403 Forbidden", "needs Create")
	c.expect("poster", "POST /v1/topics/__consumer_offsets"+record, "400 Bad Request", "is internal")
	c.expect("admin", "GET /v1/schedules/count?topic=new-inbox", "404 Not Found")
	c.setPermission("poster", "Create topic new-inbox", true)
	c.await("poster", "POST /v1/topics/new-inbox"+record, "200 OK")
	logs := c.Brokers[0].Logs()
	if !strings.Contains(logs, "topic auto-created topic=new-inbox") || strings.Contains(logs, "topic=other-inbox") {
		c.t.Error("the audit log does not have exactly the created topic")
	}
}

// TestHTTPProduceSurvivesAKilledLeader has clients repeat each request at the next broker until it
// succeeds, while a leader is killed and restarted.
func TestHTTPProduceSurvivesAKilledLeader(t *testing.T) {
	harness.Parallel(t)
	const clients, requestsPerPhase = 6, 40
	c := harness.StartCluster(t, 3, "--num-partitions", "6")
	var done, failed atomic.Int64
	var stop atomic.Bool
	succeeded := make(chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	defer stop.Store(true)
	var claims [clients]map[string][]httpapi.Receipt
	for client := range clients { // Their first requests race to create the topic.
		claims[client] = map[string][]httpapi.Receipt{}
		running.Go(func() {
			for n, broker := 0, client; !stop.Load(); n++ {
				name := fmt.Sprint(client, "-", n)
				records := []httpRecord{
					{Value: name + "a"},
					{Value: name + "b", Key: name},
					{Value: name + "c", Key: name + "c", Schedule: map[string]string{"in": "0s"}},
					{Value: name + "d", Key: name + "d", IdempotencyKey: name},
				}
				if err := harness.Eventually(testenv.Patience, func() error {
					broker++
					p := post(c.Brokers[broker%3], "jobs", batchBody(records...), name)
					for i, receipt := range p.Receipts {
						claims[client][records[i].Value] = append(claims[client][records[i].Value], receipt)
					}
					if p.status == 200 {
						return nil
					}
					failed.Add(1)
					if p.status != 0 && p.status != 503 {
						t.Errorf("%d %s", p.status, p.text)
					}
					return fmt.Errorf("%d %s", p.status, p.text)
				}); err != nil {
					t.Error(err)
					return
				}
				done.Add(1)
				select {
				case succeeded <- struct{}{}:
				default:
				}
			}
		})
	}
	awaitRequests := func() {
		for range requestsPerPhase {
			select {
			case <-succeeded:
			case <-time.After(testenv.Patience):
				t.Fatalf("only %d requests have succeeded", done.Load())
			}
		}
	}
	for partition := range int32(2) {
		awaitRequests()
		leader := c.Broker(c.Leader("jobs", partition))
		leader.Kill()
		awaitRequests()
		leader.Up()
	}
	stop.Store(true)
	running.Wait()
	t.Logf("%d requests, %d failed tries", done.Load(), failed.Load())
	checkStoredOnce(t, storedValues(t, c.Brokers[0].Addr(), "jobs"), claims[:])
}

// checkStoredOnce checks that each record is stored once, and where its receipts say.
func checkStoredOnce(t *testing.T, stored map[[2]int64]string, claims []map[string][]httpapi.Receipt) {
	copies, duplicates := map[string]int{}, 0
	for _, value := range stored {
		copies[value]++
	}
	for _, byValue := range claims {
		for value, receipts := range byValue {
			accepted := 0
			for _, r := range receipts {
				if r.Duplicate {
					duplicates++
				} else if r.Error == "" {
					accepted++
				}
				if r.Offset != nil && stored[[2]int64{int64(r.Partition), int64(*r.Offset)}] != value {
					t.Errorf("%s is not at offset %d of partition %d", value, *r.Offset, r.Partition)
				}
			}
			if copies[value] != 1 || accepted > 1 {
				t.Errorf("%s is stored %d times, and was accepted %d times", value, copies[value], accepted)
			}
		}
	}
	t.Logf("%d receipts report a duplicate", duplicates)
}
