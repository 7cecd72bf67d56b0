package faults

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var withClients = flag.Bool("faults.clients", false, "run TestClients, as make clients does")

// TestClients kills brokers during the test suites in integration/clients, and then under a worker
// program of each library. The standard kgo workload runs beside the workers.
func TestClients(t *testing.T) {
	if !*withClients {
		t.Skip("make clients runs this")
	}
	dir := buildClients(t)
	w := newWorld(t, loopback, "--compaction-check-interval", "50ms")
	goClients, addrs := filepath.Join(dir, "clients.test"), strings.Join(w.Addrs(), ",")
	w.runSuites(goClients)
	inGo := func(name string) harness.Launch {
		return harness.Launch{Binary: goClients, Args: []string{"-clients.worker", name, "-clients.bootstrap", addrs}}
	}
	workers := []*worker{
		{name: "sarama", launch: inGo("sarama")},
		{name: "kafka-go", launch: inGo("kafka-go"), mayRepeat: true, lacksTransactions: true},
		{name: "confluent-kafka-go", launch: inGo("confluent-kafka-go")},
		{name: "kcat", launch: harness.Launch{Binary: "sh", Args: []string{"-c", kcatWorker, "sh", addrs, "kcat"}}},
		javaWorker(dir, addrs),
	}
	w.startWorkers(workers)
	w.runScenario(func(w *world) {
		w.killUnderWorkers(workers)
		w.awaitWorkers(workers)
		for _, k := range workers {
			w.verifyWorker(k)
		}
	})
}

func javaWorker(dir, addrs string) *worker {
	return &worker{name: "java", launch: harness.Launch{Binary: "java", Args: []string{
		"-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
		"-cp", dir + "/classes:" + dir + "/lib/*", "com.chronosdb.clients.Worker", addrs, "java",
	}}}
}

func (w *world) startWorkers(workers []*worker) {
	for _, k := range workers {
		w.Create(k.name)
		w.Create(k.name + "-txn")
		var err error
		k.Process, err = k.launch.Spawn()
		w.Must(err)
		w.Cleanup(k.Kill)
	}
	w.awaitWorkers(workers)
}

// buildClients builds the test binary of ../clients and the programs of ../java, and returns their
// directory.
func buildClients(t *testing.T) string {
	for _, tool := range []string{"kcat", "java", "javac", "mvn", "cc"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install kcat default-jdk-headless maven gcc)", err)
		}
	}
	dir := t.TempDir()
	var builds errgroup.Group
	// Both builds end by themselves; Wait below waits for them.
	builds.Go(func() error {
		return runIn(t, "../clients", "env", "CGO_ENABLED=1", "go", "test", "-c", "-o", dir+"/clients.test")
	})
	builds.Go(func() error { return runIn(t, "../java", "mvn", "-q", "-B", "-Doutput="+dir, "process-classes") })
	_, err := harness.Binary()
	if err = errors.Join(err, builds.Wait()); err != nil {
		t.Fatal(err)
	}
	return dir
}

func runIn(t *testing.T, dir, program string, args ...string) error {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
