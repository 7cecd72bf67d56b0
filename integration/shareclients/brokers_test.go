package shareclients

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var withAll = flag.Bool("shareclients.all", false, "also run older clients, and kill brokers, as make clients does")

// programMax bounds a build, with its downloads, and one run of a program.
const programMax = 5 * time.Minute

// The probe topic has enough partitions for every order of replicas, so it shows all leaders before
// a test creates its own topics.
const (
	probe           = "probe"
	probePartitions = 12
)

// serverFlags shorten the timeouts. The delivery limit is high, so that broker kills alone never
// exhaust it.
var serverFlags = []string{
	"--group-share-min-record-lock-duration", "1s",
	"--group-share-min-heartbeat-interval", "200ms", "--group-share-heartbeat-interval", "200ms",
	// A member that closes while its coordinator is down keeps its partitions until this timeout.
	"--group-share-min-session-timeout", "6s", "--group-share-session-timeout", "6s",
	"--group-share-delivery-count-limit", "10",
}

func TestMain(m *testing.M) {
	if addrs := os.Getenv(workerVariable); addrs == "" {
		harness.Main(m, appclients.Remove)
	} else if err := runFranzWorker(addrs); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func needAll(t *testing.T) {
	t.Helper()
	if !*withAll {
		t.Skip("make clients runs this")
	}
}

func startOne(t *testing.T) []string {
	t.Helper()
	return []string{harness.Start(t, harness.Options{Args: serverFlags}).Addr()}
}

func startThree(t *testing.T) *harness.Cluster {
	t.Helper()
	needAll(t)
	c := harness.StartCluster(t, 3, serverFlags...)
	_, err := kadm.NewClient(newProducer(t, c.Addrs())).CreateTopic(t.Context(), probePartitions, -1, nil, probe)
	must(t, err)
	c.AwaitPreferred()
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// command returns a command that is killed after programMax or at the end of the test.
func command(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), programMax)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, program, args...)
}

// run runs a program, expects exit code 0, and returns its output.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := command(t, program, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
