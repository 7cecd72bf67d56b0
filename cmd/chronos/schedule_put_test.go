package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/log/clock"
)

// changingMs matches the timestamps in a server's error message that depend on when the test runs.
var changingMs = regexp.MustCompile(`(asks for |from now \()\d+`)

// changingDue matches the parts of a receipt that depend on when the test runs.
var changingDue = regexp.MustCompile(`(due  )[^,]+|("in_ms":-)\d+`)

// TestSchedulePut sends records to a real server. The golden file has the records as a consumer
// sees them, and the server's error messages for the rejected ones.
func TestSchedulePut(t *testing.T) {
	t.Parallel()
	r := startForTeam(t, "--num-partitions", "3")
	s := commandtest.New(t)
	s.Clock = clock.Real() // The server compares record timestamps with its own, real clock.
	put := func(line ...string) error {
		return s.Run(schedule.New(s.Clock), append(append([]string{"put"}, line...), "--bootstrap", r.kafka)...)
	}
	for _, line := range [][]string{
		{
			"--topic", "orders", "--key", "customer-7", "--value", "a b", "--in", "50ms", "--header", "trace=4b=f9",
			"--message-id", "first",
		},
		{"--topic", "orders", "--key", "customer-7", "--value", "repeated", "--in", "1ms", "--message-id", "first"},
		{"--topic", "orders", "--partition", "1", "--value", "", "--at", "2001-02-03T04:05:06Z", "-o", "json"},
	} {
		if err := put(line...); err != nil {
			t.Errorf("%v: %v", line, err)
		}
	}
	for _, line := range [][]string{
		{"--topic", "orders", "--value", "x", "--in", "soon"},
		{"--topic", "orders", "--value", "x", "--at", "1767225600"},
		{"--topic", "orders", "--value", "x", "--in", "1h", "--at", "2030-01-01T00:00:00Z"},
		{"--topic", "orders", "--value", "x", "--in", "999999h"},
		{"--topic", "orders", "--value", "x", "--in", "1h", "--partition", "3"},
		{"--topic", "or/ders", "--value", "x", "--in", "1h"},
	} {
		if err := put(line...); err == nil {
			t.Errorf("%v: accepted", line)
		}
	}
	text := strings.ReplaceAll(s.Text.String(), r.kafka, "ADDRESS")
	text = changingMs.ReplaceAllString(text, "${1}MS")
	text = changingDue.ReplaceAllString(text, "${1}${2}VARIES")
	s.Text.Reset()
	s.Text.WriteString(text)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.kafka), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var seen []string
	for len(seen) < 2 {
		fetches := client.PollFetches(t.Context())
		if err := fetches.Err0(); err != nil {
			t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			seen = append(seen, fmt.Sprintf("partition %d, key %q, null %v, value %q, header %s=%s\n",
				r.Partition, r.Key, r.Key == nil, r.Value, r.Headers[0].Key, r.Headers[0].Value))
		})
	}
	slices.Sort(seen)
	s.Text.WriteString(strings.Join(seen, ""))
	s.Golden("schedule_put.txt")
	if err := s.Run(schedule.New(s.Clock), "put", "--topic", "orders", "--value", "x", "--in", "1h",
		"--bootstrap", "127.0.0.1:1"); err == nil ||
		!strings.Contains(err.Error(), "is the server running?") {
		t.Error(err)
	}
}

func TestSchedulePutPrintsOneLineOnStandardOutput(t *testing.T) {
	t.Parallel()
	addr := startForTeam(t).kafka
	code, stdout, stderr := run(t, command(t, "schedule", "put", "-t", "orders", "--value", "x",
		"--every", "1h", "--id", "report", "--bootstrap", addr))
	rows := regexp.MustCompile(`^due .*, in 1h\nid +report\nrecurs .*\n$`)
	if code != 0 || stdout != "accepted in orders-0\n" || !rows.MatchString(stderr) {
		t.Errorf("exit %d, standard output %q, standard error %q", code, stdout, stderr)
	}
}

func TestAScheduleThatWouldBeIgnoredIsNotSent(t *testing.T) {
	t.Parallel()
	chronos := startForTeam(t).kafka
	expect(t, nil, "topic create plain --config chronos.schedule.enable=false --bootstrap "+chronos, 0, "created")
	kafka, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "plain"))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	for addr, reason := range map[string]string{
		chronos:                "the topic has chronos.schedule.enable=false",
		kafka.ListenAddrs()[0]: "the server is not ChronosDB",
	} {
		for _, line := range []string{"produce", "schedule put"} {
			cmd := command(t, strings.Fields(line+" -t plain --in 1h --bootstrap "+addr)...)
			cmd.Stdin = strings.NewReader("x")
			want := "--in would have no effect, because " + reason
			if code, _, stderr := run(t, cmd); code != exitFailed || !strings.Contains(stderr, want) {
				t.Errorf("%s: exit %d, %q; want %q", line, code, stderr, want)
			}
		}
		if _, stored, _ := run(t, command(t, "consume", "plain", "--until=end", "--bootstrap", addr)); stored != "" {
			t.Errorf("the topic has %q", stored)
		}
	}
}
