package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestMeasuredDefaultCacheFitsASmallContainer produces more than the container holds, at full speed.
func TestMeasuredDefaultCacheFitsASmallContainer(t *testing.T) {
	seeds.Long(t)
	const limit = 512_000_000
	launch, addr, err := harness.ServeLaunch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	limitMemory(t, &launch, limit)
	p, err := launch.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	metrics, err := launch.Scrape()
	if n, _ := metrics.Sum("chronos_cache_limit_bytes"); err != nil || n != 16<<20 {
		t.Errorf("the cache may have %.0f bytes: %v", n, err)
	}
	for _, partitions := range []int32{100, 1000} {
		topic := fmt.Sprintf("p%d", partitions)
		createNamedTopic(t, addr, topic, partitions)
		flood(t, addr, topic, partitions, 16, 400_000_000)
		peak, err := harness.Peak(p.Pid())
		t.Logf("%d partitions: peak of resident memory: %d MB", partitions, peak/1_000_000)
		if err != nil || peak > limit {
			t.Fatalf("the server was killed or has exceeded the limit: %v\n%s", err, p.Logs())
		}
	}
}

// TestMeasuredTieringFitsASmallContainer replays more partitions than the remote cache has blocks, beside a
// producer at full speed.
func TestMeasuredTieringFitsASmallContainer(t *testing.T) {
	seeds.Long(t)
	const limit, partitions, topic = 512_000_000, 50, "tiered"
	launch, addr, err := harness.ServeLaunch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	launch.Args = append(launch.Args, "--remote-storage", t.TempDir())
	if !limitMemory(t, &launch, limit) {
		harness.Skip(t, "this user cannot create a cgroup with a memory limit")
	}
	p, err := launch.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	admin := kadm.NewClient(newClient(t, addr))
	configs := map[string]*string{"remote.storage.enable": new("true"), "local.retention.bytes": new("1")}
	if _, err := admin.CreateTopic(testContext(t), partitions, 1, configs, topic); err != nil {
		t.Fatal(err)
	}
	records := flood(t, addr, topic, partitions, 16, 200_000_000)
	err = harness.Eventually(testenv.Patience, func() error {
		starts, err := admin.ListLocalLogStartOffsets(t.Context(), topic)
		starts.Each(func(o kadm.ListedOffset) {
			if o.Offset < int64(records/partitions/2) {
				err = fmt.Errorf("the local log still starts at %+v", o)
			}
		})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var clients sync.WaitGroup
	clients.Go(func() { flood(t, addr, topic, partitions, 16, 200_000_000) })
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for range 4 {
		cl := newClient(t, addr, kgo.ConsumeTopics(topic))
		clients.Go(func() {
			for left := 2 * records; left > 0 && !t.Failed(); {
				fetches := cl.PollFetches(ctx)
				left -= fetches.NumRecords()
				if fetches.Err() != nil {
					t.Errorf("%d records are unread: %v", left, fetches.Err())
				}
			}
		})
	}
	clients.Wait()
	peak, err := harness.Peak(p.Pid())
	t.Logf("peak of resident memory: %d MB", peak/1_000_000)
	// The kernel enforces the limit. The peak is no measure of it, because it includes the executable's pages.
	if err != nil {
		t.Fatalf("the server was killed: %v\n%s", err, p.Logs())
	}
}

// limitMemory puts a launch into a new cgroup below that of the test. Where the test may not create
// one, it only tells the server the limit.
func limitMemory(t *testing.T, launch *harness.Launch, limit int) (isEnforced bool) {
	t.Helper()
	own, _ := os.ReadFile("/proc/self/cgroup")
	for _, version := range []struct{ line, root, file string }{
		{`(?m)^\d+:memory:(.*)$`, "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
		{`(?m)^0::(.*)$`, "/sys/fs/cgroup", "memory.max"},
	} {
		match := regexp.MustCompile(version.line).FindSubmatch(own)
		if match == nil {
			continue
		}
		//nolint:usetesting // The directory is a cgroup.
		dir, err := os.MkdirTemp(filepath.Join(version.root, string(match[1])), "chronos-test-")
		if err != nil {
			break
		}
		t.Cleanup(func() { _ = os.Remove(dir) })
		file := filepath.Join(dir, version.file)
		if _, err := os.Stat(file); err != nil || os.WriteFile(file, []byte(strconv.Itoa(limit)), 0o600) != nil {
			break
		}
		launch.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir, launch.Binary}, launch.Args...)
		launch.Binary = "/bin/sh"
		return true
	}
	t.Log("no cgroup can be created, so the server gets its limit from GOMEMLIMIT")
	launch.Env = append(launch.Env, fmt.Sprintf("GOMEMLIMIT=%d", limit*3/4))
	return false
}

// flood produces about the given bytes as records of 1,000 bytes, in batches of 16 KiB. It returns
// the number of records.
func flood(t *testing.T, addr, topic string, partitions int32, producers, bytes int) int {
	t.Helper()
	value, each := []byte(strings.Repeat("v", 1000)), bytes/1000/producers
	ctx := testContext(t)
	var all sync.WaitGroup
	for range producers {
		cl := newClient(t, addr, kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10),
			kgo.ProducerLinger(5*time.Millisecond))
		all.Go(func() {
			done := kgo.AbortingFirstErrPromise(cl)
			for i := range each {
				cl.Produce(ctx, &kgo.Record{Partition: int32(i/15) % partitions, Value: value}, done.Promise())
			}
			if err := done.Err(); err != nil {
				t.Errorf("produce: %v", err)
			}
		})
	}
	all.Wait()
	return each * producers
}

