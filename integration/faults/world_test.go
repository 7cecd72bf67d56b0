package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/seeds"
)

var nodes = []int32{1, 2, 3}

func othersThan(node int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return n == node })
}

// world is the state of one scenario: three brokers, the workload and its results.
type world struct {
	*testing.T
	*harness.Cluster
	network *harness.Network // nil on loopback

	tracker          *tracker
	epochs           epochHistory
	admin            *kadm.Client
	producer, reader *kgo.Client
	// senders produce new events. others are the consumers and watchers, which keep running until all
	// events are consumed.
	senders, others *loopGroup

	rng struct {
		sync.Mutex
		*rand.Rand
	}
}

// upTo returns a random number below n. A seed reproduces the numbers, but not the timing.
func upTo[N ~int | ~int32 | ~int64](w *world, n N) N {
	w.rng.Lock()
	defer w.rng.Unlock()
	return N(w.rng.Int64N(int64(n)))
}

// wiring says how brokers reach each other.
type wiring int

const (
	loopback wiring = iota
	namespaces
	namespacesWithTLS
)

func newWorld(t *testing.T, wired wiring, flags ...string) *world {
	w := &world{T: t, tracker: newTracker(), senders: newLoopGroup(), others: newLoopGroup()}
	w.rng.Rand = rand.New(rand.NewPCG(seeds.New(t), 0))
	args := []string{"--rack", "r{n}", "--group-initial-rebalance-delay", "0", "--auto-create-topics=false"}
	args = append(args, flags...)
	if wired != loopback {
		w.network = harness.NewNetwork(t, len(nodes))
	}
	switch wired {
	case loopback:
		w.Cluster = harness.StartCluster(t, len(nodes), args...)
	case namespaces:
		w.Cluster = w.network.StartCluster(append(args, "--peer-allow-plaintext")...)
	case namespacesWithTLS:
		w.Cluster = w.network.StartCluster(append(args, w.certificates()...)...)
	}
	w.admin = kadm.NewClient(w.client())
	w.admin.SetTimeoutMillis(int32(2 * requestTimeout.Milliseconds()))
	w.create(events)
	w.create(copies)
	w.AwaitInSync()
	return w
}

// end stops the workload and reports the violations. It must run before the clients and brokers
// close, also after a failure.
func (w *world) end() {
	w.others.cancel()
	w.senders.stop()
	w.others.stop()
	w.tracker.Lock()
	defer w.tracker.Unlock()
	for _, violation := range w.tracker.violations {
		w.Error(violation)
	}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) check(errs ...error) {
	w.Helper()
	if err := errors.Join(errs...); err != nil {
		w.Error(err)
	}
}

func (w *world) await(try func() error) {
	w.Helper()
	if err := harness.Eventually(*timeout, try); err != nil {
		w.Fatalf("after %s: %v", *timeout, err)
	}
}

// logStep logs a step with the time of day, for comparison with the brokers' logs.
func (w *world) logStep(format string, args ...any) {
	w.Helper()
	w.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// retryAdmin repeats an admin request until it succeeds or returns done, the error that shows that
// an earlier attempt succeeded.
func (w *world) retryAdmin(done error, request func(ctx context.Context) error) error {
	return harness.Eventually(*timeout, func() error {
		ctx, cancel := context.WithTimeout(w.others.ctx, 5*requestTimeout)
		defer cancel()
		err := request(ctx)
		if err == nil || errors.Is(err, done) {
			return nil
		}
		// kgo keeps using an isolated controller until it refreshes its metadata, which it requests from
		// the brokers in turn.
		ctx, cancel = context.WithTimeout(w.others.ctx, 5*requestTimeout)
		defer cancel()
		_, unread := w.admin.ListTopics(ctx)
		return errors.Join(err, unread)
	})
}

func (w *world) tryCreate(topic string, partitions int32) error {
	return w.retryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := w.admin.CreateTopic(ctx, partitions, int16(len(nodes)), nil, topic)
		return err
	})
}

func (w *world) create(topic string) {
	w.Helper()
	w.must(w.tryCreate(topic, partitions))
}

func (w *world) delete(topic string) {
	w.Helper()
	w.must(w.retryAdmin(kerr.UnknownTopicOrPartition, func(ctx context.Context) error {
		_, err := w.admin.DeleteTopic(ctx, topic)
		return err
	}))
}

// awaitProgress waits until an operation of each kind has started and succeeded since the call
// (oracle V).
func (w *world) awaitProgress() {
	w.Helper()
	w.awaitSuccess(idOps, transactions, commits)
}

// awaitSuccess is like awaitProgress, but only for produces to each partition and for the given
// kinds.
func (w *world) awaitSuccess(works ...string) {
	w.Helper()
	for partition := range int32(partitions) {
		works = append(works, acksOf(partition))
	}
	now := time.Now()
	w.await(func() error {
		stuck := slices.DeleteFunc(slices.Clone(works), func(work string) bool {
			return w.tracker.progressOf(work).newest.After(now)
		})
		if len(stuck) > 0 {
			return fmt.Errorf("V: no success since %s: %q", now.Format("15:04:05.000"), stuck)
		}
		return nil
	})
}

// awaitHealthy waits until all replicas are in sync and the workload makes progress.
func (w *world) awaitHealthy() {
	w.Helper()
	w.AwaitInSync()
	w.awaitProgress()
}

// killAndRestart kills a broker, checks that the workload makes progress without it, and restarts
// it.
func (w *world) killAndRestart(node int32) {
	w.Helper()
	w.logStep("broker %d is killed", node)
	w.Broker(node).Kill()
	w.awaitProgress()
	w.Broker(node).Up()
	w.AwaitInSync()
}
