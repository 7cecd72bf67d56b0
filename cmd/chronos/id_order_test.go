package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	orderTopic      = "reminders"
	orderPartitions = 6
	orderIDs        = 3
	orderSteps      = 150
)

// TestOperationsOnOneIDKeepTheirOrder operates on a few schedule IDs inside and outside of
// transactions, in random partitions and without pauses. The pending records must match a model
// that applies the operations in acknowledgement order. Brokers restart in the middle of
// transactions.
func TestOperationsOnOneIDKeepTheirOrder(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, brokers := range map[string]int{"single node": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			h := newOrderHistory(t, brokers, seeds.New(t))
			for step := range orderSteps {
				h.step(step%(orderSteps/3) == orderSteps/4)
			}
			h.checkList("")
		})
	}
}

// orderHistory holds the brokers, their clients and the model of the expected pending records.
type orderHistory struct {
	*dataClient
	rng           *rand.Rand
	brokers       []*innerBroker
	transactional []*kgo.Client // one for each version of the transaction protocol

	pending    map[string]string // the key of the pending record, by schedule ID
	messageIDs []string          // the message IDs that have taken effect
	records    int
}

func newOrderHistory(t *testing.T, brokers int, seed uint64) *orderHistory {
	h := &orderHistory{rng: rand.New(rand.NewPCG(seed, 0)), pending: map[string]string{}}
	h.brokers = startInnerBrokers(t, brokers)
	h.dataClient = newDataClient(t, h.brokers[0].config.KafkaAddr, h.brokers[0].config.HTTPAddr)
	if _, err := h.admin.CreateTopic(h.timeoutCtx(), orderPartitions, -1, nil, orderTopic); err != nil {
		t.Fatal(err)
	}
	quick := []kgo.Opt{
		kgo.ProducerLinger(0), kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.UnknownTopicRetries(1000), kgo.RequestRetries(1500), // These last as long as the defaults.
	}
	h.client = h.connect(quick...)
	for i, versions := range []*kversion.Versions{kversion.V3_9_0(), kversion.Stable()} {
		h.transactional = append(h.transactional, h.connect(slices.Concat(quick,
			[]kgo.Opt{kgo.MaxVersions(versions), kgo.TransactionalID(fmt.Sprint("writer-", i))})...))
	}
	return h
}

func (h *orderHistory) anyID() string { return fmt.Sprint("id-", h.rng.IntN(orderIDs)) }

func (h *orderHistory) step(restart bool) {
	switch n := h.rng.IntN(10); {
	case n < 5 || restart:
		h.transact(restart)
	case n < 8:
		h.produce(h.client)()
	default:
		h.cancelOrMove(h.anyID())
	}
	switch h.rng.IntN(4) {
	case 0:
		h.checkList("")
	case 1:
		h.checkList(h.anyID())
	}
}

// produce schedules or cancels an ID, and returns a function that applies the operation to the
// model.
func (h *orderHistory) produce(client *kgo.Client) (takeEffect func()) {
	h.records++
	id, value := h.anyID(), fmt.Sprint("record-", h.records)
	headers := []string{"chronos-schedule-id", id, "chronos-schedule-delay", "1h"}
	takeEffect = func() { h.pending[id] = "key of " + value }
	switch n := h.rng.IntN(6); {
	case n < 2:
		headers, takeEffect = []string{"chronos-schedule-cancel", id}, func() { delete(h.pending, id) }
	case n == 2:
		headers = append(headers, "chronos-message-id", value)
		takeEffect = func() { h.pending[id], h.messageIDs = "key of "+value, append(h.messageIDs, value) }
	case n == 3 && len(h.messageIDs) > 0: // A duplicate of the newest message replaces nothing.
		headers = append(headers, "chronos-message-id", h.messageIDs[len(h.messageIDs)-1])
		takeEffect = func() {}
	}
	r := dataRecord(orderTopic, h.rng.Int32N(orderPartitions), value, headers...)
	if err := client.ProduceSync(h.timeoutCtx(), r).FirstErr(); err != nil {
		h.t.Fatalf("produce %s: %v", value, err)
	}
	h.t.Logf("%s in partition %d, transactional %v: %v", value, r.Partition, client != h.client, headers)
	return takeEffect
}

func (h *orderHistory) transact(restart bool) {
	client := h.transactional[h.rng.IntN(len(h.transactional))]
	if err := client.BeginTransaction(); err != nil {
		h.t.Fatal(err)
	}
	var effects []func()
	for range 1 + h.rng.IntN(3) {
		effects = append(effects, h.produce(client))
	}
	if h.rng.IntN(4) == 0 { // This is acknowledged before the commit, so it comes first.
		h.produce(h.client)()
	}
	if restart {
		b := h.brokers[h.rng.IntN(len(h.brokers))]
		h.t.Logf("broker %d restarts", b.config.NodeID)
		b.stop()
		b.start()
		b.awaitServing()
	}
	commit := restart || h.rng.IntN(6) > 0
	if err := client.EndTransaction(h.timeoutCtx(), kgo.TransactionEndTry(commit)); err != nil {
		h.t.Fatalf("end the transaction: %v", err)
	}
	h.t.Logf("the transaction ends, commit %v", commit)
	for _, takeEffect := range effects {
		if commit {
			takeEffect()
		}
	}
}

