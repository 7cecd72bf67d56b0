package tiers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

var timeout = flag.Duration("tiers.patience", testenv.Patience, "timeout for a step, and for a replay")

const tiered = " --config remote.storage.enable=true"

func TestMain(m *testing.M) { harness.Main(m) }

// world is a cluster, its workload and its operator.
type world struct{ *workload.World }

func startStore(t *testing.T) *seaweed.Server {
	store := seaweed.Start(t)
	store.AwaitWritable(t)
	return store
}

// useBucket configures the following starts of a cluster. The short delay lets the collector work.
func useBucket(c *harness.Cluster, store *seaweed.Server) *harness.Cluster {
	for _, s := range c.Brokers {
		s.AddEnv(store.Env(store.Admin)...)
		s.AddArgs("--remote-storage", "s3://"+seaweed.Bucket+"/tiers", "--s3-endpoint", store.Endpoint,
			"--remote-delete-delay", "5s")
	}
	return c
}

func start(t *testing.T, c *harness.Cluster) world {
	w := world{workload.New(t, seeds.New(t), *timeout)}
	c.UpAll()
	w.Attach(c)
	return w
}

// chronos runs a command. Its error includes the output.
func (w world) chronos(words string) error {
	binary, err := harness.Binary()
	w.Must(err)
	ctx, cancel := context.WithTimeout(w.Context(), *timeout)
	defer cancel()
	args := append(strings.Fields(words), "--bootstrap", strings.Join(w.Addrs(), ","))
	if out, err := exec.CommandContext(ctx, binary, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("chronos %s: %w: %s", words, err, out)
	}
	return nil
}

// awaitRemote waits until the first records of each partition are only in the store.
func (w world) awaitRemote(topics ...string) {
	w.Helper()
	w.Await(func() error {
		starts, err := w.Admin.ListLocalLogStartOffsets(w.Context(), topics...)
		for _, o := range starts.Offsets().Sorted() {
			if o.At <= 0 {
				err = errors.Join(err, fmt.Errorf("%s-%d is still local", o.Topic, o.Partition))
			}
		}
		return errors.Join(err, starts.Error())
	})
}
