package ids

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestRealBrokers(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		harness.Missing(t, "kcat is not installed (Debian: apt-get install kcat): %v", err)
	}
	playSeeds(t, func(t *testing.T, seed uint64) *run {
		r := newRun(t, seed, featuresOf(seed).except(skew, cleanup))
		startBrokers(r, r.brokers())
		r.clients = append(r.clients, r.produceWithKcat)
		r.perform()
		return r
	})
}

func startBrokers(r *run, size int) *harness.Cluster {
	args := append([]string{"--segment-size", "1MiB", "--remote-storage", r.t.TempDir()}, serverFlags...)
	var c *harness.Cluster
	if size > 1 {
		c = harness.PrepareCluster(r.t, make([]string, size), args...)
	} else {
		c = harness.PrepareSingle(r.t, args...)
	}
	c.UpAll()
	r.site = site{kafkaAddrs: c.Addrs(), dial: harness.DialClient}
	if r.has(tiering) {
		r.paddingBytes = 24 << 10
	}
	for _, s := range c.Brokers {
		r.httpAddrs = append(r.httpAddrs, s.HTTPAddr())
	}
	r.restart = func(_ *rand.Rand, node int32, change func(vfs.FS, string) error) {
		s := c.Broker(node)
		s.Stop()
		if err := change(vfs.OS(), s.DataDir()); err != nil {
			r.t.Fatal(err)
		}
		s.Up()
	}
	r.disturb = func(rng *rand.Rand) string {
		if size > 1 && chance(rng, 30) {
			return freezeBroker(r, c, rng)
		}
		return killBroker(r, c, rng)
	}
	return c
}

// A fault disturbs the brokers, repairs them, and returns its description.
type fault func(r *run, c *harness.Cluster, rng *rand.Rand) string

func freezeBroker(r *run, c *harness.Cluster, rng *rand.Rand) string {
	node := r.anyNode(rng)
	c.Broker(node).Pause()
	time.Sleep(between(rng, time.Second, 4*time.Second))
	c.Broker(node).Resume()
	return fmt.Sprintf("broker %d is frozen", node)
}

func killBroker(r *run, c *harness.Cluster, rng *rand.Rand) string {
	node := r.anyNode(rng)
	s, what := c.Broker(node), "is killed"
	s.Kill()
	if chance(rng, 35) {
		what += ", and loses its index"
		if err := os.RemoveAll(filepath.Join(s.DataDir(), "index")); err != nil {
			r.t.Fatal(err)
		}
	}
	time.Sleep(between(rng, 0, time.Second))
	s.Up()
	return fmt.Sprint("broker ", node, " ", what)
}

func rollBrokers(_ *run, c *harness.Cluster, _ *rand.Rand) string {
	for _, s := range c.Brokers {
		s.Stop()
		s.Up()
	}
	return "all brokers restart in turn"
}

// produceWithKcat sends one operation with librdkafka, which retries it.
func (r *run) produceWithKcat(rng *rand.Rand) {
	partition := r.pickPartition(rng)
	s := r.next(rng, "kcat", partition, false)
	args := []string{
		"-P", "-E", "-b", strings.Join(r.kafkaAddrs, ","), "-t", topic, "-p", fmt.Sprint(partition), "-k", s.key,
		"-X", "enable.idempotence=true", "-X", "message.timeout.ms=8000",
	}
	for name, value := range s.headers() {
		args = append(args, "-H", name+"="+value)
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*requestMax)
	defer cancel()
	cmd := exec.CommandContext(ctx, "kcat", args...)
	cmd.Stdin = strings.NewReader(s.payload + "\n")
	r.invoke("", s)
	if out, err := cmd.CombinedOutput(); err == nil && !strings.Contains(string(out), "Delivery failed") {
		r.acknowledge(s)
	}
}