// TestMeasuredLaggingConsumerIsServedFromTheCache checks a backlog far above the write buffers. The cache
// evicts where new memory is slow, so only the part that it reports must come from memory.
func TestMeasuredLaggingConsumerIsServedFromTheCache(t *testing.T) {
	seeds.Long(t)
	const partitions, backlog = 12, 300_000_000
	s := harness.Start(t, harness.Options{Args: []string{"--cache-memory", "600MiB"}})
	topic := createTopic(t, s.Addr(), partitions)
	records := flood(t, s.Addr(), topic, partitions, 4, backlog)
	metrics, err := harness.Scrape(s.HTTPAddr())
	if err != nil {
		t.Fatal(err)
	}
	held, _ := metrics.Sum("chronos_buffer_bytes")
	heap, _ := metrics.Sum("go_memstats_heap_inuse_bytes")
	before := bytesReadBy(t, s.Process().Pid())
	cl, ctx := newClient(t, s.Addr(), kgo.ConsumeTopics(topic)), testContext(t)
	for records > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		records -= fetches.NumRecords()
	}
	read := bytesReadBy(t, s.Process().Pid()) - before
	t.Logf("%.0f MB were in memory, beside a heap of %.0f MB; the consumer made the server read %.0f MB",
		held/1e6, heap/1e6, read/1e6)
	if held < backlog/3 || read > backlog-held/2 {
		t.Error("the cache has not served the backlog")
	}
}

// TestMeasuredPendingRecordsStayOutOfTheCache schedules more than the write buffers hold.
func TestMeasuredPendingRecordsStayOutOfTheCache(t *testing.T) {
	seeds.Long(t)
	s := harness.Start(t, harness.Options{Args: []string{"--cache-memory", "600MiB"}})
	cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(createTopic(t, s.Addr(), 1)))
	value := make([]byte, 700_000)
	for range 200 {
		produceSync(t, cl, &kgo.Record{Value: value, Headers: []kgo.RecordHeader{
			{Key: "chronos-schedule-delay", Value: []byte("3600000")},
		}})
	}
	metrics, err := harness.Scrape(s.HTTPAddr())
	if held, _ := metrics.Sum("chronos_buffer_bytes"); err != nil || held > 90<<20 {
		t.Errorf("%.0f bytes are in memory: %v", held, err)
	}
}

// bytesReadBy returns how many bytes a process has read from files and sockets.
func bytesReadBy(t *testing.T, pid int) (n float64) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err == nil {
		_, err = fmt.Sscanf(string(text), "rchar: %f", &n)
	}
	if err != nil {
		harness.Skip(t, "the kernel does not count a process's reads: %v", err)
	}
	return n
}
