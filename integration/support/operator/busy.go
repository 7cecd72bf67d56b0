package operator

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// The topics and sizes of the load.
const (
	BusyTopic, QuietTopic       = "busy", "quiet"
	BusyPartitions, busyWriters = 12, 8
	// SharedWanted is enough for several shared files.
	SharedWanted = 16 << 20
)

// Busy saturates the disks of its servers with batches of 16 KiB.
type Busy struct {
	*workload.World
	Mu    sync.Mutex                       // guards the other fields
	Next  uint64                           // the number of the latest record
	Acked [BusyPartitions]map[int64]uint64 // the number of the record at each offset
}

// NewBusy starts the servers, and creates BusyTopic.
func NewBusy(t *testing.T, c *harness.Cluster) *Busy {
	w := &Busy{World: workload.New(t, 0, *Timeout)}
	for i := range w.Acked {
		w.Acked[i] = map[int64]uint64{}
	}
	c.UpAll()
	w.Attach(c)
	w.Must(w.RetryAdmin(kerr.TopicAlreadyExists, func(ctx context.Context) error {
		_, err := w.Admin.CreateTopic(ctx, BusyPartitions, int16(len(c.Brokers)), nil, BusyTopic)
		return err
	}))
	return w
}

// BusyValue returns the value of the nth record.
func BusyValue(n uint64) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, n), 15<<10/8)
}

// During produces until work returns.
func (w *Busy) During(work func()) {
	ctx, stop := context.WithCancel(w.T.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range busyWriters {
		cl, err := kgo.NewClient(kgo.SeedBrokers(w.Addrs()...), kgo.ProducerBatchMaxBytes(16<<10),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MaxBufferedRecords(256), kgo.ProducerLinger(0))
		w.Must(err)
		writers.Go(func() { <-ctx.Done(); cl.Close() })
		writers.Go(func() {
			for ctx.Err() == nil {
				w.Mu.Lock()
				w.Next++
				n := w.Next
				w.Mu.Unlock()
				r := &kgo.Record{Topic: BusyTopic, Partition: int32(n % BusyPartitions), Value: BusyValue(n)}
				cl.Produce(ctx, r, func(r *kgo.Record, err error) {
					w.Mu.Lock()
					defer w.Mu.Unlock()
					if err == nil {
						w.Acked[r.Partition][r.Offset] = n
					}
				})
			}
		})
	}
	work()
}

// AwaitMetric waits until the sum of a metric reaches a value.
func (w *Busy) AwaitMetric(s *harness.Server, name string, atLeast float64) {
	w.Await(func() error {
		got, err := s.Metrics().Sum(name)
		if err == nil && got < atLeast {
			err = fmt.Errorf("%s is %.0f, want %.0f", name, got, atLeast)
		}
		return err
	})
}

// WantAcked reads the topic until it has seen every acknowledged record.
func (w *Busy) WantAcked(addrs ...string) {
	w.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(BusyTopic))
	w.Must(err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.T.Context(), *Timeout)
	defer cancel()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	missing := 0
	for _, offsets := range w.Acked {
		missing += len(offsets)
	}
	for missing > 0 && ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if n, ok := w.Acked[r.Partition][r.Offset]; ok && bytes.Equal(r.Value, BusyValue(n)) {
				missing--
			}
		})
	}
	if missing > 0 {
		w.T.Fatalf("%d acknowledged records are missing or changed", missing)
	}
}

// Chronos runs a command, and checks its exit code and parts of its output.
func (w *Busy) Chronos(code int, words string, parts ...string) string {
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

// Files returns the paths in a data directory that match a pattern.
func (w *Busy) Files(s *harness.Server, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(s.DataDir(), pattern))
	w.Must(err)
	return paths
}
