package runload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Topic and Partitions describe the queue that New creates.
const (
	Topic      = "orders"
	Partitions = 3
)

const (
	// Patience is longer than the two sweeps of a repair, also on a busy machine.
	Patience = testenv.Patience
	// requestMax is longer than a failover.
	requestMax = 20 * time.Second
	// Short locks expire under frozen workers. Long ones outlast the pauses of a busy machine.
	shortLock, longLock = time.Second, 45 * time.Second
)

// Flags are the server flags that the load needs.
var Flags = []string{"--group-share-min-record-lock-duration", "1s"}

type object = map[string]any

// Options describe the servers and the load.
type Options struct {
	HTTPAddrs, KafkaAddrs []string
	Seed                  uint64
	// HasFaults lets workers freeze, and attempts run twice.
	HasFaults bool
	// Lock is the queue's. The default is short with faults, and long without them.
	Lock time.Duration
	// RelayedTopic is a topic at KafkaAddrs, from which a relay copies the requests to the queue.
	RelayedTopic string
	// Workers replaces the package's own workers. It must return when ctx ends.
	Workers func(ctx context.Context, rng *rand.Rand)
}

// At returns the options for the brokers of a cluster.
func At(c *harness.Cluster, seed uint64) Options {
	o := Options{KafkaAddrs: c.Addrs(), Seed: seed, HasFaults: true}
	for _, s := range c.Brokers {
		o.HTTPAddrs = append(o.HTTPAddrs, s.HTTPAddr())
	}
	return o
}

// Queue is a workflow queue, and what its clients and workers have seen.
type Queue struct {
	Options
	// Name may change while the load is stopped.
	Name string

	t      *testing.T
	client http.Client

	rng       *rand.Rand // of the test's goroutine
	load      *load
	isSending atomic.Bool
	// turns lets a test keep the workers from the jobs.
	turns sync.RWMutex

	mu      sync.Mutex
	history runoracle.History
	// frozen has the late commit of each run's frozen worker.
	frozen map[string]func()
	// keyed has the signals with idempotency keys, by their data. A restart has consumed forgotten.
	keyed     map[string]runoracle.Request
	forgotten *runoracle.Request
	effects   map[string]int
	// lag is a moving average of how late the jobs are. The last one has come at lastJob.
	lag     time.Duration
	lastJob time.Time
}

// New creates the queue in running servers, and starts no load.
func New(t *testing.T, o Options) *Queue {
	lock := longLock
	if o.HasFaults {
		lock = shortLock
	}
	q := &Queue{
		Options: o, Name: Topic, t: t, rng: rand.New(rand.NewPCG(o.Seed, 0)),
		frozen: map[string]func(){}, keyed: map[string]runoracle.Request{}, effects: map[string]int{},
		history: runoracle.History{Workflows: workflows, HasFaults: o.HasFaults},
	}
	q.client.Timeout, q.client.Transport = requestMax, &http.Transport{MaxIdleConnsPerHost: workers}
	t.Cleanup(q.client.CloseIdleConnections)
	// The faults must not use up a job's attempts.
	settings := object{
		"name": Topic, "workflows": true, "partitions": Partitions, "backoff": "0s", "attempts": 25,
		"lock": cmp.Or(o.Lock, lock).String(),
	}
	q.Must("create the queue", func() error {
		return q.Call(t.Context(), o.HTTPAddrs[0], "POST /queues", settings, nil)
	})
	return q
}

// Must repeats try until it succeeds, and ends the test after Patience.
func (q *Queue) Must(what string, try func() error) {
	q.t.Helper()
	if err := harness.Eventually(Patience, try); err != nil {
		q.t.Fatalf("%s: %v", what, err)
	}
}

func (q *Queue) locked(fn func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	fn()
}

// Note counts an effect.
func (q *Queue) Note(effect string) { q.locked(func() { q.effects[effect]++ }) }

// Count returns how often an effect has occurred.
func (q *Queue) Count(effect string) (n int) {
	q.locked(func() { n = q.effects[effect] })
	return n
}

// Effects returns all counts.
func (q *Queue) Effects() (all map[string]int) {
	q.locked(func() { all = maps.Clone(q.effects) })
	return all
}

func (q *Queue) anyBroker(rng *rand.Rand) string { return q.HTTPAddrs[rng.IntN(len(q.HTTPAddrs))] }

var errNotFound = errors.New("not found")

// Call sends one request. In the route, {} stands for the queue.
func (q *Queue) Call(ctx context.Context, addr, route string, body, into any) error {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "{}", q.Name), " ")
	var encoded bytes.Buffer
	if body != nil {
		encoder := json.NewEncoder(&encoded)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+addr+"/v1"+path, &encoded)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := q.client.Do(request)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(response.Body)
	switch err = errors.Join(err, response.Body.Close()); {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%w: %s", errNotFound, text)
	case response.StatusCode != http.StatusOK:
		q.Note(fmt.Sprint("status ", response.StatusCode))
		return fmt.Errorf("%s: %d %s", route, response.StatusCode, text)
	case into == nil:
		return nil
	}
	return json.Unmarshal(text, into)
}

// Results is the response to requests for runs, or to commits.
type Results struct{ Results []Result }

// Result is the response to one of them.
type Result struct {
	Result, Detail, Revision string
	Cancelled                bool
}

// Change sends one request for a run, and returns its result. The history lacks it.
func (q *Queue) Change(addr string, request map[string]any) (string, error) {
	var got Results
	body := object{"requests": []object{request}}
	if err := q.Call(q.t.Context(), addr, "POST /queues/{}/runs", body, &got); err != nil {
		return "", err
	}
	return got.Results[0].Result, nil
}

// Read adds a view of a run to the history.
func (q *Queue) Read(addr, id string) (*runoracle.Run, error) {
	v := &runoracle.View{ID: id, Asked: time.Now()}
	err := q.Call(q.t.Context(), addr, "GET /queues/{}/run?values=true&id="+id, nil, &v.Run)
	if err != nil && !errors.Is(err, errNotFound) {
		return nil, err
	}
	v.Got = time.Now()
	q.locked(func() { q.history.Views = append(q.history.Views, v) })
	return &v.Run, nil
}
