package relays

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap/zaptest"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/integration/chronostest"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // The tests mostly wait for the relay's intervals.
	os.Exit(m.Run())
}

var route = relay.Route{Source: "in", Target: "out"}

// side is one server. It implements relay.Cluster.
type side struct {
	*chronostest.Server // nil for a server that writes or opens an archive

	t      *testing.T
	addr   string
	client *kgo.Client
	admin  *kadm.Client
	more   []kgo.Opt // for the relay's clients
}

func newSide(t *testing.T) *side {
	server := chronostest.Start(t, "--group-initial-rebalance-delay=0s")
	s := sideAt(t, server.Addr())
	s.Server = server
	return s
}

func sideAt(t *testing.T, addr string) *side {
	s := &side{t: t, addr: addr}
	s.client = s.connect()
	s.admin = kadm.NewClient(s.client)
	return s
}

// pair returns two servers with the topics of route. A count of 0 creates none.
func pair(t *testing.T, sources, targets int32) (from, to *side) {
	t.Parallel()
	from, to = newSide(t), newSide(t)
	from.create("in", sources)
	to.create("out", targets)
	return from, to
}

func (s *side) NewStreamClient(id string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(slices.Concat(more, s.more, []kgo.Opt{kgo.SeedBrokers(s.addr), kgo.ClientID(id)})...)
}

func (*side) Explain(_ context.Context, err error) (bool, error) { return false, err }

func (s *side) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *side) connect(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("in"),
		kgo.MetadataMinAge(10 * time.Millisecond),
	}, more...)...)
	s.must(nil, err)
	s.t.Cleanup(client.Close)
	return client
}

// create makes a topic in which, as in Kafka, headers have no effect, unless its name is out.
func (s *side) create(name string, partitions int32, settings ...string) {
	configs := map[string]*string{}
	if name == "in" {
		configs["chronos.schedule.enable"] = new("false")
	}
	for setting := range slices.Chunk(settings, 2) {
		configs[setting[0]] = &setting[1]
	}
	if partitions > 0 {
		s.must(s.admin.CreateTopic(s.t.Context(), partitions, -1, configs, name))
	}
}

func (s *side) produce(records ...*kgo.Record) {
	s.t.Helper()
	s.must(nil, s.connect().ProduceSync(s.t.Context(), records...).FirstErr())
}

// record has its value as its key.
func record(partition int32, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Partition: partition, Key: []byte(value), Value: []byte(value)}
	for h := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	return r
}

// read returns all committed records of a topic.
func (s *side) read(topic string) (all []*kgo.Record) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	ends, _ := s.admin.ListCommittedOffsets(ctx, topic)
	client := s.connect(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer client.Close()
	next := map[int32]int64{}
	for p, end := range ends[topic] {
		for next[p] < end.Offset {
			fetches := client.PollFetches(ctx)
			s.must(nil, fetches.Err())
			for r := range fetches.RecordsAll() {
				next[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() {
					all = append(all, r)
				}
			}
		}
	}
	return all
}

// await returns a topic's records when there are at least n.
func (s *side) await(topic string, n int) (all []*kgo.Record) {
	s.t.Helper()
	s.must(nil, harness.Eventually(testenv.Patience, func() error {
		if all = s.read(topic); len(all) < n {
			return fmt.Errorf("%s has %d records, want %d", topic, len(all), n)
		}
		return nil
	}))
	return all
}

// expect checks that a topic gets exactly the records with these sorted keys.
func (s *side) expect(topic, want string) {
	s.t.Helper()
	var keys []string
	for _, r := range s.await(topic, len(strings.Fields(want))) {
		keys = append(keys, string(r.Key))
	}
	slices.Sort(keys)
	if strings.Join(keys, " ") != want {
		s.t.Fatalf("%s has %q, want %q", topic, keys, want)
	}
}

type instance struct {
	*relay.Relay
	t    *testing.T
	stop func()
}

func between(from, to *side, o relay.Options) relay.Options {
	o.From, o.To, o.Name, o.Clock, o.Logger = from, to, relay.DefaultName, clock.Real(), zaptest.NewLogger(from.t)
	return o
}

func newRelay(from, to *side, o relay.Options) *relay.Relay {
	o = between(from, to, o)
	if o.Routes == nil {
		o.Routes = []relay.Route{route}
	}
	return relay.New(o)
}

func start(from, to *side, o relay.Options) instance { return run(from.t, newRelay(from, to, o)) }

func run(t *testing.T, r *relay.Relay) instance {
	ctx, cancel := context.WithCancel(t.Context())
	i, result := instance{Relay: r, t: t}, make(chan error, 1)
	go func() { result <- i.Run(ctx) }()
	i.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-result; err != nil {
			i.t.Error(err)
		}
	})
	i.t.Cleanup(i.stop)
	return i
}

// await waits until the first route's report, as %+v prints it, matches. It returns the submatches.
func (i instance) await(pattern string) (found []string) {
	i.t.Helper()
	if err := harness.Eventually(testenv.Patience, func() error {
		report := fmt.Sprintf("%+v", i.Reports()[0])
		if found = regexp.MustCompile(pattern).FindStringSubmatch(report); found == nil {
			return fmt.Errorf("the report is %s, want %s", report, pattern)
		}
		return nil
	}); err != nil {
		i.t.Fatal(err)
	}
	return found[1:]
}

const isWell = `Role:active LagRecords:0 LagSeconds:0 .*Problems:\[\]`
