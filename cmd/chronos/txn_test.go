package main

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/clock"
)

var times = regexp.MustCompile(`20\d\d-[0-9T:.-]+Z|"(started|active)_ms":\d+`)

// TestTxnCommand describes and aborts an open transaction, and checks that its producer is fenced.
func TestTxnCommand(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--num-partitions", "2")
	client, err := kgo.NewClient(kgo.SeedBrokers(r.kafka), kgo.TransactionalID("billing-1"),
		kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	write := func() error {
		return client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr()
	}
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	run := func(line string, done bool) {
		t.Helper()
		if err := s.Run(commands.NewTxn(s.Clock), strings.Fields(line)...); (err == nil) != done {
			t.Errorf("%s: %v", line, err)
		}
	}
	run("list", true)
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := write(); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"list", "list --state Ongoing -o json", "list --state Empty",
		"describe billing-1", "describe billing-1 -o json",
		"abort billing-1 --dry-run", "abort billing-1 --dry-run -o json",
	} {
		run(line, true)
	}
	// An unknown transactional ID does not keep the command from handling the other IDs.
	run("describe billing-0 billing-1", false)
	run("abort billing-0 billing-1", false)
	run("abort billing-1", true)
	for _, line := range []string{"lst", "describe", "describe billing-2", "abort", "abort billing-2"} {
		run(line, false)
	}
	if err := client.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Error("committing the aborted transaction succeeded")
	}
	text := times.ReplaceAllString(s.Text.String(), "TIME")
	s.Text.Reset()
	s.Text.WriteString(text)
	s.Golden("txn.txt")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
}
