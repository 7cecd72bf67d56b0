package shareclients

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var franzTests = []string{
	"TestShareGroupETL", "TestShareGroup", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin",
}

// TestShareGroupETL prints franzEarly when a fifth of its records have been read, and franzLate
// when two thirds have passed both groups.
const (
	franzEarly = "level 1 phase 2"
	franzLate  = "level 2 rebalance 2"
)

// TestFranz runs the share tests that come with franz-go.
func TestFranz(t *testing.T) {
	harness.Parallel(t)
	binary := filepath.Join(t.TempDir(), "kgo.test")
	run(t, "go", "test", "-c", "-vet=off", "-ldflags=-w", "-o", binary, "github.com/twmb/franz-go/pkg/kgo")
	t.Run("one broker", func(t *testing.T) { runFranz(t, binary, startOne(t), franzTests, nil) })
	t.Run("three brokers", func(t *testing.T) {
		c := startThree(t)
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
		must(t, err)
		defer client.Close()
		admin := kadm.NewClient(client)
		for _, choose := range []func(*testing.T, *kadm.Client) int32{busiestCoordinator, busiestLeader} {
			runFranz(t, binary, c.Addrs(), franzTests[:1], map[string]func(){
				franzEarly: func() { c.Broker(choose(t, admin)).Kill() },
				franzLate:  c.UpAll,
			})
			c.AwaitPreferred()
		}
		// The other tests fail on any error, even NOT_COORDINATOR during an election, so they start after
		// the failover.
		dead := c.Broker(c.Controller())
		dead.Kill()
		for partition := range int32(probePartitions) {
			c.Leader(probe, partition)
		}
		// A dead seed broker would make them fail. See dialRetriable.
		living := slices.DeleteFunc(c.Addrs(), func(addr string) bool { return addr == dead.Addr() })
		runFranz(t, binary, living, franzTests[1:], nil)
	})
}

// busiestCoordinator returns the broker that has the most share groups with members.
func busiestCoordinator(t *testing.T, admin *kadm.Client) int32 {
	groups, err := admin.ListGroups(t.Context(), "Stable")
	must(t, err)
	weights := map[int32]int64{}
	for _, g := range groups {
		weights[g.Coordinator]++
	}
	return heaviest(t, weights)
}

// busiestLeader returns the broker whose led partitions have the most records.
func busiestLeader(t *testing.T, admin *kadm.Client) int32 {
	topics, err := admin.ListTopics(t.Context())
	must(t, err)
	ends, err := admin.ListEndOffsets(t.Context(), topics.Names()...)
	must(t, err)
	weights := map[int32]int64{}
	ends.Each(func(end kadm.ListedOffset) { weights[topics[end.Topic].Partitions[end.Partition].Leader] += end.Offset })
	return heaviest(t, weights)
}

func heaviest(t *testing.T, weights map[int32]int64) (node int32) {
	for other, weight := range weights {
		if weight > weights[node] {
			node = other
		}
	}
	if node == 0 {
		t.Fatalf("no broker has work: %v", weights)
	}
	t.Logf("broker %d is killed, by the weights %v", node, weights)
	return node
}

// runFranz runs franz-go tests, each of which must pass and not skip. It calls each function in
// triggers when its key appears in the output.
func runFranz(t *testing.T, binary string, addrs, tests []string, triggers map[string]func()) {
	t.Helper()
	replicas := "1"
	if len(addrs) > 1 {
		replicas = "3" // also when only two brokers are left
	}
	cmd := command(t, binary, "-test.v", "-test.parallel=4", "-test.run=^("+strings.Join(tests, "|")+")$")
	cmd.Env = append(os.Environ(), "KGO_SEEDS="+strings.Join(addrs, ","), "KGO_TEST_RF="+replicas,
		"KGO_TEST_RECORDS=50000", "KGO_LOG_LEVEL=none")
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = cmd.Stdout
	must(t, cmd.Start())
	var printed strings.Builder
	for lines := bufio.NewScanner(out); lines.Scan(); {
		fmt.Fprintln(&printed, lines.Text())
		for text, trigger := range triggers {
			if strings.Contains(lines.Text(), text) {
				delete(triggers, text)
				trigger()
			}
		}
	}
	t.Log(&printed)
	must(t, cmd.Wait())
	for _, name := range tests {
		if !strings.Contains(printed.String(), "--- PASS: "+name+" ") {
			t.Errorf("%s has not passed", name)
		}
	}
	for text := range triggers {
		t.Errorf("%q was never printed", text)
	}
}
