package moves

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/workload"
)

const (
	busyTopic, quietTopic       = "busy", "quiet"
	busyPartitions, busyWriters = 12, 8
	// sharedWanted is enough for several shared files.
	sharedWanted = 16 << 20
)

// busyWorld saturates the disks of its servers with batches of 16 KiB.
type busyWorld struct {
	*workload.World
	mu    sync.Mutex
	next  uint64
	acked [busyPartitions]map[int64]uint64 // the number of the record at each offset
}

func newBusyWorld(t *testing.T, c *harness.Cluster) *busyWorld {
	w := &busyWorld{World: workload.New(t, 0, *timeout)}
	for i := range w.acked {
		w.acked[i] = map[int64]uint64{}
	}
	c.UpAll()
	w.Attach(c)
	w.Must(w.RetryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := w.Admin.CreateTopic(ctx, busyPartitions, int16(len(c.Brokers)), nil, busyTopic)
		return err
	}))
	return w
}

func busyValue(n uint64) []byte { return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 15<<10/8) }

// during produces until work returns.
func (w *busyWorld) during(work func()) {
	ctx, stop := context.WithCancel(w.T.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range busyWriters {
		cl, err := kgo.NewClient(kgo.SeedBrokers(w.Addrs()...), kgo.ProducerBatchMaxBytes(16<<10),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MaxBufferedRecords(256), kgo.ProducerLinger(0))
		w.Must(err)
		writers.Go(func() { <-ctx.Done(); cl.Close() })
		writers.Go(func() {
			for ctx.Err() == nil {
				w.mu.Lock()
				w.next++
				n := w.next
				w.mu.Unlock()
				r := &kgo.Record{Topic: busyTopic, Partition: int32(n % busyPartitions), Value: busyValue(n)}
				cl.Produce(ctx, r, func(r *kgo.Record, err error) {
					w.mu.Lock()
					defer w.mu.Unlock()
					if err == nil {
						w.acked[r.Partition][r.Offset] = n
					}
				})
			}
		})
	}
	work()
}

func (w *busyWorld) awaitMetric(s *harness.Server, name string, atLeast float64) {
	w.Await(func() error {
		got, err := s.Metrics().Sum(name)
		if err == nil && got < atLeast {
			err = fmt.Errorf("%s is %.0f, want %.0f", name, got, atLeast)
		}
		return err
	})
}

// wantAcked reads the topic until it has seen every acknowledged record.
func (w *busyWorld) wantAcked(addrs ...string) {
	w.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(busyTopic))
	w.Must(err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.T.Context(), *timeout)
	defer cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	missing := 0
	for _, offsets := range w.acked {
		missing += len(offsets)
	}
	for missing > 0 && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if n, ok := w.acked[r.Partition][r.Offset]; ok && bytes.Equal(r.Value, busyValue(n)) {
				missing--
			}
		})
	}
	if missing > 0 {
		w.T.Fatalf("%d acknowledged records are missing or changed", missing)
	}
}

// chronos runs a command, and checks its exit code and parts of its output.
func (w *busyWorld) chronos(code int, words string, parts ...string) string {
	w.Helper()
	program, err := harness.Binary()
	w.Must(err)
	cmd := exec.CommandContext(w.T.Context(), program, strings.Fields(words)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		w.T.Fatalf("chronos %s: %v, want exit code %d:\n%.4000s", words, err, code, out)
	}
	for _, part := range parts {
		if !bytes.Contains(out, []byte(part)) {
			w.T.Fatalf("chronos %s does not print %q:\n%.4000s", words, part, out)
		}
	}
	return string(out)
}

func (w *busyWorld) files(s *harness.Server, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(s.DataDir(), pattern))
	w.Must(err)
	return paths
}

