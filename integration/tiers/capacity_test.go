package tiers

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/seaweed"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// diskBytes is also the cluster's capacity, because each broker has every partition.
const diskBytes = 192 << 20

// smallFlags make what stays local fit on the disks: the journal and the staging logs.
var smallFlags = []string{
	"--journal-size", "64MiB", "--compaction-check-interval", "1s", "--topic-defaults", "segment.bytes=1048576",
}

var times = flag.Int64("tiers.times", 10, "how many times their capacity the small disks take")

var workloadTopics = []string{workload.Events, "copies"}

// TestTenTimesTheDisks writes an equal part of its records around each fault.
func TestTenTimesTheDisks(t *testing.T) {
	harness.Parallel(t)
	var dirs []string
	for range 3 {
		dirs = append(dirs, filepath.Join(harness.NewSmallDisk(t, diskBytes).Dir, "data"))
	}
	c := harness.PrepareCluster(t, dirs, slices.Concat(workload.Flags, workload.ShareFlags, smallFlags)...)
	consumers, store := consumerCommands(t, strings.Join(c.Addrs(), ",")), startStore(t)
	w := start(t, useBucket(c, store))
	for _, topic := range workloadTopics {
		w.Create(topic)
		w.Must(w.chronos("topic alter " + topic + " --config local.retention.ms=5000" + tiered))
	}
	w.Must(w.chronos(fmt.Sprintf("topic create %s --partitions %d --config local.retention.bytes=1048576"+tiered,
		bulkTopic, workload.Partitions)))
	w.AwaitInSync()

	defer w.Abandon()
	w.StartSharers()
	w.StartLoad()
	b := w.startBulk()
	defer b.close()
	faults := []func(){
		func() { w.killBroker(w.Leader(bulkTopic, 0)) }, func() { w.killStore(store) }, w.replaceBroker,
		func() { w.killBroker(w.Controller()) }, w.killAllBrokers,
	}
	for _, fault := range faults {
		b.writeAround(*times*diskBytes/int64(len(faults)), fault)
		w.AwaitHealthy()
	}
	b.loop.Stop()
	w.LogStep("the brokers have taken %d MiB", b.written.Load()>>20)
	w.awaitRemote(workloadTopics...)
	w.Verify()
	w.End()

	var replays [][]history.Read
	for _, command := range consumers {
		w.LogStep("%s reads everything", command[0])
		reads := w.replayBulk(command)
		w.Check(b.verify(reads))
		replays = append(replays, reads)
		for _, topic := range workloadTopics {
			w.expectReplay(command, topic)
		}
	}
	if !slices.Equal(replays[0], replays[1]) {
		t.Error("the two consumers have read different records, offsets or timestamps")
	}
}

func (w world) killBroker(node int32) {
	w.LogStep("broker %d is killed", node)
	w.Broker(node).Kill()
	w.AwaitSuccess()
	w.Broker(node).Up()
}

func (w world) killAllBrokers() {
	w.LogStep("all brokers are killed")
	for _, s := range w.Brokers {
		s.Kill()
	}
	w.UpAll()
}

func (w world) killStore(store *seaweed.Server) {
	w.LogStep("the store is killed, and a broker restarts without it")
	store.Kill()
	w.Broker(w.Leader(bulkTopic, 1)).Restart()
	store.Up(w.T)
	w.LogStep("the store is back")
}

func (w world) replaceBroker() {
	node := w.Leader(bulkTopic, 2)
	w.LogStep("broker %d gets an empty disk", node)
	w.Broker(node).Kill()
	w.Broker(node).Wipe()
	w.Broker(node).Up()
}

// consumerCommands returns commands that take a topic, and print what Replay.java describes.
func consumerCommands(t *testing.T, brokers string) [][]string {
	for _, tool := range []string{"kcat", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			harness.Missing(t, "%v (Debian: apt-get install kcat default-jdk-headless maven)", err)
		}
	}
	jars, err := apachekafka.Fetch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	classes := t.TempDir()
	out, err := exec.Command("javac", "-proc:none", "-cp", jars, "-d", classes, "Replay.java").CombinedOutput()
	if err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	return [][]string{
		{"java", "-cp", classes + ":" + jars, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "Replay", brokers},
		// kcat reads only committed records by default.
		{"kcat", "-b", brokers, "-C", "-o", "beginning", "-e", "-f", `%p %o %T %s\n`, "-t"},
	}
}

// replay runs a consumer, and passes each line of its output to visit.
func (w world) replay(command []string, topic string, visit func(line []byte) error) {
	ctx, cancel := context.WithTimeout(w.Context(), *timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], append(slices.Clone(command[1:]), topic)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	w.Must(err)
	w.Must(cmd.Start())
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		err = cmp.Or(err, visit(lines.Bytes()))
	}
	if err = errors.Join(err, lines.Err(), cmd.Wait(), ctx.Err()); err != nil {
		w.Fatalf("%s reads %s: %v\n%.4000s", command[0], topic, err, &stderr)
	}
}

// replayBulk checks every byte of the values, and returns the records by partition.
func (w world) replayBulk(command []string) (reads []history.Read) {
	w.replay(command, bulkTopic, func(line []byte) error {
		var r history.Read
		_, err := fmt.Fscan(bytes.NewReader(line), &r.Partition, &r.Offset, &r.StampMs, &r.Producer, &r.Number, &r.DueMs)
		if err != nil || !bytes.HasSuffix(line, bulkValue(r.Key, r.DueMs)) {
			return fmt.Errorf("a record has changed: %.200q", line)
		}
		reads = append(reads, r)
		return nil
	})
	slices.SortStableFunc(reads, func(a, b history.Read) int { return cmp.Compare(a.Partition, b.Partition) })
	return reads
}

// expectReplay checks that a consumer gets exactly the records that Verify has examined.
func (w world) expectReplay(command []string, topic string) {
	unread := map[string]bool{}
	records, _ := w.AwaitWritten(topic, nil)
	for _, r := range records {
		unread[fmt.Sprintf("%d %d %d %s", r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Value)] = true
	}
	w.replay(command, topic, func(line []byte) error {
		if !unread[string(line)] {
			return fmt.Errorf("a duplicate or a phantom: %q", line)
		}
		delete(unread, string(line))
		return nil
	})
	if len(unread) > 0 {
		w.Errorf("%s has missed %d of the %d records of %s", command[0], len(unread), len(records), topic)
	}
}
