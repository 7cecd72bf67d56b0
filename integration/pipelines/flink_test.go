package pipelines

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// localFlink gives the sink two writers, and keeps the MiniCluster on the loopback address.
const localFlink = `parallelism.default: 2
rest.bind-address: 127.0.0.1
jobmanager.bind-host: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
`

func TestFlinkJob(t *testing.T) {
	f := &flink{t: t, dir: t.TempDir(), classPath: fetch(t, "flink.xml", t.TempDir())}
	tr := newTrial(t, f)
	f.client = tr.client
	tr.shell(fmt.Sprint("chronos topic create invoices --partitions ", lanes))
	writeFile(t, f.dir, "job.sql", snippet(t, "-- reminders.sql", "chronos.example.org:9092", tr.bootstrap()))
	f.start("")

	interrupted := tr.run("reminders-")
	if timeout := time.Duration(interrupted.TimeoutMillis) * time.Millisecond; timeout != time.Hour {
		t.Errorf("the sink's transaction timeout is %s, but the page says that Flink asks for one hour", timeout)
	}
}

// flink is the pipeline from the topic invoices through a Flink job.
type flink struct {
	t              *testing.T
	dir, classPath string
	client         *kgo.Client
	job            *harness.Process
}

// start runs the job with the page's settings, but with a shorter checkpoint interval.
func (f *flink) start(moreSettings string) {
	settings := snippet(f.t, "# config.yaml", "10 s", "1 s", "/var/lib/flink", f.dir)
	writeFile(f.t, f.dir, "config.yaml", settings+localFlink+moreSettings)
	f.job = spawnJava(f.t, "Flink", "-Dorg.slf4j.simpleLogger.log.org.apache.flink.metrics=error",
		"-cp", f.classPath, "RunJob.java", f.dir)
}

func (f *flink) send(events []event) {
	var records []*kgo.Record
	for _, e := range events {
		value, err := json.Marshal(e)
		must(f.t, err)
		records = append(records, &kgo.Record{Topic: "invoices", Partition: int32(e.Invoice % lanes), Value: value})
	}
	ctx, cancel := context.WithTimeout(f.t.Context(), stepMax)
	defer cancel()
	must(f.t, f.client.ProduceSync(ctx, records...).FirstErr())
}

// restart kills the job, and restores it from its last checkpoint. Flink then commits that checkpoint's transactions
// again, with the producer IDs and epochs of the killed process, and aborts the later ones. It logs a
// ProducerFencedException for a transaction that was already committed, because the commit has raised the epoch.
func (f *flink) restart() {
	f.job.Kill()
	complete, err := filepath.Glob(filepath.Join(f.dir, "checkpoints", "*", "chk-*", "_metadata"))
	must(f.t, err)
	last, lastNumber := "", 0
	for _, path := range complete {
		number, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "chk-"))
		must(f.t, err)
		if number > lastNumber {
			last, lastNumber = path, number
		}
	}
	if last == "" {
		f.t.Fatal("the job has left no checkpoint")
	}
	f.start("execution.state-recovery.path: file://" + last + "\n")
}

func (f *flink) process() *harness.Process { return f.job }

// failure returns nil, because RunJob exits if its job fails.
func (f *flink) failure() error { return nil }
