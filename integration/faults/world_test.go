package faults

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var nodes = []int32{1, 2, 3}

func othersThan(node int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return n == node })
}

// world is the state of one scenario.
type world struct {
	*workload.World
	network *harness.Network // nil on loopback
	rng     *rand.Rand
}

// upTo returns a random number below n. A seed reproduces the numbers, but not the timing.
func upTo[N ~int | ~int32 | ~int64](w *world, n N) N { return N(w.rng.Int64N(int64(n))) }

// wiring says how brokers reach each other.
type wiring int

const (
	loopback wiring = iota
	namespaces
	namespacesWithTLS
)

func newWorld(t *testing.T, wired wiring, flags ...string) *world {
	seed := seeds.New(t)
	w := &world{World: workload.New(t, seed, *timeout), rng: rand.New(rand.NewPCG(seed, 1))}
	args := slices.Concat(workload.Flags, flags)
	if wired != loopback {
		w.network = harness.NewNetwork(t, len(nodes))
	}
	switch wired {
	case loopback:
		w.Connect(harness.StartCluster(t, len(nodes), args...))
	case namespaces:
		w.Connect(w.network.StartCluster(append(args, "--peer-allow-plaintext")...))
	case namespacesWithTLS:
		dir := w.certificates()
		w.Connect(w.network.StartCluster(append(args,
			"--peer-ca", dir+"/ca", "--peer-cert", dir+"/cert{n}", "--peer-key", dir+"/key{n}")...))
	}
	return w
}

func (w *world) delete(topic string) {
	w.Helper()
	w.Must(w.RetryAdmin(kerr.UnknownTopicOrPartition, func(ctx context.Context) error {
		_, err := w.Admin.DeleteTopic(ctx, topic)
		return err
	}))
}

// killAndRestart kills a broker, checks that the workload makes progress without it, and restarts
// it.
func (w *world) killAndRestart(node int32) {
	w.Helper()
	w.LogStep("broker %d is killed", node)
	w.Broker(node).Kill()
	w.AwaitProgress()
	w.Broker(node).Up()
	w.AwaitInSync()
}
