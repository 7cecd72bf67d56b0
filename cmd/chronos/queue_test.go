package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/apply"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/queue"
	runs "github.com/chronosdb/chronosdb/cmd/chronos/command/run"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/log/clock"
)

// queueSession runs commands against one real server.
type queueSession struct {
	*commandtest.Transcript
	client *kgo.Client
	server *serverProcess
}

// newQueueSession runs the commands as the restricted team of team_test.go.
func newQueueSession(t *testing.T, flags ...string) queueSession {
	t.Helper()
	return queueSessionOf(t, startForTeam(t, flags...))
}

// newQueueSessionIn starts an open server in a data directory.
func newQueueSessionIn(t *testing.T, dir string, flags ...string) queueSession {
	t.Helper()
	r := start(t, dir, flags...)
	t.Cleanup(func() {
		if r.cmd.ProcessState == nil {
			r.stop(t, syscall.SIGKILL)
		}
	})
	return queueSessionOf(t, r)
}

func queueSessionOf(t *testing.T, r *serverProcess) queueSession {
	t.Helper()
	return queueSession{&commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}, groupClient(t, r.kafka), r}
}

// expect runs each line, and checks that it succeeds, or fails if it begins with "!".
func (s queueSession) expect(lines ...string) {
	s.T.Helper()
	roots := map[string]func(clock.Clock) *cobra.Command{
		"queue": queue.New, "topic": commands.NewTopic, "share": queue.NewShare, "group": commands.NewGroup,
		"schedule": schedule.New, "apply": apply.New, "run": runs.New,
	}
	for _, line := range lines {
		words := strings.Fields(strings.TrimPrefix(line, "!"))
		if err := s.Run(roots[words[0]](s.Clock), words[1:]...); (err != nil) != (line[0] == '!') {
			s.T.Errorf("%s: %v", line, err)
		}
	}
}

func (s queueSession) golden(name string) {
	s.T.Helper()
	text := strings.ReplaceAll(s.Text.String(), s.Addr, "ADDRESS")
	s.Text.Reset()
	s.Text.WriteString(text)
	s.Golden(name)
}

func (s queueSession) produce(topic string, n int) {
	s.T.Helper()
	client := groupClient(s.T, s.Addr, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for range n {
		if err := client.ProduceSync(s.T.Context(), &kgo.Record{Topic: topic}).FirstErr(); err != nil {
			s.T.Fatal(err)
		}
	}
}

// wantStart checks a group's start offset in partition 0 of its only topic, and its partition count.
func (s queueSession) wantStart(group string, partitions int, start int64) {
	s.T.Helper()
	request := kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}},
	}
	response, err := request.RequestWith(s.T.Context(), s.client)
	if err != nil {
		s.T.Fatal(err)
	}
	topics := response.Groups[0].Topics
	if len(topics) != 1 || len(topics[0].Partitions) != partitions || topics[0].Partitions[0].StartOffset != start {
		s.T.Errorf("%s has the offsets %+v, want %d partitions and the start %d", group, topics, partitions, start)
	}
}

func TestQueueCreate(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --dry-run", "topic list", "queue create mails")
	s.wantStart("mails", 6, 0)
	s.expect(
		"queue create -t pay --group it's --partitions 2 --replicas 1 --attempts 3 --backoff 2H "+
			"--dead-letter-retention Forever --ordered --rate 120/MIN --concurrency 10",
		"queue create pay --group it's --rate 2/s -o json",
		"queue create pay --group it's",
		"!queue create pay --group it's --partitions 4 --replicas 3 --rate 1/s --ordered=false",
		"!queue create pay --group it's --partitions 1 -o json",
		"!queue create mails --concurrency 5",
		"queue create urgent --group mails --partitions 1",
		"!queue create dlq.mails --group mails",
	)
	s.golden("queue.txt")
}

// TestQueueCreateKeepsOffsets turns a topic with deleted records into a queue, and repeats the
// command after the group has moved on.
func TestQueueCreateKeepsOffsets(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t, "--errors-deadletterqueue-topic-name-prefix=failed-")
	s.expect("topic create jobs")
	s.produce("jobs", 5)
	var offsets kadm.Offsets
	offsets.AddOffset("jobs", 0, 2, -1)
	if deleted, err := kadm.NewClient(s.client).DeleteRecords(t.Context(), offsets); err != nil || deleted.Error() != nil {
		t.Fatal(err, deleted)
	}
	s.expect("queue create jobs --backoff 0")
	s.wantStart("jobs", 1, 2)
	s.expect("share work jobs jobs --count 2 -- true")
	s.wantStart("jobs", 1, 4)
	s.expect("queue create jobs -o json")
	s.wantStart("jobs", 1, 4)
	s.expect("topic alter jobs --default chronos.share.retention.wait",
		"share config jobs --default share.isolation.level", "!queue create jobs")
	s.golden("queue_existing.txt")
}

// TestQueueCreateCompletesAnInterruptedRun starts from the state after each of the command's steps.
func TestQueueCreateCompletesAnInterruptedRun(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	steps := []string{
		"topic create dlq.Q --config errors.deadletterqueue.group.enable=true --config retention.ms=2592000000 " +
			"--config retention.bytes=-1 --config cleanup.policy=delete",
		"share config Q --config share.auto.offset.reset=earliest --config share.isolation.level=read_committed " +
			"--config errors.deadletterqueue.topic.name=dlq.Q --config share.delivery.count.limit=3",
		"topic create Q --partitions 6 --config chronos.share.retention.wait=true --config cleanup.policy=delete",
	}
	settings := func(name string) string {
		s.expect("queue create " + name + " --attempts 3")
		s.wantStart(name, 6, 0)
		s.Text.Reset()
		s.expect("queue create " + name + " --attempts 3")
		return strings.ReplaceAll(s.Text.String(), name, "Q")
	}
	want := settings("whole")
	for done, name := range []string{"after-1", "after-2", "after-3"} {
		for _, step := range steps[:done+1] {
			s.expect(strings.ReplaceAll(step, "Q", name))
		}
		if got := settings(name); got != want {
			t.Errorf("%s: the queue is\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestRefusedQueueChangesNothing(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t, "--max-partitions=200")
	s.expect("topic create table --config cleanup.policy=compact", "group reset readers --topic table --to-earliest")
	s.expect(
		"!queue creat", "!queue create", "!queue create a b", "!queue create a/b", "!queue create q --group=",
		"!queue create __consumer_offsets", "!queue create "+strings.Repeat("q", 247),
		"!queue create q --partitions 0", "!queue create q --partitions 1000", "!queue create q --replicas 3",
		"!queue create q --attempts 101", "!queue create q --lock 2h",
		"!queue create q --timeout 0", "!queue create q --timeout 30", "!queue create q --timeout 366d",
		"!queue create q --backoff 5", "!queue create q --backoff 1m --backoff-max 10s",
		"!queue create q --backoff 0 --backoff-factor 2", "!queue create q --backoff 100us",
		"!queue create q --backoff-jitter 20%", "!queue create q --backoff-factor NaN",
		"!queue create q --rate 1,5/s", "!queue create q --concurrency -1", "!queue create q --dead-letter-retention 0s",
		"!queue create q --group readers", "!queue create table",
		"topic list", "group list",
	)
	response, err := (&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}}).
		RequestWith(t.Context(), s.client)
	if err != nil || len(response.ConfigResources) > 0 {
		t.Errorf("groups have configs: %+v, %v", response, err)
	}
	s.golden("queue_refused.txt")
}
