package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

const (
	defaultProducers = 30
	defaultTopic     = "defaults"
	defaultPause     = 50 * time.Millisecond // between the steps of each client
	lookupsMax       = 16                    // kgo takes turns among three brokers and three seeds
)

// TestClientsOutliveOrderlyStops restarts the brokers in turn with SIGTERM. No client has an option
// that concerns retries or time, and none may see an error, except as fetchOffsets says. With
// -faults.clients there are thirty stops on a busy machine, and Java and librdkafka take part.
func TestClientsOutliveOrderlyStops(t *testing.T) {
	stops, dir := len(nodes), ""
	if *withClients {
		stops, dir = 30, buildClients(t)
	} else {
		harness.Parallel(t)
	}
	w := newWorld(t, loopback)
	var workers []*worker
	if addrs := strings.Join(w.Addrs(), ","); *withClients {
		workers = []*worker{javaWorker(dir, addrs), {name: "confluent-kafka-go", mayRepeat: true, launch: harness.Launch{
			Binary: filepath.Join(dir, "clients.test"),
			Args:   []string{"-clients.worker", "confluent-kafka-go", "-clients.defaults", "-clients.bootstrap", addrs},
		}}}
		w.startWorkers(workers)
		w.occupyProcessors()
	}
	load := w.startDefaultLoad()
	idle := load.connect()
	for i := range stops {
		w.AwaitPreferred()
		load.awaitProgress()
		if i == stops-len(nodes) { // The idle client connects to each broker, and misses its last stop.
			_, err := kadm.NewClient(idle).DescribeAllLogDirs(w.Context(), nil)
			w.Must(err)
		}
		node := nodes[i%len(nodes)]
		w.LogStep("stop %d: broker %d", i+1, node)
		w.Broker(node).Stop()
		w.Broker(node).Up()
	}
	load.awaitProgress()
	w.Must(load.fetchOffsets(idle))
	load.verify()
	w.awaitWorkers(workers)
	for _, k := range workers {
		if failures := k.errorLines(); len(failures) > 0 {
			t.Errorf("%s has reported errors: %q", k.name, failures)
		}
		w.verifyWorker(k)
	}
}

func (w *world) occupyProcessors() {
	for range runtime.NumCPU() {
		p, err := harness.Launch{Binary: "sh", Args: []string{"-c", "while :; do :; done"}}.Spawn()
		w.Must(err)
		w.Cleanup(p.Kill)
	}
}

// defaultLoad is the work of franz-go clients with default settings.
type defaultLoad struct {
	*world
	ctx       context.Context
	stop      func()
	running   sync.WaitGroup
	producers []*kgo.Client
	sent      atomic.Int64
	successes map[string]*atomic.Int64 // by kind of work
}

func (w *world) startDefaultLoad() *defaultLoad {
	w.Create(defaultTopic)
	w.Create(defaultTopic + "-txn")
	l := &defaultLoad{world: w, successes: map[string]*atomic.Int64{}}
	for _, work := range []string{"produce", "commit", "transact", "administer"} {
		l.successes[work] = new(atomic.Int64)
	}
	ctx, cancel := context.WithCancel(w.Context())
	l.ctx, l.stop = ctx, func() { cancel(); l.running.Wait() }
	for range defaultProducers {
		producer := l.connect(kgo.DefaultProduceTopic(defaultTopic))
		l.producers = append(l.producers, producer)
		l.repeat(func() {
			n := []byte(strconv.FormatInt(l.sent.Add(1), 10))
			producer.Produce(context.Background(), &kgo.Record{Key: n, Value: n},
				func(_ *kgo.Record, err error) { l.count("produce", err) })
		})
	}
	member := l.connect(kgo.ConsumerGroup(defaultTopic), kgo.ConsumeTopics(defaultTopic), kgo.DisableAutoCommit())
	l.repeat(func() {
		fetches := member.PollFetches(ctx)
		l.count("commit", errors.Join(fetches.Err(), member.CommitUncommittedOffsets(ctx)))
	})
	transactor := l.connect(kgo.TransactionalID(defaultTopic), kgo.DefaultProduceTopic(defaultTopic+"-txn"))
	l.repeat(func() {
		l.count("transact", errors.Join(transactor.BeginTransaction(),
			transactor.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(), transactor.EndTransaction(ctx, kgo.TryCommit)))
	})
	// ListOffsets is left out. kgo does not retry it if two brokers respond with NOT_LEADER_OR_FOLLOWER at
	// once, or if its cached leader refuses the connection, whatever the server does.
	client := l.connect()
	admin, days := kadm.NewClient(client), 0
	l.repeat(func() {
		days = days%7 + 1
		unread := l.fetchOffsets(client)
		altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
			{Name: "retention.ms", Value: new(fmt.Sprint(days * 86_400_000))},
		}, defaultTopic)
		for _, a := range altered {
			err = errors.Join(err, a.Err)
		}
		l.count("administer", errors.Join(err, unread))
	})
	w.Cleanup(l.stop)
	return l
}

