package main

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// replaySession works with the jobs of the topic mails, whose values are their IDs.
type replaySession struct {
	queueSession
	test *testing.T
	dir  string
	ends int // the records that settle has appended
}

func newReplaySession(t *testing.T) *replaySession {
	testenv.Slow(t)
	s := &replaySession{test: t, dir: t.TempDir()}
	s.queueSession = newQueueSessionIn(t, s.dir)
	return s
}

func (s *replaySession) crash() {
	s.server.stop(s.test, syscall.SIGKILL)
	s.queueSession = newQueueSessionIn(s.test, s.dir)
}

func (s *replaySession) put(ids ...string) {
	for _, id := range ids {
		s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"value":%q,"schedule":{"id":%[1]q}}`, id))
	}
}

func (s *replaySession) cancel(ids ...string) {
	for _, id := range ids {
		s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"schedule":{"cancel":%q}}`, id))
	}
}

// settle completes or fails all jobs of a group up to a new last one, and checks their IDs.
func (s *replaySession) settle(group, verb string, want ...string) {
	s.test.Helper()
	s.ends++
	last := fmt.Sprint("end-", s.ends)
	s.call(`POST /v1/topics/mails/records {"value":"` + last + `"}`)
	var got []string
	for !slices.Contains(got, last) {
		got = append(got, s.poll(group, verb)...)
	}
	if got = slices.DeleteFunc(got, isEnd); !slices.Equal(got, want) {
		s.test.Fatalf("group %s runs %q, want %q", group, got, want)
	}
}

func isEnd(value string) bool { return strings.HasPrefix(value, "end-") }

// poll completes or fails the jobs of one response, and returns their values.
func (s *replaySession) poll(group, verb string) (values []string) {
	s.test.Helper()
	var response struct {
		Jobs []struct{ Value, Receipt string }
	}
	text := s.call("POST /v1/shares/" + group + `/receive {"wait":"20s","max":99}`)
	if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "200 ")), &response); err != nil || len(response.Jobs) == 0 {
		s.test.Fatalf("the worker of %s gets %s", group, text)
	}
	for _, j := range response.Jobs {
		how := verb
		if isEnd(j.Value) {
			how = "complete"
		}
		values = append(values, j.Value)
		s.call(fmt.Sprintf(`POST /v1/shares/%s/%s {"receipt":%q}`, group, how, j.Receipt))
	}
	return values
}

func (s *replaySession) says(line, text string) bool {
	s.Text.Reset()
	s.expect(line)
	return strings.Contains(s.Text.String(), text)
}

func (s *replaySession) reset(flags string) {
	s.expect("share reset mails --http " + s.server.http + " " + flags)
}

// send adds a job with the ID x for each value.
func (s *replaySession) send(values ...string) {
	for _, value := range values {
		s.call(`POST /v1/topics/mails/records {"value":"` + value + `","schedule":{"id":"x"}}`)
	}
}

// take starts the next job of the group mails, and returns the body that settles it.
func (s *replaySession) take() string {
	s.test.Helper()
	got := s.call(`POST /v1/shares/mails/receive {"max":1,"wait":"20s"}`)
	receipt := regexp.MustCompile(`"receipt":"[^"]+"`).FindString(got)
	if receipt == "" {
		s.test.Fatalf("the worker gets %s", got)
	}
	return "{" + receipt + "}"
}

func TestAResetReplaysOnlyTheEndedJobsThatWereCompleted(t *testing.T) {
	t.Parallel()
	for _, history := range []string{"604800000", "0"} {
		s := newReplaySession(t)
		s.expect("queue create mails --partitions 1", "queue create mails --group other",
			"topic alter mails --config chronos.schedule.history.ms="+history)
		s.put("a", "b", "c")
		s.cancel("a")
		s.send("replaced", "completed")
		s.settle("mails", "complete", "b", "c", "completed")
		s.cancel("b")
		s.send("replaced later", "last")
		s.reset("--to-earliest")
		s.cancel("c")
		s.server.stop(t, syscall.SIGTERM)
		s.queueSession = newQueueSessionIn(t, s.dir)
		s.await("GET /v1/shares/mails/jobs?id=b", `"state":"ready"`)
		if got := s.call("GET /v1/shares/mails/jobs?id=a"); strings.Contains(got, `"state"`) {
			t.Errorf("the list has the cancelled job: %s", got)
		}
		s.settle("mails", "complete", "b", "completed", "last")
		s.settle("other", "complete", "last")
	}
}

func TestAResetLeavesOutAJobThatWasEndedAfterTheQueueHadPassedIt(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.expect("queue create mails --partitions 1")
	s.put("cancelled", "kept")
	s.send("replaced")
	s.reset("--to-latest")
	s.crash() // The leader forgets where the queue had started.
	s.settle("mails", "complete")
	s.cancel("cancelled")
	s.send("new")
	s.reset("--to-earliest")
	s.settle("mails", "complete", "kept", "new")
}

