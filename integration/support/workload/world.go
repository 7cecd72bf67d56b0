package workload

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

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Flags are the server flags that the workload needs. Each broker gets its own rack, so that a
// client can read its replicas.
var Flags = []string{
	"--rack", "r{n}", "--group-initial-rebalance-delay", "0", "--auto-create-topics=false",
}

// World is the state of one test: the brokers, the workload and its results.
type World struct {
	*testing.T
	*harness.Cluster
	Ctx     context.Context // ends with the workload
	Timeout time.Duration   // for recovery, progress and deliveries
	Tracker *Tracker
	Admin   *kadm.Client
	Reader  *kgo.Client // the first member of the group Readers

	epochs   epochHistory
	producer *kgo.Client
	shares   *shareHistory // nil without StartSharers
	// senders produce new events. others are the consumers and watchers, which keep running until all
	// events are consumed.
	senders, others *LoopGroup
	clientsCtx      context.Context // ends with Abandon
	dropClients     context.CancelFunc

	rng struct {
		sync.Mutex
		*rand.Rand
	}

	seedAddrs []string // does not change when brokers join, so any goroutine may read it
}

// New returns a world without brokers. A seed reproduces the workload's choices, but not its
// timing.
func New(t *testing.T, seed uint64, timeout time.Duration) *World {
	w := &World{
		T: t, Timeout: timeout, Tracker: newTracker(), senders: NewLoopGroup(), others: NewLoopGroup(),
	}
	w.clientsCtx, w.dropClients = context.WithCancel(context.Background())
	w.Ctx, w.rng.Rand = w.others.ctx, rand.New(rand.NewPCG(seed, 0))
	return w
}

// Connect creates the workload's topics in a cluster that was started with Flags.
func (w *World) Connect(c *harness.Cluster) {
	w.Attach(c)
	w.Create(Events)
	w.Create(copies)
	w.AwaitInSync()
}

// Abandon is like End, but the clients then close without waiting for brokers that are gone.
func (w *World) Abandon() {
	w.others.cancel()
	w.dropClients()
	w.End()
}

// Attach connects to a cluster that was started with Flags, and creates no topic.
func (w *World) Attach(c *harness.Cluster) {
	w.Cluster, w.seedAddrs = c, c.Addrs()
	w.Admin = kadm.NewClient(w.Client())
	w.Admin.SetTimeoutMillis(int32(2 * RequestTimeout.Milliseconds()))
}

func (w *World) upTo(n int32) int32 {
	w.rng.Lock()
	defer w.rng.Unlock()
	return w.rng.Int32N(n)
}

// end stops the workload and reports the violations. It must run before the clients and brokers
// close, also after a failure.
func (w *World) End() {
	w.others.cancel()
	w.senders.Stop()
	w.others.Stop()
	w.Tracker.Lock()
	defer w.Tracker.Unlock()
	for _, violation := range w.Tracker.violations {
		w.Error(violation)
	}
	w.Tracker.violations = nil
}

// Must ends the test if err is not nil.
func (w *World) Must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// Check reports each error that is not nil, and lets the test continue.
func (w *World) Check(errs ...error) {
	w.Helper()
	if err := errors.Join(errs...); err != nil {
		w.Error(err)
	}
}

// Await repeats try until it succeeds, and ends the test after Timeout.
func (w *World) Await(try func() error) {
	w.Helper()
	if err := harness.Eventually(w.Timeout, try); err != nil {
		w.Fatalf("after %s: %v", w.Timeout, err)
	}
}

// LogStep logs a step with the time of day, for comparison with the brokers' logs.
func (w *World) LogStep(format string, args ...any) {
	w.Helper()
	w.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// RetryAdmin repeats an admin request until it succeeds or returns done, the error that shows that
// an earlier attempt succeeded.
func (w *World) RetryAdmin(done error, request func(ctx context.Context) error) error {
	return harness.Eventually(w.Timeout, func() error {
		ctx, cancel := context.WithTimeout(w.Ctx, 5*RequestTimeout)
		defer cancel()
		err := request(ctx)
		if err == nil || errors.Is(err, done) {
			return nil
		}
		// kgo keeps using an isolated controller until it refreshes its metadata, which it requests from
		// the brokers in turn.
		ctx, cancel = context.WithTimeout(w.Ctx, 5*RequestTimeout)
		defer cancel()
		_, unread := w.Admin.ListTopics(ctx)
		return errors.Join(err, unread)
	})
}

// TryCreate creates a topic with three replicas, and retries until Timeout.
func (w *World) TryCreate(topic string, partitions int32) error {
	return w.RetryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := w.Admin.CreateTopic(ctx, partitions, replicas, nil, topic)
		return err
	})
}

// Create creates a topic with Partitions partitions, or ends the test.
func (w *World) Create(topic string) {
	w.Helper()
	w.Must(w.TryCreate(topic, Partitions))
}

// AwaitProgress waits until an operation of each kind has started and succeeded since the call
// (oracle V).
func (w *World) AwaitProgress() {
	w.Helper()
	works := []string{idOps, transactions, commits}
	if w.shares != nil {
		works = append(works, accepts)
	}
	w.AwaitSuccess(works...)
}

// AwaitSuccess is like AwaitProgress, but only for produces to each partition and for the given
// kinds.
func (w *World) AwaitSuccess(works ...string) {
	w.Helper()
	for partition := range int32(Partitions) {
		works = append(works, acksOf(partition))
	}
	now := time.Now()
	w.Await(func() error {
		stuck := slices.DeleteFunc(slices.Clone(works), func(work string) bool {
			return w.Tracker.progressOf(work).newest.After(now)
		})
		if len(stuck) > 0 {
			return violated("V", "no success since %s: %q", now.Format("15:04:05.000"), stuck)
		}
		return nil
	})
}

// AwaitHealthy waits until all replicas are in sync and the workload makes progress.
func (w *World) AwaitHealthy() {
	w.Helper()
	w.AwaitInSync()
	w.AwaitProgress()
}
