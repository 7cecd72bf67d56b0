package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	corruptionPartitions = 3
	corruptPartition     = 1 // the partition that the tests corrupt
	corruptionRecords    = 20
)

// TestCorruptPartition flips a bit in the flushed part of one segment while the server is down,
// after a clean stop or a kill. Only that partition may go offline. The log, the metric and the
// fetch response must report it, and the file must stay unchanged.
func TestCorruptPartition(t *testing.T) {
	harness.Parallel(t)
	for _, end := range []string{"stopped", "killed"} {
		t.Run(end, func(t *testing.T) {
			harness.Parallel(t)
			d := newCorruptionFixture(t)
			if end == "stopped" {
				d.s.Stop()
			} else {
				d.s.Kill()
			}
			before := d.flip(300)
			d.s.Up()
			d.readOthers()
			if code := d.fetchCorrupt(); code != kerr.KafkaStorageError.Code {
				t.Errorf("fetch from the corrupt partition: %v", kerr.ErrorForCode(code))
			}
			d.checkOffline()
			after, err := os.ReadFile(d.segment)
			if err != nil || string(after) != string(before) {
				t.Errorf("%s was changed from %d to %d bytes: %v", d.segment, len(before), len(after), err)
			}
		})
	}
}

// TestReadError makes every read of one partition's segment fail. A fetch must return a storage
// error and no data. The other partitions must stay available.
func TestReadError(t *testing.T) {
	harness.Parallel(t)
	harness.NeedStrace(t)
	d := newCorruptionFixture(t)
	d.s.Restart() // The restart drops the records cached in memory.
	injection := harness.Inject(t, d.s.Process().Pid(), d.segment, "pread64,preadv:error=EIO")
	if code := d.fetchCorrupt(); code != kerr.KafkaStorageError.Code {
		t.Errorf("fetch from the unreadable partition: %v", kerr.ErrorForCode(code))
	}
	if _, ok, err := injection.First(); err != nil || !ok {
		t.Fatalf("no read error was injected: %v", err)
	}
	d.readOthers()
	awaitHealth(t, d.s, "disk_reads: "+d.segment+" cannot be read at byte")
}

// TestScrubFindsCorruption flips a bit that no client reads. The server must report the corruption
// and keep serving.
func TestScrubFindsCorruption(t *testing.T) {
	harness.Parallel(t)
	d := newCorruptionFixture(t, "--scrub-interval", "1s")
	d.flip(70)
	awaitHealth(t, d.s, "corruption: "+d.segment+" is corrupt at byte 0")
	if found, err := d.s.Metrics().Sum("chronos_scrub_corrupt_segments"); err != nil || found != 1 {
		t.Errorf("%v segments are corrupt, want 1: %v", found, err)
	}
	d.write(corruptionPartitions)
}

// corruptionFixture is a server with one topic, of which a test corrupts one partition.
type corruptionFixture struct {
	t       *testing.T
	s       *harness.Server
	topic   string
	segment string // path of the segment of corruptPartition
}

func newCorruptionFixture(t *testing.T, flags ...string) *corruptionFixture {
	t.Helper()
	d := &corruptionFixture{t: t, s: harness.Start(t, harness.Options{Args: flags})}
	d.topic = createTopic(t, d.s.Addr(), corruptionPartitions)
	d.write(corruptionPartitions)
	d.s.Stop() // Before a stop, the records may be only in the commit journal.
	d.s.Up()
	marker := fmt.Appendf(nil, "partition %d record 0 ", corruptPartition)
	err := filepath.WalkDir(d.s.DataDir(), func(path string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".log" || d.segment != "" {
			return err
		}
		raw, err := os.ReadFile(path)
		if bytes.Contains(raw, marker) {
			d.segment = path
		}
		return err
	})
	if err != nil || d.segment == "" {
		t.Fatalf("no segment holds %q: %v", marker, err)
	}
	return d
}