func TestAFirstQueueLeavesOutEndedJobs(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		s := newReplaySession(t)
		s.expect("topic create mails --partitions 3")
		add := func(partition int, id, value, in string) {
			s.call(fmt.Sprintf(`POST /v1/topics/mails/records {"partition":%d,"value":%q,"schedule":{"id":%q,"in":%q}}`,
				partition, value, id, in))
		}
		for _, id := range []string{"header", "command", "prefix-1", "postponed", "moved", "twice", "kept"} {
			add(0, id, id, "0s")
		}
		if crashes {
			s.crash()
		}
		s.call(`POST /v1/topics/mails/records {"partition":1,"schedule":{"cancel":"header"}}`)
		s.call(`POST /v1/schedules/cancel {"topic":"mails","id":"command"}`)
		s.call(`POST /v1/schedules/cancel {"topic":"mails","id_prefix":"prefix-"}`)
		add(0, "postponed", "later", "1h")
		add(2, "moved", "later", "1h")
		add(1, "twice", "later", "1h")
		s.cancel("twice")
		if crashes {
			s.crash()
		}
		s.expect("queue create mails")
		if got := s.poll("mails", "complete"); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("with crashes: %v; the queue runs %q", crashes, got)
		}
	}
}

func TestALaterQueueLeavesOutEndedJobs(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.expect("queue create mails --partitions 1 --attempts 1")
	s.put("dead")
	s.settle("mails", "fail", "dead")
	s.put("a", "b", "c")
	s.cancel("a", "dead")
	s.expect("queue create mails --group later")
	s.cancel("b")
	s.settle("later", "complete", "c")
}

func TestAReplacementSparesOnlyARunningJob(t *testing.T) {
	t.Parallel()
	const fail = "POST /v1/shares/mails/fail "
	s := newReplaySession(t)
	s.expect("queue create mails --partitions 1 --attempts 2 --backoff 1h", "queue create mails --group other")
	later := func() { s.call(`POST /v1/topics/mails/records {"value":"later","schedule":{"id":"x","in":"1h"}}`) }
	s.send("running")
	receipt := s.take()
	later()
	s.call(fail + receipt)
	s.crash()
	s.settle("other", "complete")
	s.settle("mails", "complete")
	s.wantOutput("queue retry mails --id x", "1 job")
	receipt = s.take()
	later()
	s.crash() // The lease outlasts its leader.
	s.call(fail + receipt)
	s.await("GET /v1/shares/mails/jobs?id=x", "dead_letter")
	s.wantOutput("queue redrive mails", "redriven: 1 record")
	s.call(fail + s.take())
	s.await("GET /v1/shares/mails/jobs?id=x", `"attempts":1`)
	later() // Now it waits for its retry.
	s.expect("queue retry mails --all")
	s.settle("mails", "complete")
}

// overtakenCluster lets another client act just before the request that sets a group's start offsets.
type overtakenCluster struct {
	service.Cluster
	other func()
}

func (c overtakenCluster) Coordinator(string) kmsg.Requestor { return c }

func (c overtakenCluster) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	if alter, ok := r.(*kmsg.AlterShareGroupOffsetsRequest); ok && alter.Topics[0].Partitions[0].Partition >= 0 {
		c.other()
	}
	return c.Cluster.Coordinator("mails").Request(ctx, r)
}

func TestTheSlowerOfTwoCreationsResetsNothing(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.expect("topic create mails --partitions 1")
	c := queue.New(pflag.NewFlagSet("", pflag.ContinueOnError))
	if err := c.Check("mails"); err != nil {
		t.Fatal(err)
	}
	_, err := c.Run(t.Context(), s.Clock, func() (service.Cluster, error) {
		return overtakenCluster{remote.Cluster{Client: groupClient(t, s.Addr)}, func() {
			s.expect("queue create mails")
			s.put("done", "cancelled")
			s.cancel("cancelled")
			s.settle("mails", "complete", "done")
		}}, nil
	})
	if err != nil || s.ends != 1 {
		t.Fatalf("the creation was overtaken %d times: %v", s.ends, err)
	}
	s.settle("mails", "complete")
}

// heartbeat is that of a member that never fetches.
func (s *replaySession) heartbeat(group string, epoch int32) {
	s.test.Helper()
	r := kmsg.ShareGroupHeartbeatRequest{
		GroupID: group, MemberID: "m", MemberEpoch: epoch, SubscribedTopicNames: []string{"mails"},
	}
	if response, err := r.RequestWith(s.test.Context(), s.client); err != nil || response.ErrorCode != 0 {
		s.test.Fatalf("the heartbeat gets %+v, %v", response, err)
	}
}

