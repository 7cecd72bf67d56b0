package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication"
)

// startIn starts a server that takes its container to have the given memory.
func startIn(t *testing.T, memory int64, args string) (*Server, *observer.ObservedLogs) {
	t.Helper()
	core, logs := observer.New(zap.WarnLevel)
	o := Options{Config: configOf(t, args), Logger: zap.New(core)}
	o.FitInto(process.MemoryLimits{Container: memory})
	s, err := Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, logs
}

func TestTheBudgetsReachTheComponents(t *testing.T) {
	s, logs := startIn(t, 256<<20, "")
	for path, want := range map[string]int{
		"kafka.o.RequestMemoryBytes":          52 << 20,
		"kafka.o.ResponseMemoryBytes":         64 << 20,
		"kafka.buffers.idleBytesMax":          26 << 20,
		"replicas.buffers.o.DirtyBytesMax":    16 << 20,
		"replicas.buffers.o.RecentBytesMax":   4 << 20,
		"replicas.buffers.o.ConsumerBytesMax": 16 << 20,
		"replicas.buffers.o.CacheBytesMax":    16 << 20,
		"replicas.o.CompactionMapBytes":       32 << 20,
		"replicas.o.ScheduleLimits.SortBytes": 8 << 20,
		"replicas.index.memory.RecentIDBytes": 6 << 20,
	} {
		if got := fieldOf(s, path); got.Int() != int64(want) {
			t.Errorf("%s is %v, want %d", path, got, want)
		}
	}
	if level := s.watcher.Now().Levels["memory_limit"]; level != condition.Fine {
		t.Errorf("the limit is %s: %v", level, logs.All())
	}
}

func TestTooLittleMemoryIsReported(t *testing.T) {
	s, logs := startIn(t, 100<<20, "--compaction-memory 128MiB")
	if got := s.config.CompactionMemory; got != 128<<20 {
		t.Errorf("the operator's setting became %d", got)
	}
	lines := logs.All()
	if len(lines) < 2 || !strings.Contains(lines[0].Message, "at least 256 MiB") ||
		!strings.Contains(lines[1].Message, "--compaction-memory") {
		t.Errorf("the first warnings are %v", lines)
	}
	result := s.watcher.Now()
	isNoted := slices.ContainsFunc(result.Notes, func(n health.Note) bool { return n.Name == "memory_setting" })
	if result.Levels["memory_limit"] != condition.Near || !isNoted {
		t.Errorf("health has %v and %v", result.Levels, result.Notes)
	}
}

// TestABatchAboveEveryBudgetGetsThrough gives the server its smallest budgets.
func TestABatchAboveEveryBudgetGetsThrough(t *testing.T) {
	testenv.Slow(t)
	const size = 40 << 20
	s, _ := startIn(t, 1, "--topic-defaults max.message.bytes=50000000")
	_, err := s.replicas.CreateTopic(replication.TopicSpec{Name: "large", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr().String()), kgo.DefaultProduceTopic("large"),
		kgo.ConsumeTopics("large"), kgo.ProducerBatchMaxBytes(2*size), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Value: make([]byte, size)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fetches := client.PollFetches(t.Context())
	if records := fetches.Records(); len(records) != 1 || len(records[0].Value) != size {
		t.Errorf("got %d records: %v", len(records), fetches.Err())
	}
}
