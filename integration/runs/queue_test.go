package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	topic      = "orders"
	partitions = 3
	// requestMax is longer than a failover, and patience is longer than the two sweeps of a repair.
	requestMax = 20 * time.Second
	patience   = time.Minute
	// Short locks expire under frozen workers. Long ones outlast the pauses of a busy machine.
	shortLock, longLock = "1s", "45s"
	kafkaPause          = 50 * time.Millisecond
)

var serverFlags = []string{"--group-share-min-record-lock-duration", "1s", "--compaction-check-interval", "200ms"}

type object = map[string]any

// queue is a workflow queue, and what its clients and workers have seen.
type queue struct {
	t       *testing.T
	cluster *harness.Cluster
	client  http.Client

	rng  *rand.Rand // of the test's goroutine
	load *load
	// turns lets a purge keep the workers from the jobs.
	turns sync.RWMutex

	mu      sync.Mutex
	history runoracle.History
	// frozen has the late commit of each run's frozen worker.
	frozen  map[string]func()
	effects map[string]int
}

func newQueue(t *testing.T, brokers int, lock string) *queue {
	q := &queue{t: t, frozen: map[string]func(){}, effects: map[string]int{}}
	q.client = http.Client{Timeout: requestMax, Transport: &http.Transport{MaxIdleConnsPerHost: workers}}
	t.Cleanup(q.client.CloseIdleConnections)
	if brokers > 1 {
		q.cluster = harness.PrepareCluster(t, make([]string, brokers), serverFlags...)
	} else {
		q.cluster = harness.PrepareSingle(t, serverFlags...)
	}
	q.cluster.UpAll()
	// The faults must not use up a job's attempts.
	settings := object{
		"name": topic, "workflows": true, "partitions": partitions, "lock": lock, "backoff": "0s", "attempts": 25,
	}
	q.must("create the queue", func() error {
		return q.call(t.Context(), q.cluster.Brokers[0], "POST /queues", settings, nil)
	})
	return q
}

func (q *queue) must(what string, try func() error) {
	q.t.Helper()
	if err := harness.Eventually(patience, try); err != nil {
		q.t.Fatalf("%s: %v", what, err)
	}
}

func (q *queue) locked(fn func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	fn()
}

func (q *queue) note(effect string) { q.locked(func() { q.effects[effect]++ }) }

func (q *queue) count(effect string) (n int) {
	q.locked(func() { n = q.effects[effect] })
	return n
}

func (q *queue) anyBroker(rng *rand.Rand) *harness.Server {
	return q.cluster.Brokers[rng.IntN(len(q.cluster.Brokers))]
}

var errNotFound = errors.New("not found")

// call sends one request. In the route, {} stands for the queue.
func (q *queue) call(ctx context.Context, s *harness.Server, route string, body, into any) error {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "{}", topic), " ")
	var encoded bytes.Buffer
	if body != nil {
		encoder := json.NewEncoder(&encoded)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.HTTPAddr()+"/v1"+path, &encoded)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := q.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%w: %s", errNotFound, text)
	case response.StatusCode != http.StatusOK:
		q.note(fmt.Sprint("status ", response.StatusCode))
		return fmt.Errorf("%s: %d %s", route, response.StatusCode, text)
	case into == nil:
		return nil
	}
	return json.Unmarshal(text, into)
}

type results struct {
	Results []struct {
		Result, Detail, Revision string
	}
}

// change sends one request for a run, and returns its result.
func (q *queue) change(s *harness.Server, request object) (string, error) {
	var got results
	if err := q.call(q.t.Context(), s, "POST /queues/{}/runs", object{"requests": []object{request}}, &got); err != nil {
		return "", err
	}
	return got.Results[0].Result, nil
}

// read adds a view of a run to the history.
func (q *queue) read(s *harness.Server, id string) (*runoracle.Run, error) {
	v := &runoracle.View{ID: id, Asked: time.Now()}
	err := q.call(q.t.Context(), s, "GET /queues/{}/run?values=true&id="+id, nil, &v.Run)
	if err != nil && !errors.Is(err, errNotFound) {
		return nil, err
	}
	v.Got = time.Now()
	q.locked(func() { q.history.Views = append(q.history.Views, v) })
	return &v.Run, nil
}

func (q *queue) producer(more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(harness.Quick(kafkaPause, append(more, kgo.SeedBrokers(q.cluster.Addrs()...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(topic))...)...)
}

func recordOf(r *runoracle.Request, partition int32) *kgo.Record {
	name := map[string]string{"start": "order", "signal": "paid", "cancel": "unwanted"}[r.Op]
	record := &kgo.Record{
		Partition: partition, Key: []byte(r.ID), Value: []byte(r.Data),
		Headers: []kgo.RecordHeader{{Key: "chronos-run-" + r.Op, Value: []byte(name)}},
	}
	if r.DelayMs > 0 {
		delay := kgo.RecordHeader{Key: "chronos-schedule-delay", Value: fmt.Append(nil, r.DelayMs, "ms")}
		record.Headers = append(record.Headers, delay)
	}
	return record
}

func requestOf(r *runoracle.Request) object {
	request := object{"op": r.Op, "id": r.ID}
	switch r.Op {
	case "start":
		request["workflow"], request["data"] = "order", json.RawMessage(r.Data)
		if r.DelayMs > 0 {
			request["delay"] = fmt.Sprint(r.DelayMs, "ms")
		}
	case "signal":
		request["name"], request["data"] = "paid", json.RawMessage(r.Data)
		request["idempotency_key"] = strings.Trim(r.Data, `".`)
	}
	return request
}
