package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricKept    = "throughput kept"
	metricFullest = "fullest broker / mean"
	metricCopied  = "copied / necessary"

	// operatePollEvery is the interval at which a workload asks whether an operation has ended.
	operatePollEvery = 50 * time.Millisecond

	// The balance row has partitions of log-normal size, and doubles the number of brokers.
	balancePartitions = 240
	balanceBrokers    = 2 * clusterSize
)

func (b *bench) operateRows() []row {
	const spare = clusterSize + 1
	s := b.operate
	rows := []row{
		{
			name: "producer beside a move", run: bind(b.runMoveBeside, false), brokers: spare,
			goals: []goal{absolute(metricKept, 0.8)},
		},
		{name: "producer beside an unthrottled move", run: bind(b.runMoveBeside, true), brokers: spare},
		{
			name: "regroup of " + partitionCount(s.regrouped), run: b.runRegroup,
			goals: []goal{absolute(metricPause, 1)},
		},
		{
			name: "drain of " + partitionCount(s.drained), run: b.runDrain, once: true,
			goals: []goal{absolute(metricAcked, 5)},
		},
		{
			name: fmt.Sprintf("balance from %d to %d brokers", clusterSize, balanceBrokers),
			run:  b.runBalance, once: true,
			goals: []goal{absolute(metricFullest, 1.1), absolute(metricCopied, 1.1)},
		},
		{
			name: fmt.Sprintf("move of %d MB", s.movedMB), run: b.runMove, brokers: spare,
			with: []string{kafkaName}, goals: []goal{relative(metricTime, 1, kafkaName)},
		},
	}
	for i := range rows {
		rows[i].fresh = true
	}
	return rows
}

// runDrain measures the time until other brokers have taken over all partitions that broker 1 led.
func (b *bench) runDrain(ctx context.Context, t *target) error {
	topic, cl, all, err := b.newTopicOn(ctx, t, b.operate.drained, []int32{1, 2, 3}, []int32{1, 3, 2})
	if err != nil {
		return err
	}
	defer cl.Close()
	began := time.Now()
	if err := t.brokers[1].call(ctx, "cluster/drain", map[string]int{"broker": 1}, nil); err != nil {
		return err
	}
	err = poll(ctx, func() (bool, error) {
		partitions, err := describePartitions(ctx, cl, topic)
		return !slices.ContainsFunc(partitions, func(p partitionInfo) bool { return p.Leader <= 1 }), err
	})
	if err != nil {
		return err
	}
	b.recordTime("until all have a new leader", time.Since(began))
	took, err := b.timeAcks(ctx, cl, all, began)
	if err != nil {
		return err
	}
	b.recordTime(metricAcked, slices.Max(took))
	return nil
}

// runBalance fills three brokers, adds three more, and balances them.
func (b *bench) runBalance(ctx context.Context, t *target) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: balancePartitions})
	if err != nil {
		return err
	}
	f := movedFill(max(b.operate.movedMB/2, 1))
	f.assign = logNormal(balancePartitions, f.records)
	if err := b.fill(ctx, t, topic, f); err != nil {
		return err
	}
	for len(t.brokers) < balanceBrokers {
		if err := b.join(t); err != nil {
			return err
		}
	}
	if _, err := t.awaitStable(ctx, topic); err != nil {
		return err
	}
	before, err := t.peerBytes()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := t.brokers[0].balance(ctx); err != nil {
		return err
	}
	b.recordTime(metricTime, time.Since(began))
	after, err := t.peerBytes()
	return errors.Join(err, b.recordBalance(ctx, t, after-before))
}

// peerBytes returns the bytes that all brokers have received from each other.
func (t *target) peerBytes() (sum float64, err error) {
	for _, n := range t.brokers {
		metrics, err := harness.Scrape(n.web)
		if err != nil {
			return 0, err
		}
		received, err := metrics.Sum("chronos_peer_received_bytes_total")
		if err != nil {
			return 0, err
		}
		sum += received
	}
	return sum, nil
}

// logNormal returns a function that distributes records so that the sizes of the partitions are
// log-normal. The sizes are the same in every run.
func logNormal(partitions, records int) func(i int, r *kgo.Record) {
	random, ends, total := rand.New(rand.NewPCG(1, 1)), make([]float64, partitions), 0.0
	for i := range ends {
		total += math.Exp(random.NormFloat64())
		ends[i] = total
	}
	return func(i int, r *kgo.Record) {
		partition, _ := slices.BinarySearch(ends, total*float64(i)/float64(records))
		r.Partition = int32(partition)
	}
}

// join adds a broker to a cluster of chronos.
func (b *bench) join(t *target) error {
	peers, err := freeAddrs(1)
	if err != nil {
		return err
	}
	node := len(t.brokers) + 1
	n, err := b.prepare(t.server, row{}, node, peers)
	if err != nil {
		return err
	}
	n.launch.Args = append(n.launch.Args, harness.BrokerArgs(node, peers[0], "--join", t.peer)...)
	if err := n.start(); err != nil {
		return fmt.Errorf("start node %d: %w", node, err)
	}
	t.brokers = append(t.brokers, n)
	return nil
}

// balance starts the only operation of the broker's cluster, and waits until it is done.
func (t *target) balance(ctx context.Context) error {
	if err := t.call(ctx, "cluster/balance", struct{}{}, nil); err != nil {
		return err
	}
	return poll(ctx, func() (bool, error) {
		var list struct {
			Operations []struct {
				State string `json:"state"`
			} `json:"operations"`
		}
		err := t.call(ctx, "cluster/operations", nil, &list)
		return len(list.Operations) > 0 && list.Operations[0].State == "done", err
	})
}

// recordBalance records how evenly the brokers are filled, and compares the copied bytes with the
// new brokers' even share of all replicas.
func (b *bench) recordBalance(ctx context.Context, t *target, copied float64) error {
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	dirs, err := kadm.NewClient(cl).DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return fmt.Errorf("describe the log directories: %w", err)
	}
	var fullest, total float64
	for i := range t.brokers {
		size := float64(dirs[int32(i+1)].Size())
		fullest, total = max(fullest, size), total+size
	}
	mean := total / balanceBrokers
	b.record(metricFullest, fullest/mean, unitRatio)
	b.record(metricCopied, copied/(mean*(balanceBrokers-clusterSize)), unitRatio)
	return nil
}

// poll calls isDone until it returns true or an error.
func poll(ctx context.Context, isDone func() (bool, error)) error {
	for {
		if done, err := isDone(); done || err != nil {
			return err
		}
		if err := wait(ctx, operatePollEvery); err != nil {
			return err
		}
	}
}

// call sends a request to the HTTP API: a POST of in, or a GET if in is nil. It decodes the
// response into out, unless that is nil.
func (t *target) call(ctx context.Context, path string, in, out any) error {
	method, content := http.MethodGet, []byte(nil)
	var encodeErr error
	if in != nil {
		method = http.MethodPost
		content, encodeErr = json.Marshal(in)
	}
	url := "http://" + t.web + "/v1/" + path
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(content))
	if err = errors.Join(encodeErr, err); err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err == nil && response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s: %.400s", method, path, response.Status, body)
	case err == nil && out != nil:
		return json.Unmarshal(body, out)
	}
	return err
}
