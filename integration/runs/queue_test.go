package runs

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
)

func TestMain(m *testing.M) { harness.Main(m, appclients.Remove) }

const (
	topic      = runload.Topic
	partitions = runload.Partitions
	patience   = runload.Patience
)

var serverFlags = slices.Concat(runload.Flags, []string{"--compaction-check-interval", "200ms"})

type object = map[string]any

// queue is a workflow queue with its servers.
type queue struct {
	*runload.Queue
	t       *testing.T
	cluster *harness.Cluster
	rng     *rand.Rand // of the test's goroutine
}

func newQueue(t *testing.T, brokers int, seed uint64, adjust func(*runload.Options)) *queue {
	q := &queue{t: t, rng: rand.New(rand.NewPCG(seed, 1))}
	if brokers > 1 {
		q.cluster = harness.PrepareCluster(t, make([]string, brokers), serverFlags...)
	} else {
		q.cluster = harness.PrepareSingle(t, serverFlags...)
	}
	q.cluster.UpAll()
	o := runload.At(q.cluster, seed)
	adjust(&o)
	q.Queue = runload.New(t, o)
	return q
}

func chance(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }

func (q *queue) anyBroker(rng *rand.Rand) *harness.Server {
	return q.cluster.Brokers[rng.IntN(len(q.cluster.Brokers))]
}
