package faults

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/integration/support/workload/apps"
	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	outageCount = flag.Int("faults.outages", 4, "how often TestApplications repeats each outage of a broker")
	otherCount  = flag.Int("faults.others", 1, "how often TestApplications repeats each change and each limit")
)

const (
	orders         = "orders"
	roundTrip      = 40 * time.Millisecond
	smallDiskBytes = 320 << 20
	// clientPatience exceeds each library's default timeouts for requests and transactions.
	clientPatience = 90 * time.Second
)

var allPartitions = []int32{0, 1, 2, 3, 4, 5}

// event is something that happens to a cluster under applications. It must call Rush, and leave all
// brokers up.
type event struct {
	name   string
	happen func(*stage)
	flags  []string // of the brokers

	brokers, replicas int  // three by default
	isOutage          bool // selects the flag with its count
	isDistant         bool // clients have a round-trip time
	cutsLinks         bool
	fillsDisks        bool
}

// lanes run side by side, and take about equally long. More clusters at once would saturate two cores.
var lanes = [][]event{
	{
		{name: "broker that only clients reach", happen: isolateBroker, isOutage: true, cutsLinks: true},
		{name: "producers that give up", happen: outlastProducers, isDistant: true},
		{name: "long freeze", happen: outlastRequests},
	},
	{
		{name: "rolling restart", happen: restartBroker, isOutage: true},
		{name: "silent broker", happen: silenceBroker, isOutage: true},
	},
	{
		{name: "kill", happen: killBroker, isOutage: true},
		{name: "move", happen: movePartition, isDistant: true, brokers: 4},
		{name: "new topic", happen: addTopic, isDistant: true},
	},
	{
		{name: "added partitions", happen: addPartitions, isDistant: true},
		{name: "expired producers", happen: expireProducers, isDistant: true, flags: []string{
			"--producer-id-expiration", "3s", "--retention-check-interval", "500ms",
		}},
		{name: "claimed message ID", happen: claimMessageIDs, isDistant: true},
		{name: "too few in-sync replicas", happen: shrinkISR},
		{name: "partition without a leader", happen: loseOnlyReplica, replicas: 1},
		{name: "full disks", happen: fillDisks, isDistant: true, fillsDisks: true},
		{name: "produce quota", happen: throttle, isDistant: true},
		{name: "pending records", happen: limitPending, isDistant: true},
		{name: "batch size", happen: limitBatchSize, isDistant: true},
	},
}

// TestApplications checks what franz-go, librdkafka and the Java client tell their applications.
// Each kind of event has its own cluster.
func TestApplications(t *testing.T) {
	if !*all {
		t.Skip("make faults runs this")
	}
	libraries := []drivers.Library{drivers.Franz{}, drivers.StartLibrdkafka(t), drivers.StartJava(t)}
	var running sync.WaitGroup
	for _, lane := range lanes {
		running.Go(func() {
			for _, e := range lane {
				count := *otherCount
				if e.isOutage {
					count = *outageCount
				}
				t.Run(e.name, func(t *testing.T) { e.repeat(t, count, libraries...) })
			}
		})
	}
	running.Wait()
}

// TestLibrdkafkaApplications is the short form of TestApplications.
func TestLibrdkafkaApplications(t *testing.T) {
	harness.Parallel(t)
	steps := []func(*stage){claimMessageIDs, restartBroker}
	e := event{isDistant: true, happen: func(s *stage) { steps[s.round](s) }}
	e.repeat(t, len(steps), drivers.StartLibrdkafka(t))
}

// stage is a cluster with applications.
type stage struct {
	*world
	load  *apps.Load
	disks []*harness.SmallDisk
	round int
	// One fleet uses only this partition, which the victim leads.
	partition, victim int32
}