func TestAGroupObeysEveryCancellationAroundItsFirstJoin(t *testing.T) {
	t.Parallel()
	for _, hasOtherQueue := range []bool{false, true} { // That one makes the partition store all cutoffs.
		s := newReplaySession(t)
		if hasOtherQueue {
			s.expect("queue create mails --partitions 1")
		} else {
			s.expect("topic create mails --partitions 1")
		}
		s.expect("share config later --config share.auto.offset.reset=earliest")
		s.put("before", "after", "between", "kept")
		s.cancel("before")
		s.heartbeat("later", share.JoinEpoch)
		s.cancel("after")
		s.heartbeat("later", share.LeaveEpoch)
		s.cancel("between")
		s.heartbeat("later", share.JoinEpoch)
		s.crash()
		s.settle("later", "complete", "kept")
	}
}

func TestAGroupObeysEveryCancellationInATopicThatIsNewerThanItsJoin(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.heartbeat("mails", share.JoinEpoch)
	s.expect("queue create mails --partitions 1")
	s.put("cancelled", "kept")
	s.cancel("cancelled")
	s.await("GET /v1/shares/mails/jobs?id=kept", `"state":"ready"`)
	s.await(`POST /v1/shares/mails/receive {"max":9}`, `"value":"kept"`)
	if got := s.call("GET /v1/shares/mails/jobs"); strings.Contains(got, `"cancelled"`) {
		t.Errorf("the queue has the cancelled job: %s", got)
	}
}

func TestARejoinRevivesNoJobOfATopicThatIsNewerThanTheFirstJoin(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.heartbeat("mails", share.JoinEpoch)
	s.expect("queue create mails --partitions 1")
	s.put("as a member", "between", "kept")
	s.cancel("as a member")
	s.heartbeat("mails", share.LeaveEpoch)
	s.cancel("between")
	s.crash()
	s.heartbeat("mails", share.JoinEpoch)
	s.settle("mails", "complete", "kept")
}

func TestAUniqueQueueKeepsTheSuccessorOfACancelledJob(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.expect("topic create mails --partitions 1")
	s.send("first", "duplicate")
	s.cancel("x")
	s.send("second", "duplicate")
	s.expect("queue create mails --unique")
	s.settle("mails", "complete", "second")
	s.cancel("x")
	s.send("third")
	s.reset("--to-earliest")
	for _, want := range []string{"second", "third"} { // They run one at a time.
		if got := slices.DeleteFunc(s.poll("mails", "complete"), isEnd); !slices.Equal(got, []string{want}) {
			t.Fatalf("the worker gets %q, want %q", got, want)
		}
	}
	s.settle("mails", "complete")
}

func TestADeadJobKeepsItsBaseline(t *testing.T) {
	t.Parallel()
	s := newReplaySession(t)
	s.expect("queue create mails --partitions 1 --attempts 1")
	s.put("revived", "cancelled")
	s.settle("mails", "complete", "revived", "cancelled")
	s.cancel("revived", "cancelled")
	s.reset("--to-earliest")
	s.settle("mails", "fail", "revived", "cancelled")
	s.await("GET /v1/shares/mails", `"dead_lettered":2`)
	s.cancel("cancelled")
	s.reset("--to-latest")
	s.expect("queue redrive mails")
	s.settle("mails", "complete", "revived")
}

// The letter of the job "old" is written as below feature level 5, without a pin.
func TestACancellationReachesADeadJobWithoutAPin(t *testing.T) {
	t.Parallel()
	for _, waits := range []bool{false, true} {
		s := newReplaySession(t)
		s.expect("queue create mails --partitions 1 --attempts 1")
		s.put("new")
		s.settle("mails", "fail", "new")
		s.await("GET /v1/shares/mails", `"dead_lettered":1`)
		s.call(`POST /v1/topics/dlq.mails/records {"value":"old","headers":{"chronos-job-name":"old",` +
			`"chronos-position":"0.0.0","__dlq.errors.topic":"mails","__dlq.errors.partition":"0",` +
			`"__dlq.errors.offset":"0","__dlq.errors.group":"mails"}}`)
		s.crash()
		s.await("GET /v1/shares/mails/jobs?id=old", "dead_letter")
		if waits { // The warning shows that the leader no longer takes every ID for a job.
			s.await(`POST /v1/topics/mails/records {"schedule":{"cancel":"nothing"}}`, "warnings")
		}
		if !s.says("schedule cancel --http "+s.server.http+" --topic mails --id old", "1 dead") {
			t.Errorf("the cancellation does not count the dead job:\n%s", s.Text.String())
		}
		s.expect("queue redrive mails")
		s.settle("mails", "complete", "new")
	}
}
