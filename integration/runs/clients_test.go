package runs

import (
	"context"
	"fmt"
	"math/rand/v2"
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
)

func chance(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }

func (q *queue) recentID(rng *rand.Rand) string {
	return fmt.Sprint("run-", q.count("request")/requestsPerRun+rng.IntN(recentRuns))
}

func (q *queue) nextRequest(rng *rand.Rand) *runoracle.Request {
	q.note("request")
	r := &runoracle.Request{Op: "signal", ID: q.recentID(rng), Data: uniqueData(rng), Sent: time.Now()}
	if n := rng.IntN(100); n < 40 {
		r.Op = "start"
		if chance(rng, 25) {
			r.DelayMs = 1 + rng.Int64N(timerMaxMs)
			q.note("delayed start")
		}
	} else if n < 47 {
		r.Op = "cancel"
	}
	return r
}

func (q *queue) record(verdict runoracle.Verdict, all ...*runoracle.Request) {
	q.locked(func() {
		for _, r := range all {
			r.Verdict, r.Answered = verdict, time.Now()
			q.history.Requests = append(q.history.Requests, *r)
		}
	})
}

func (q *queue) sendOverHTTP(rng *rand.Rand) { q.send(rng, q.nextRequest(rng)) }

// retryStalled retries the runs that are listed as stalled.
func (q *queue) retryStalled(rng *rand.Rand) {
	var got struct{ Runs []runoracle.Run }
	if q.call(q.t.Context(), q.anyBroker(rng), "GET /queues/{}/runs?state=stalled", nil, &got) != nil {
		return // The next call finds them.
	}
	for _, r := range got.Runs {
		q.look(r.ID, rng)
		q.send(rng, &runoracle.Request{Op: "retry", ID: r.ID, Sent: time.Now()})
		q.note("retry")
	}
}

func (q *queue) send(rng *rand.Rand, r *runoracle.Request) {
	verdict := runoracle.Unknown
	_ = harness.Eventually(requestMax, func() error { // The verdict stays unknown if this fails.
		result, err := q.change(q.anyBroker(rng), requestOf(r))
		switch {
		case err != nil:
			return err
		case result == "done" || result == "duplicate" || result == "ended",
			result == "unknown" && r.Op == "cancel", result == "refused" && r.Op == "retry":
			verdict = runoracle.Acknowledged
			q.note("HTTP request")
		default:
			q.t.Errorf("the %s of run %s has got %s", r.Op, r.ID, result)
		}
		return nil
	})
	q.record(verdict, r)
}

// produce sends a few requests, each to any partition.
func (q *queue) produce(ctx context.Context, rng *rand.Rand, c *kgo.Client) (all []*runoracle.Request, _ error) {
	var records []*kgo.Record
	for range 1 + rng.IntN(batchMax) {
		r := q.nextRequest(rng)
		all, records = append(all, r), append(records, recordOf(r, rng.Int32N(partitions)))
	}
	return all, c.ProduceSync(ctx, records...).FirstErr()
}

func (q *queue) sendOverKafka(ctx context.Context, rng *rand.Rand, c *kgo.Client) error {
	all, err := q.produce(ctx, rng, c)
	if err != nil {
		q.record(runoracle.Unknown, all...)
		return err
	}
	q.record(runoracle.Acknowledged, all...)
	q.note("Kafka batch")
	q.look(all[0].ID, rng)
	return nil
}

func (q *queue) sendInTransaction(ctx context.Context, rng *rand.Rand, c *kgo.Client) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	all, err := q.produce(ctx, rng, c)
	if err != nil || chance(rng, 35) {
		q.record(runoracle.Void, all...)
		q.note("aborted transaction")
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
	q.note("committed transaction")
	return nil
}

func (q *queue) look(id string, rng *rand.Rand) {
	_, _ = q.read(q.anyBroker(rng), id) // A failed read says nothing.
}

// kafkaClient returns a function that calls send, with a new producer after each error, and one that
// closes the producer.
func (q *queue) kafkaClient(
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
			if c, err = q.producer(options...); err != nil {
				q.t.Error(err)
				return
			}
		}
		ctx, cancel := context.WithTimeout(q.t.Context(), patience)
		defer cancel()
		// An idempotent producer ignores the context while a batch is in flight.
		defer context.AfterFunc(ctx, c.Close)()
		if err := send(ctx, rng, c); err != nil {
			q.t.Log("a producer is replaced:", err)
			discard()
		}
	}, discard
}