// TestSharedFilesAndTheWayBack kills a node that writes shared files, restores a backup of it, and
// returns it to the released version.
func TestSharedFilesAndTheWayBack(t *testing.T) {
	released := buildReleased(t, unsortedCommit)
	w := newBusyWorld(t, harness.PrepareSingle(t))
	s := w.Broker(1)
	dir := " --data-dir " + s.DataDir()
	killWhileSharing := func() {
		w.during(func() {
			w.awaitMetric(s, `chronos_commit_way_bytes_total{way="shared"}`, sharedWanted)
			s.Kill()
		})
	}
	killWhileSharing()
	w.chronos(0, "log verify"+dir)
	w.chronos(0, "log dump "+filepath.Join(s.DataDir(), "journal"), "way=shared")
	first := w.files(s, "shared/*")[0]
	w.chronos(0, "log dump -n 3 "+first, "batch ")
	w.Must(os.Rename(first, first+".away"))
	w.chronos(1, "log verify"+dir, first)
	w.Must(os.Rename(first+".away", first))
	s.Up()
	w.wantAcked(s.Addr())
	w.chronos(1, "log unshare"+dir, fmt.Sprint(s.Process().Pid()))
	w.chronos(0, "log verify"+dir)
	w.chronos(0, "log dump "+w.files(s, "topics/*/*.extents")[0], "shared_file=")

	location, restored := t.TempDir(), harness.PrepareSingle(t).Broker(1)
	w.chronos(0, "backup create "+location+" --bootstrap "+s.Addr())
	w.chronos(0, "restore "+location+" --data-dir "+restored.DataDir())
	restored.Up()
	w.wantAcked(restored.Addr())
	restored.Stop()

	killWhileSharing()
	w.Must(os.Rename(first, first+".away"))
	w.chronos(1, "log unshare"+dir, "partition busy-", "offsets", first+", which is missing")
	w.Must(os.Rename(first+".away", first))
	w.chronos(0, "log unshare"+dir, "format is lowered")
	w.chronos(0, "log unshare"+dir, "nothing to do")
	if left := append(w.files(s, "shared"), w.files(s, "topics/*/*.extents")...); len(left) > 0 {
		t.Errorf("left after unsharing: %q", left)
	}
	s.UseBinary(released)
	s.Up()
	w.during(func() {
		w.awaitMetric(s, "chronos_commit_way_bytes_total", 1<<20)
		s.Kill()
	})
	s.Up()
	w.wantAcked(s.Addr())
}

// TestSharedFilesOfBrokers checks that brokers write shared files only from feature level 4 on, and
// repair them from their replicas.
func TestSharedFilesOfBrokers(t *testing.T) {
	released := buildReleased(t, unsortedCommit)
	current, err := harness.Binary()
	c := harness.PrepareCluster(t, make([]string, 3), "--rack", "r{n}")
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	w := newBusyWorld(t, c)
	w.Must(err)
	for _, s := range c.Brokers {
		s.Stop()
		s.UseBinary(current)
	}
	c.UpAll()
	w.Await(func() error { return w.TryCreate(quietTopic, 1) })
	s, bootstrap := c.Broker(3), " --bootstrap "+strings.Join(c.Addrs(), ",")
	w.during(func() {
		w.awaitMetric(s, "chronos_commit_way_bytes_total", 96<<20)
		for _, s := range c.Brokers {
			if found := w.files(s, "shared"); len(found) > 0 {
				t.Fatalf("%s exists at feature level 3", found[0])
			}
		}
		w.chronos(0, "cluster upgrade"+bootstrap)
		w.Await(func() error {
			if n := len(w.files(s, "shared/*")); n < 4 {
				return fmt.Errorf("the broker has %d shared files", n)
			}
			return nil
		})
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w.Must(w.Client().ProduceSync(ctx, &kgo.Record{Topic: quietTopic, Value: []byte("v")}).FirstErr())
	c.AwaitInSync()
	s.Stop()
	files, verify := w.files(s, "shared/*"), "log verify --data-dir "+s.DataDir()
	w.Must(os.Remove(files[0]))
	w.Must(os.Truncate(files[1], 1<<20))
	p, err := os.ReadFile(files[2])
	w.Must(err)
	p[100]++
	w.Must(os.WriteFile(files[2], p, 0o600))
	out := w.chronos(1, verify, files[0]+", which is missing", "cannot be read")
	for line := range strings.Lines(out) {
		if strings.Contains(line, "name=quiet-0") &&
			!strings.Contains(line, "damaged_places=0") {
			t.Errorf("a partition without shared bytes is affected: %s", line)
		}
	}
	s.Up()
	for partition := range int32(busyPartitions) {
		w.Await(func() error {
			_, err := w.ReadReplica(3, busyTopic, partition)
			return err
		})
	}
	w.wantAcked(c.Addrs()...)
	c.AwaitInSync()
	s.Stop()
	w.chronos(0, verify)
	w.chronos(0, "log unshare --data-dir "+s.DataDir(), "format is lowered")
	if p, err := os.ReadFile(filepath.Join(s.DataDir(), "FORMAT")); string(p) != "chronosdb 5\n" {
		t.Errorf("the broker's format is %q: %v", p, err)
	}
	s.Up()
	c.AwaitInSync()
}
