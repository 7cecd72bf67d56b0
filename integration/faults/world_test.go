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

// world is three brokers under the load.
type world struct {
	*testing.T
	*harness.Cluster
	network *harness.Network // nil on loopback

	book             *book
	reigns           reigns
	admin            *kadm.Client
	producer, reader *kgo.Client
	// senders make new events; the others go on until those have arrived.
	senders, others *crew

	dice struct {
		sync.Mutex
		*rand.Rand
	}
}

// upTo returns a random number below n. The seed gives the same ones again, but not the same timing.
func upTo[N ~int | ~int32 | ~int64](w *world, n N) N {
	w.dice.Lock()
	defer w.dice.Unlock()
	return N(w.dice.Int64N(int64(n)))
}

// wiring says how brokers reach each other.
type wiring int

const (
	loopback wiring = iota
	namespaces
	namespacesWithTLS
)

func newWorld(t *testing.T, wired wiring, flags ...string) *world {
	w := &world{T: t, book: newBook(), senders: newCrew(), others: newCrew()}
	w.dice.Rand = rand.New(rand.NewPCG(seeds.New(t), 0))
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
	w.admin.SetTimeoutMillis(int32(2 * silenceMax.Milliseconds()))
	w.create(events)
	w.create(copies)
	w.AwaitInSync()
	return w
}

// end comes before the clients and brokers go, also after a failure.
func (w *world) end() {
	w.others.cancel()
	w.senders.stop()
	w.others.stop()
	w.book.Lock()
	defer w.book.Unlock()
	for _, breach := range w.book.breaches {
		w.Error(breach)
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
	if err := harness.Eventually(*patience, try); err != nil {
		w.Fatalf("after %s: %v", *patience, err)
	}
}

// say logs a step with the time of day, to be laid beside the brokers' logs.
func (w *world) say(format string, args ...any) {
	w.Helper()
	w.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// order repeats a request to the cluster until it succeeds, or fails in a way that says an earlier try has.
func (w *world) order(done error, request func(ctx context.Context) error) error {
	return harness.Eventually(*patience, func() error {
		ctx, cancel := context.WithTimeout(w.others.ctx, 5*silenceMax)
		defer cancel()
		err := request(ctx)
		if err == nil || errors.Is(err, done) {
			return nil
		}
		// kgo stays with a controller that is cut off until it reads the metadata, which it asks of the brokers in turn.
		ctx, cancel = context.WithTimeout(w.others.ctx, 5*silenceMax)
		defer cancel()
		_, unread := w.admin.ListTopics(ctx)
		return errors.Join(err, unread)
	})
}

func (w *world) tryCreate(topic string, partitions int32) error {
	return w.order(kerr.TopicAlreadyExists, func(ctx context.Context) error {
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
	w.must(w.order(kerr.UnknownTopicOrPartition, func(ctx context.Context) error {
		_, err := w.admin.DeleteTopic(ctx, topic)
		return err
	}))
}

// goesOn is oracle V: it waits until work of each kind that begins from now on has succeeded.
func (w *world) goesOn() {
	w.Helper()
	w.succeeds(names, transactions, commits)
}

// succeeds waits so for each partition's acknowledgements, and for some other work.
func (w *world) succeeds(works ...string) {
	w.Helper()
	for partition := range int32(partitions) {
		works = append(works, acksOf(partition))
	}
	now := time.Now()
	w.await(func() error {
		stuck := slices.DeleteFunc(slices.Clone(works), func(work string) bool {
			return w.book.paceOf(work).newest.After(now)
		})
		if len(stuck) > 0 {
			return fmt.Errorf("V: no success since %s: %q", now.Format("15:04:05.000"), stuck)
		}
		return nil
	})
}

// calm waits until all is as before a fault.
func (w *world) calm() {
	w.Helper()
	w.AwaitInSync()
	w.goesOn()
}

// outlive kills a broker, wants the others to do without it, and brings it back.
func (w *world) outlive(node int32) {
	w.Helper()
	w.say("broker %d is killed", node)
	w.Broker(node).Kill()
	w.goesOn()
	w.Broker(node).Up()
	w.AwaitInSync()
}
