package runload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

const (
	// The clients share the newest recentRuns IDs, and add one for each requestsPerRun requests.
	recentRuns     = 12
	requestsPerRun = 6
	batchMax       = 3
	// One run in accountEvery is an account.
	accountEvery = 5
	kafkaPause   = 50 * time.Millisecond
)

func (q *Queue) recent(rng *rand.Rand) int {
	return q.Count("request")/requestsPerRun + rng.IntN(recentRuns)
}

// idOf begins with the name of the run's workflow.
func idOf(n int) string {
	if n%accountEvery == 0 {
		return fmt.Sprint("account-", n)
	}
	return fmt.Sprint("order-", n)
}

// nextRequest sends half of the cancellations to older runs, which are in their later calls.
func (q *Queue) nextRequest(rng *rand.Rand) *runoracle.Request {
	q.Note("request")
	n := q.recent(rng)
	r := &runoracle.Request{Op: "signal", Data: uniqueData(rng), Sent: time.Now()}
	switch roll := rng.IntN(100); {
	case roll < 40:
		r.Op = "start"
		if chance(rng, 25) {
			r.DelayMs = 1 + rng.Int64N(timerMaxMs)
			q.Note("delayed start")
		}
	case roll < 42:
		r.Op = "cancel"
	case roll < 44:
		r.Op, n = "cancel", rng.IntN(n+1)
	case roll < 60: // A restart needs a backlog of signals.
		n -= n % accountEvery
	}
	r.ID = idOf(n)
	return r
}

func (q *Queue) record(verdict runoracle.Verdict, all ...*runoracle.Request) {
	q.locked(func() {
		for _, r := range all {
			r.Verdict, r.Answered = verdict, time.Now()
			q.history.Requests = append(q.history.Requests, *r)
		}
	})
}

func (q *Queue) sendOverHTTP(rng *rand.Rand) {
	var repeated *runoracle.Request
	q.locked(func() { repeated, q.forgotten = q.forgotten, nil })
	if repeated != nil {
		repeated.Sent = time.Now()
		q.send(rng, repeated)
		q.Note("repetition of a consumed signal")
	}
	r := q.nextRequest(rng)
	if chance(rng, 4) {
		r.Op, r.ID, r.DelayMs = "terminate", idOf(max(q.recent(rng)-recentRuns, 0)), 0
		q.Note("termination")
	}
	q.send(rng, r)
}

// retryStalled retries the runs that are listed as stalled.
func (q *Queue) retryStalled(rng *rand.Rand) {
	var got struct{ Runs []runoracle.Run }
	const route = "GET /queues/{}/runs?state=stalled"
	if q.Call(q.t.Context(), q.anyBroker(rng), route, nil, &got) != nil {
		return // The next call finds them.
	}
	for _, r := range got.Runs {
		q.look(r.ID, rng)
		if r.Parent == "" && !r.IsCancelled && q.isMischievous(rng, 20) {
			q.send(rng, &runoracle.Request{Op: "cancel", ID: r.ID, Sent: time.Now()})
			q.Note("cancellation of a stalled run")
			continue
		}
		q.send(rng, &runoracle.Request{Op: "retry", ID: r.ID, Sent: time.Now()})
		q.Note("retry")
	}
}

func (q *Queue) send(rng *rand.Rand, r *runoracle.Request) {
	verdict := runoracle.Unknown
	r.Result = ""
	if r.Op == "signal" {
		q.locked(func() { q.keyed[r.Data] = *r })
	}
	_ = harness.Eventually(requestMax, func() error { // The verdict stays unknown if this fails.
		result, err := q.Change(q.anyBroker(rng), RequestOf(r))
		needsStart := r.Op == "cancel" || r.Op == "terminate"
		switch {
		case err != nil:
			return err
		case result == "done" || result == "duplicate" || result == "ended",
			result == "unknown" && needsStart, result == "refused" && r.Op == "retry":
			verdict, r.Result = runoracle.Acknowledged, result
			q.Note("HTTP request")
		default:
			q.t.Errorf("the %s of run %s has got %s", r.Op, r.ID, result)
		}
		return nil
	})
	q.record(verdict, r)
}