// write produces to the first n partitions, each record in a batch of its own.
func (d *corruptionFixture) write(partitions int) {
	d.t.Helper()
	cl := newClient(d.t, d.s.Addr(), kgo.DefaultProduceTopic(d.topic), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for i := range corruptionRecords {
		for p := range partitions {
			r := &kgo.Record{Partition: int32(p), Value: fmt.Appendf(nil, "partition %d record %d ", p, i)}
			produceSync(d.t, cl, r)
		}
	}
}

// flip flips a bit of the segment and returns its bytes.
func (d *corruptionFixture) flip(at int) []byte {
	d.t.Helper()
	raw, err := os.ReadFile(d.segment)
	if err != nil {
		d.t.Fatal(err)
	}
	raw[at] ^= 1
	if err := os.WriteFile(d.segment, raw, 0o600); err != nil {
		d.t.Fatal(err)
	}
	return raw
}

// fetchCorrupt fetches from the start of the corrupt partition and returns the error code. The
// response must contain no records.
func (d *corruptionFixture) fetchCorrupt() int16 {
	d.t.Helper()
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(11)
	req.MaxBytes, req.MinBytes, req.MaxWaitMillis = 1<<20, 1, fetchWaitMs
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic = d.topic
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.PartitionMaxBytes = corruptPartition, 1<<20
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := dial(d.t, d.s.Addr()).Do(req)
	if err != nil {
		d.t.Fatal(err)
	}
	p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if len(p.RecordBatches) > 0 {
		d.t.Errorf("the fetch returned %d bytes from the corrupt partition", len(p.RecordBatches))
	}
	return p.ErrorCode
}

// readOthers reads all records of the intact partitions, and writes to one of them.
func (d *corruptionFixture) readOthers() {
	d.t.Helper()
	offsets := map[int32]kgo.Offset{}
	for p := range int32(corruptionPartitions) {
		if p != corruptPartition {
			offsets[p] = kgo.NewOffset().AtStart()
		}
	}
	cl := newClient(d.t, d.s.Addr(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{d.topic: offsets}))
	got := poll(testContext(d.t), d.t, cl, corruptionRecords*(corruptionPartitions-1))
	next := map[int32]int{}
	for _, r := range got {
		if want := fmt.Sprintf("partition %d record %d ", r.Partition, next[r.Partition]); string(r.Value) != want {
			d.t.Fatalf("partition %d holds %q, want %q", r.Partition, r.Value, want)
		}
		next[r.Partition]++
	}
	to := newClient(d.t, d.s.Addr(), kgo.DefaultProduceTopic(d.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produceSync(d.t, to, &kgo.Record{Partition: corruptPartition - 1, Value: []byte("after")})
}

// checkOffline checks that exactly one partition is offline, that the log and /health name it, and
// that writes to it fail.
func (d *corruptionFixture) checkOffline() {
	d.t.Helper()
	offline, err := d.s.Metrics().Sum("chronos_offline_partitions")
	if err != nil || offline != 1 {
		d.t.Errorf("%v partitions are offline, want 1: %v", offline, err)
	}
	if logs := d.s.Logs(); !strings.Contains(logs, d.segment) || !strings.Contains(logs, d.topic) {
		d.t.Errorf("the log does not name the partition and the file")
	}
	named := fmt.Sprintf("offline_partitions: a partition is offline: %s-%d", d.topic, corruptPartition)
	awaitHealth(d.t, d.s, named)
	d.checkLogDirs()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	cl := newClient(d.t, d.s.Addr(), kgo.DefaultProduceTopic(d.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	err = cl.ProduceSync(ctx, &kgo.Record{Partition: corruptPartition, Value: []byte("lost?")}).FirstErr()
	if err == nil {
		d.t.Error("a write to an offline partition is acknowledged")
	}
}

// checkLogDirs checks that DescribeLogDirs lists only the corrupt partition under a log dir with an
// error.
func (d *corruptionFixture) checkLogDirs() {
	d.t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.SetVersion(2)
	resp, err := dial(d.t, d.s.Addr()).Do(req)
	if err != nil {
		d.t.Fatal(err)
	}
	var named []string
	for _, dir := range resp.(*kmsg.DescribeLogDirsResponse).Dirs {
		for _, topic := range dir.Topics {
			for _, p := range topic.Partitions {
				if dir.ErrorCode == kerr.KafkaStorageError.Code {
					named = append(named, fmt.Sprintf("%s-%d", topic.Topic, p.Partition))
				}
			}
		}
	}
	if want := fmt.Sprintf("%s-%d", d.topic, corruptPartition); len(named) != 1 || named[0] != want {
		d.t.Errorf("DescribeLogDirs names %q as offline, want %s", named, want)
	}
}