// fetchOffsets reads the group's offsets. For this request, kgo looks up the coordinator only once,
// on any connection, even one to a broker that has stopped since. No server can prevent that
// failure, so the call is repeated. Error codes and the plain end of a new connection still count.
func (l *defaultLoad) fetchOffsets(client *kgo.Client) error {
	var shard kgo.ResponseShard
	for range lookupsMax {
		request := kmsg.NewPtrOffsetFetchRequest()
		request.Group = defaultTopic
		if shard = client.RequestSharded(l.ctx, request)[0]; !isLostLookup(shard) {
			break
		}
		l.LogStep("FindCoordinator is repeated after: %v", shard.Err)
	}
	err := shard.Err
	if err != nil {
		return fmt.Errorf("OffsetFetch at broker %d: %w", shard.Meta.NodeID, err)
	}
	group := shard.Resp.(*kmsg.OffsetFetchResponse).Groups[0]
	for _, topic := range group.Topics {
		for _, p := range topic.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return errors.Join(err, kerr.ErrorForCode(group.ErrorCode))
}

func isLostLookup(shard kgo.ResponseShard) bool {
	_, isNew := errors.AsType[*kgo.ErrFirstReadEOF](shard.Err)
	_, isOfSocket := errors.AsType[syscall.Errno](shard.Err)
	return shard.Meta.NodeID == -1 && !isNew && (isOfSocket || errors.Is(shard.Err, io.EOF))
}

func (l *defaultLoad) connect(purpose ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(purpose, kgo.SeedBrokers(l.Addrs()...))...)
	l.Must(err)
	l.Cleanup(client.Close)
	return client
}

// repeat runs step until stop is called.
func (l *defaultLoad) repeat(step func()) {
	l.running.Go(func() {
		ticker := time.NewTicker(defaultPause)
		defer ticker.Stop()
		for ; l.ctx.Err() == nil; <-ticker.C {
			step()
		}
	})
}

func (l *defaultLoad) count(work string, err error) {
	if err == nil {
		l.successes[work].Add(1)
	} else if l.ctx.Err() == nil {
		l.Errorf("%s %s: %v", time.Now().Format("15:04:05.000"), work, err)
	}
}

func (l *defaultLoad) awaitProgress() {
	l.Helper()
	before := map[string]int64{}
	for work, n := range l.successes {
		before[work] = n.Load()
	}
	l.Await(func() error {
		for work, n := range l.successes {
			if n.Load() == before[work] {
				return fmt.Errorf("V: no '%s' succeeds", work)
			}
		}
		return nil
	})
}

// verify stops the load, and checks that the topic has each record once.
func (l *defaultLoad) verify() {
	l.stop()
	ctx, cancel := context.WithTimeout(l.Context(), l.Timeout)
	defer cancel()
	for _, producer := range l.producers {
		l.Must(producer.Flush(ctx))
	}
	sent := make([]int, l.sent.Load())
	if acked := l.successes["produce"].Load(); acked != int64(len(sent)) {
		l.Fatalf("%d of %d records have failed", int64(len(sent))-acked, len(sent))
	}
	for i := range sent {
		sent[i] = i + 1
	}
	l.Check(workload.OracleError("D", history.Duplicate(l.awaitNumbers(defaultTopic, sent))))
	l.Logf("franz-go: %d records, %d commits, %d transactions", len(sent), l.successes["commit"].Load(),
		l.successes["transact"].Load())
}
