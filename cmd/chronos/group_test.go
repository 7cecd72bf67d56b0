package main

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/clock"
)

// groupTranscript returns a transcript and a function that runs "chronos group" against a Kafka
// address.
func groupTranscript(t *testing.T, addr string) (s *commandtest.Transcript, run func(line string) error) {
	s = &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: addr}
	return s, func(line string) error { return s.Run(commands.NewGroup(s.Clock), strings.Fields(line)...) }
}

func groupClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// TestGroupCommand inspects and changes empty groups on a real server. The following tests cover
// groups with members.
func TestGroupCommand(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--num-partitions", "2")
	client := groupClient(t, r.kafka, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowAutoTopicCreation())
	const day = 24 * 60 * 60 * 1000
	for i := range 10 {
		record := &kgo.Record{
			Topic: "orders", Partition: int32(i % 2), Value: []byte("x"),
			Timestamp: time.UnixMilli(1_790_000_000_000 + day*int64(i)),
		}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 2, -1)
	for _, group := range []string{"billing", "a\nb"} {
		if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), group, offsets); err != nil {
			t.Fatal(err)
		}
	}
	s, run := groupTranscript(t, r.kafka)
	for _, line := range []string{
		"list", "list --state Empty -o json", "list --state Stable",
		"describe billing", "describe billing -o json",
		"reset billing --to-latest --dry-run",
		"reset billing --to-earliest",
		"reset billing --topic orders --to-datetime 1790300000000",
		"reset billing -t orders -p 1 --shift-by -1 -y -o json",
		"reset billing --shift-by 100",
		"reset billing --to-offset 3",
		"reset new --topic orders --to-latest",
		"describe billing new",
		"delete billing new --dry-run", "delete billing --dry-run -y -o json",
		"delete billing new",
		"list",
	} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, line := range []string{
		"lst", "describe", "describe billing", "delete", "delete billing", "delete billing --dry-run",
		"reset", "reset billing", "reset billing --to-latest", "reset billing --to-latest --shift-by 1",
		"reset billing --to-latest --partition 1", "reset billing --to-latest --topic orders --partition 2",
		"reset billing --to-latest --topic nowhere", "reset billing --shift-by 1 --topic orders",
		"reset billing --to-datetime tomorrow --topic orders", "reset billing --to-ofset 1",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s succeeded, want an error", line)
		}
	}
	s.Golden("group.txt")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
	if err := run("list"); err == nil || !strings.Contains(err.Error(), "--bootstrap must match its --kafka-addr") {
		t.Errorf("without a server: %v", err)
	}
}

// TestGroupCommandKnowsBothProtocols uses a group with the consumer protocol (server-side
// assignment). The command must show the member, and reject reset and delete until the member has
// left.
func TestGroupCommandKnowsBothProtocols(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--num-partitions", "2")
	client := groupClient(t, r.kafka, kgo.ClientID("worker"), kgo.ConsumerGroup("billing"),
		kgo.ServerSideBalancer(), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AllowAutoTopicCreation())
	for partition := range int32(2) {
		record := &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("x")}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	read := client.PollFetches(t.Context()).Records()
	for len(read) < 2 {
		read = append(read, client.PollFetches(t.Context()).Records()...)
	}
	slices.SortFunc(read, func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })
	if err := client.CommitRecords(t.Context(), read[0]); err != nil {
		t.Fatal(err)
	}
	s, run := groupTranscript(t, r.kafka)
	for _, line := range []string{
		"list", "list --type consumer -o json", "list --type classic",
		"describe billing", "describe billing -o json", "reset billing --topic orders --to-latest --dry-run",
	} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	if err := run("describe another billing"); err == nil { // The existing group is still printed.
		t.Error("describing a nonexistent group succeeded")
	}
	for _, line := range []string{
		"reset billing --to-latest", "delete billing",
	} {
		if err := run(line); err == nil {
			t.Errorf("%s succeeded although the group has a member", line)
		}
	}
	client.Close() // The member leaves the group.
	for _, line := range []string{"reset billing --to-latest", "describe billing", "delete billing", "list"} {
		if err := run(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	text := consumerIDs.ReplaceAllString(s.Text.String(), "ID")
	s.Text.Reset()
	s.Text.WriteString(text)
	s.Golden("group_consumers.txt")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
}

// These patterns match output that varies between runs: generated member IDs and the client's
// five-digit port.
var (
	memberIDs = regexp.MustCompile(`(worker|one)-[0-9a-f-]+`)
	// With the consumer protocol, the client generates its own member ID.
	consumerIDs = regexp.MustCompile(`[\w-]{22}==`)
	ports       = regexp.MustCompile(`127\.0\.0\.1:\d{5}`)
)

// TestGroupCommandProtectsActiveGroups checks that a group with members can be described, but not
// reset or deleted. It uses kfake, where a member joins without delay.
func TestGroupCommandProtectsActiveGroups(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	addr := cluster.ListenAddrs()[0]
	client := groupClient(t, addr, kgo.ClientID("worker"), kgo.ConsumerGroup("billing"), kgo.InstanceID("one"),
		kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fetches := client.PollFetches(t.Context())
	if err := fetches.Err(); err != nil {
		t.Fatal(err)
	}
	s, run := groupTranscript(t, addr)
	for _, test := range []struct {
		line string
		done bool
	}{
		{"describe billing", true},
		{"describe billing -o json", true},
		{"reset billing --to-latest", false},
		{"delete billing", false},
	} {
		if err := run(test.line); (err == nil) != test.done {
			t.Errorf("%s: %v", test.line, err)
		}
	}
	text := memberIDs.ReplaceAllString(s.Text.String(), "ID")
	text = ports.ReplaceAllString(text, "127.0.0.1:54321")
	s.Text.Reset()
	s.Text.WriteString(text)
	s.Golden("group_members.txt")
}