// cancelOrMove cancels or moves an ID through the HTTP API of a random broker.
func (h *orderHistory) cancelOrMove(id string) {
	verb, more := "cancel", ""
	if h.rng.IntN(2) == 0 {
		verb, more = "move", `, "in": "2h"`
	}
	h.t.Logf("%s %s over HTTP", verb, id)
	path, body := "/v1/schedules/"+verb, fmt.Sprintf(`{"topic": %q, "id": %q%s}`, orderTopic, id, more)
	_, isPending := h.pending[id]
	if verb == "move" && !isPending {
		h.anyBroker().expect(http.StatusConflict, "POST", path, body)
		return
	}
	got := h.anyBroker().request("POST", path, body)
	if found := got["done"].(float64) + got["unchanged"].(float64); (found == 1) != isPending || found > 1 {
		h.t.Fatalf("%s %s returns %v, but these are pending: %v", verb, id, got, h.pending)
	}
	if verb == "cancel" {
		delete(h.pending, id)
	}
}

// anyBroker points the client to the HTTP API of a random broker.
func (h *orderHistory) anyBroker() *dataClient {
	h.http = h.brokers[h.rng.IntN(len(h.brokers))].config.HTTPAddr
	return h.dataClient
}

// checkList compares the pending records of an ID with the model. An empty id compares all records.
func (h *orderHistory) checkList(id string) {
	path := "/v1/schedules?topic=" + orderTopic
	if id != "" {
		path += "&id=" + id
	}
	var got, want []string
	for _, one := range h.anyBroker().request("GET", path, "")["schedules"].([]any) {
		got = append(got, fmt.Sprint(one.(map[string]any)["id"], ": ", one.(map[string]any)["key"]))
	}
	for name, key := range h.pending {
		if id == "" || id == name {
			want = append(want, name+": "+key)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		h.t.Fatalf("%s lists %q, want %q", path, got, want)
	}
}

// innerBroker is a server that runs in the test's process.
type innerBroker struct {
	t       *testing.T
	config  config.Config
	cancel  context.CancelFunc
	serving *bannerSignal
	exited  chan struct{}
	err     error // set before exited is closed
}

// bannerSignal closes printed when the server prints its banner.
type bannerSignal struct {
	once    sync.Once
	printed chan struct{}
}

func (s *bannerSignal) Write(p []byte) (int, error) {
	s.once.Do(func() { close(s.printed) })
	return len(p), nil
}

func startInnerBrokers(t *testing.T, count int, more ...string) (all []*innerBroker) {
	addrs := freeAddrs(t, 3*count)
	var peers []string
	for i := range count {
		peers = append(peers, fmt.Sprintf("%d@%s", i+1, addrs[3*i+2]))
	}
	for i := range count {
		args := []string{
			"--data-dir", t.TempDir(), "--node-id", fmt.Sprint(i + 1), "--journal-size=64MiB",
			"--kafka-addr", addrs[3*i], "--http-addr", addrs[3*i+1],
		}
		if count > 1 {
			args = append(args, "--peer-addr", addrs[3*i+2], "--peers", strings.Join(peers, ","))
		}
		b, flags := &innerBroker{t: t, config: config.Default()}, pflag.NewFlagSet("serve", pflag.ContinueOnError)
		b.config.Register(flags)
		if err := errors.Join(flags.Parse(append(args, more...)), b.config.Check()); err != nil {
			t.Fatal(err)
		}
		b.start()
		t.Cleanup(b.stop)
		all = append(all, b)
	}
	t.Cleanup(func() { // Stop the brokers together, or each would try to transfer its leaderships.
		for _, b := range all {
			b.cancel()
		}
	})
	for _, b := range all {
		b.awaitServing()
	}
	return all
}

func (b *innerBroker) start() {
	var ctx context.Context
	ctx, b.cancel = context.WithCancel(context.Background())
	b.serving, b.exited = &bannerSignal{printed: make(chan struct{})}, make(chan struct{})
	go func() {
		defer close(b.exited)
		b.err = serve(ctx, server.Options{
			Config: b.config, Banner: b.serving, Logger: zap.NewNop(),
			OnFailure: func(err error) { exitWithError(os.Stderr, err) },
		})
	}()
}

func (b *innerBroker) awaitServing() {
	select {
	case <-b.serving.printed:
	case <-b.exited:
		b.t.Fatalf("broker %d does not start: %v", b.config.NodeID, b.err)
	case <-time.After(testenv.Patience):
		b.t.Fatalf("broker %d does not serve after %v", b.config.NodeID, testenv.Patience)
	}
}

func (b *innerBroker) stop() {
	b.cancel()
	<-b.exited
	if b.err != nil {
		b.t.Errorf("broker %d: %v", b.config.NodeID, b.err)
	}
}
