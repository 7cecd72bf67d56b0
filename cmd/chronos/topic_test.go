package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestTopicCommand creates, describes, alters and deletes topics on a real server.
func TestTopicCommand(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	run := func(line string) error { return s.Run(commands.NewTopic(s.Clock), strings.Fields(line)...) }
	for _, line := range []string{
		"list",
		"create orders --partitions 3 --config retention.ms=60000",
		"create events bills -o json",
	} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	client := groupClient(t, r.kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	record := &kgo.Record{Topic: "orders", Partition: 1, Value: []byte("x")}
	if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"list", "list -o json",
		"describe orders events", "describe orders -o json",
		"alter orders --partitions 4 --config segment.ms=1000 --default retention.ms",
		"describe orders",
		"describe -t orders",
		"delete orders -t events --dry-run", "delete orders --dry-run -o json",
		"delete events bills -y",
		"list",
	} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, line := range []string{
		"lst", "create", "describe", "alter orders", "delete",
		"create orders", "create a/b", "create new --config retention.ms", "create new --config no.such=1",
		"describe nothing", "delete nothing", "alter orders --partitions 2", "alter orders --partitions 4",
		"alter orders --config retention.ms=soon", "alter nothing --partitions 2",
		"delete nothing --dry-run", "delete --topic=", "describe --topic=", "delete orders --dry-run=",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s succeeded, want an error", line)
		}
	}
	s.Golden("topic.txt")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
}

// TestRejectedAlterChangesNothing checks that alter leaves the configs unchanged if the partition
// count is rejected.
func TestRejectedAlterChangesNothing(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	run := func(line string) error { return s.Run(commands.NewTopic(s.Clock), strings.Fields(line)...) }
	if err := run("create orders --partitions 3"); err != nil {
		t.Fatal(err)
	}
	if run("alter orders --partitions 2 --config retention.ms=1000") == nil {
		t.Fatal("reducing the partition count succeeded")
	}
	found, err := kadm.NewClient(groupClient(t, r.kafka)).DescribeTopicConfigs(t.Context(), "orders")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range found[0].Configs {
		if c.Key == "retention.ms" && c.MaybeValue() == "1000" {
			t.Error("the rejected command changed retention.ms")
		}
	}
}