// produce sends a few requests, each to any partition.
func (q *Queue) produce(
	ctx context.Context, rng *rand.Rand, c *kgo.Client,
) (all []*runoracle.Request, _ error) {
	var records []*kgo.Record
	for range 1 + rng.IntN(batchMax) {
		r := q.nextRequest(rng)
		all, records = append(all, r), append(records, RecordOf(r, rng.Int32N(Partitions)))
	}
	return all, c.ProduceSync(ctx, records...).FirstErr()
}

func (q *Queue) sendOverKafka(ctx context.Context, rng *rand.Rand, c *kgo.Client) error {
	all, err := q.produce(ctx, rng, c)
	if err != nil {
		q.record(runoracle.Unknown, all...)
		return err
	}
	if q.RelayedTopic == "" {
		q.record(runoracle.Acknowledged, all...)
	} else {
		q.record(runoracle.Committed, all...)
	}
	q.Note("Kafka batch")
	q.look(all[0].ID, rng)
	return nil
}

func (q *Queue) sendInTransaction(ctx context.Context, rng *rand.Rand, c *kgo.Client) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	all, err := q.produce(ctx, rng, c)
	if err != nil || chance(rng, 35) {
		q.record(runoracle.Void, all...)
		q.Note("aborted transaction")
		if err != nil {
			return err
		}
		return c.EndTransaction(ctx, kgo.TryAbort)
	}
	if err := c.EndTransaction(ctx, kgo.TryCommit); err != nil {
		q.record(runoracle.Unknown, all...)
		return err
	}
	q.record(runoracle.Committed, all...)
	q.Note("committed transaction")
	return nil
}

func (q *Queue) look(id string, rng *rand.Rand) {
	_, _ = q.Read(q.anyBroker(rng), id) // A failed read says nothing.
}

// kafkaClient returns a function that calls send, with a new producer after each error, and one
// that closes the producer.
func (q *Queue) kafkaClient(
	send func(context.Context, *rand.Rand, *kgo.Client) error, options ...kgo.Opt,
) (_ func(*rand.Rand), discard func()) {
	var c *kgo.Client
	discard = func() {
		if c != nil {
			c.Close()
		}
		c = nil
	}
	return func(rng *rand.Rand) {
		var err error
		if c == nil {
			if c, err = q.Producer(options...); err != nil {
				q.t.Error(err)
				return
			}
		}
		ctx, cancel := context.WithTimeout(q.t.Context(), Patience)
		defer cancel()
		// An idempotent producer ignores the context while a batch is in flight.
		defer context.AfterFunc(ctx, c.Close)()
		if err := send(ctx, rng, c); err != nil {
			q.t.Log("a producer is replaced:", err)
			discard()
		}
	}, discard
}

// Producer returns a client for which the caller chooses the partitions.
func (q *Queue) Producer(more ...kgo.Opt) (*kgo.Client, error) {
	more = append(more, kgo.SeedBrokers(q.KafkaAddrs...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(cmp.Or(q.RelayedTopic, q.Name)))
	return kgo.NewClient(harness.Quick(kafkaPause, more...)...)
}

func workflowOf(id string) string {
	name, _, _ := strings.Cut(id, "-")
	return name
}

// RecordOf returns a request's form for Kafka.
func RecordOf(r *runoracle.Request, partition int32) *kgo.Record {
	name := map[string]string{"start": workflowOf(r.ID), "signal": "paid", "cancel": "unwanted"}[r.Op]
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

// RequestOf returns a request's form for HTTP.
func RequestOf(r *runoracle.Request) map[string]any {
	request := object{"op": r.Op, "id": r.ID}
	switch r.Op {
	case "start":
		request["workflow"], request["data"] = workflowOf(r.ID), json.RawMessage(r.Data)
		if r.DelayMs > 0 {
			request["delay"] = fmt.Sprint(r.DelayMs, "ms")
		}
	case "signal":
		request["name"], request["data"] = "paid", json.RawMessage(r.Data)
		request["idempotency_key"] = strings.Trim(r.Data, `".`)
	}
	return request
}