// repeat lets the event happen count times. One fleet stays throughout, and the others for a round.
func (e event) repeat(t *testing.T, count int, libraries ...drivers.Library) {
	s := e.newStage(t, libraries)
	defer s.End()
	defer s.load.End()
	s.createTopic(orders, len(allPartitions), cmp.Or(e.replicas, len(nodes)))
	s.Coordinator(harness.GroupCoordinator, "any")
	s.Coordinator(harness.TxnCoordinator, "any")
	s.AwaitPreferred()
	residents := s.load.Join(orders, allPartitions...)
	residents.AddConsumers()
	s.load.Rush()
	s.awaitClients(time.Time{})
	for s.round = range count {
		s.partition = allPartitions[s.round%len(allPartitions)]
		s.victim = s.Leader(orders, s.partition)
		s.joinPartition()
		s.load.Prepare(orders, allPartitions...)
		s.awaitClients(time.Time{})
		s.LogStep("event %d of %d: broker %d leads partition %d", s.round+1, count, s.victim, s.partition)
		e.happen(s)
		s.LogStep("the event is over")
		ended := time.Now()
		s.AwaitPreferred()
		s.awaitClients(ended)
		s.load.Dismiss(residents)
	}
	s.load.Verify()
}

// joinPartition starts clients that need only one broker. For consumers, that matters only if the
// broker can be cut off.
func (s *stage) joinPartition() {
	fleet := s.load.Join(orders, s.partition)
	if s.network != nil {
		fleet.AddConsumers()
	}
}

func (s *stage) awaitClients(since time.Time) {
	s.Helper()
	s.Await(func() error { return s.load.CheckProgress(since) })
}

func (s *stage) createTopic(topic string, partitions, replicas int) {
	s.Helper()
	s.Must(s.RetryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := s.Admin.CreateTopic(ctx, int32(partitions), int16(replicas), nil, topic)
		return err
	}))
}

// newStage starts brokers that have a listener with TLS and one without for the applications.
func (e event) newStage(t *testing.T, libraries []drivers.Library) *stage {
	seed, patience := seeds.New(t), max(clientPatience, *timeout)
	s := &stage{world: &world{World: workload.New(t, seed, patience), rng: rand.New(rand.NewPCG(seed, 1))}}
	args := slices.Concat(workload.Flags, e.flags, []string{
		"--auto-create-topics", "--num-partitions", fmt.Sprint(len(allPartitions)), "--journal-size", "64MiB",
	})
	var listeners []drivers.Listener
	if e.cutsLinks {
		listeners = s.startInNamespaces(args)
	} else {
		listeners = s.startOnLoopback(e, args)
	}
	s.load = apps.New(s.World, seed, libraries, listeners)
	return s
}

func (s *stage) startOnLoopback(e event, args []string) []drivers.Listener {
	dirs := make([]string, cmp.Or(e.brokers, len(nodes)))
	for i := 0; e.fillsDisks && i < len(dirs); i++ {
		s.disks = append(s.disks, harness.NewSmallDisk(s.T, smallDiskBytes))
		dirs[i] = filepath.Join(s.disks[i].Dir, "data")
	}
	security, c := harness.NewSecurity(s.T), harness.PrepareCluster(s.T, dirs, args...)
	open, secure := drivers.Listener{}, drivers.Listener{CAFile: security.CAFile}
	for _, b := range c.Brokers {
		advertise := func(name string, l *drivers.Listener) string {
			addr := b.ListenerAddr(name)
			if e.isDistant {
				addr = harness.Distant(s.T, addr, roundTrip)
			}
			l.Addrs = append(l.Addrs, addr)
			return name + "=" + addr
		}
		b.AddArgs("--tls-cert", security.CertFile, "--tls-key", security.KeyFile,
			"--listeners", "open=plaintext://{open},secure=ssl://{secure}",
			"--advertised-listeners", advertise("open", &open)+","+advertise("secure", &secure))
	}
	c.UpAll()
	s.Attach(c)
	return []drivers.Listener{open, secure}
}

func (s *stage) startInNamespaces(args []string) []drivers.Listener {
	s.network = harness.NewNetwork(s.T, len(nodes))
	dir := s.certificates()
	c := s.network.PrepareCluster(append(args, "--peer-allow-plaintext", "--insecure", "--http-allow-remote-writes",
		"--tls-cert", dir+"/cert{n}", "--tls-key", dir+"/key{n}")...)
	secure := drivers.Listener{CAFile: dir + "/ca"}
	for _, node := range nodes {
		addr := s.network.Host(node) + ":9094"
		secure.Addrs = append(secure.Addrs, addr)
		c.Broker(node).AddArgs("--listeners", "secure=ssl://"+addr)
	}
	c.UpAll()
	s.Attach(c)
	return []drivers.Listener{{Addrs: c.Addrs()}, secure}
}
