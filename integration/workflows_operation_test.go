package integration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/timer/run"
)

// suspend starts an order, and ends its first turn with a commit. No other job may be ready.
func (q *flowQueue) suspend(id string, c run.Commit) {
	q.t.Helper()
	q.change(startOrder, id, run.Done)
	j := q.receive("30s", 1)[0]
	c.Revision, c.Inputs = j.Run.Revision, j.Run.Inputs
	c.Values = []run.NewValue{
		{Kind: run.KindOutcome, Call: run.CallStep, Name: "small", Data: jsonText(id)},
		{Kind: run.KindOutcome, Call: run.CallStep, Name: "large", Data: jsonText(largeText(id))},
	}
	got, err := q.commit(q.t.Context(), j, c)
	if err != nil || got.Outcome != run.Done {
		q.t.Fatalf("the commit of %s has got %+v, %v", id, got, err)
	}
}

func napOf(ms int64) *run.Suspension {
	return &run.Suspension{Timers: []run.Timer{{Call: run.CallSleep, Name: "nap", AfterMs: ms}}}
}

// No broker has a replica both before and after the move.
func TestRunsMoveWithTheirPartitions(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	q := &flowQueue{t: t, name: "orders", addrs: []string{c.Broker(2).HTTPAddr(), c.Broker(3).HTTPAddr()}}
	q.must("POST /queues", map[string]any{
		"name": q.name, "workflows": true, "partitions": flowPartitions, "replicas": 1, "lock": flowLock,
	}, nil)
	admin := kadm.NewClient(newClient(t, c.Broker(2).Addr()))
	moveTo := func(node int32) {
		moved, err := admin.AlterPartitionAssignments(testContext(t),
			kadm.AlterPartitionAssignmentsReq{q.name: {0: {node}, 1: {node}, 2: {node}}})
		if err := cmp.Or(err, moved.Error()); err != nil {
			t.Fatal(err)
		}
		await(t, "the move", func() (string, bool) {
			m, err := harness.Metadata(c.Broker(2).Addr())
			if err != nil {
				return err.Error(), false
			}
			i := slices.IndexFunc(m.Topics, func(one kmsg.MetadataResponseTopic) bool { return *one.Topic == q.name })
			all := m.Topics[i].Partitions
			return fmt.Sprint(all), !slices.ContainsFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool {
				return p.Leader != node || len(p.Replicas) > 1
			})
		})
	}
	moveTo(1)
	q.suspend("asleep", run.Commit{Suspend: napOf(3_600_000)})
	q.suspend("waiting", run.Commit{Suspend: &run.Suspension{}})
	parent := nextCommit(&httpapi.Run{Values: []run.Value{
		{Kind: run.KindOutcome}, {Kind: run.KindOutcome}, {Kind: run.KindDeadline, Data: []byte("0")},
	}})
	q.suspend("parent", parent)
	q.change(signalPaid, "parent", run.Done)
	q.change(signalPaid, "asleep", run.Done)
	due := dataOf(new(q.get("asleep", "0s")), run.KindDeadline)

	moveTo(2)
	c.Broker(1).Kill()
	q.work()
	q.change(startOrder, "waiting", run.Duplicate)
	q.change(signalPaid, "parent", run.Duplicate)
	q.change(signalPaid, "waiting", run.Done)
	q.checkOrder("waiting")
	q.checkOrder("parent")
	await(t, "the sleep", func() (string, bool) {
		r := q.get("asleep", "0s")
		return fmt.Sprintf("%+v", r), len(due) == 1 && fmt.Sprint(int64(r.DueMs)) == due[0] && r.State == "waiting"
	})
	q.change(httpapi.RunRequest{Op: run.OpCancel}, "asleep", run.Done)
	if r := q.get("asleep", "30s"); r.State != run.Cancelled {
		t.Errorf("the sleeping run is %s after its cancellation", r.State)
	}
}

func TestWritesOfRunsCountTowardTheProduceQuota(t *testing.T) {
	harness.Parallel(t)
	large := jsonText(strings.Repeat("v", 50_000))
	for name, write := range map[string]func(q *flowQueue, addr string){
		"a request": func(q *flowQueue, _ string) {
			q.change(httpapi.RunRequest{Op: run.OpSignal, Name: "paid", Data: large}, "a", run.Done)
		},
		"a commit": func(q *flowQueue, _ string) {
			j := q.receive("30s", 1)[0]
			c := nextCommit(j.Run)
			c.Values[0].Data = large
			got, err := q.commit(q.t.Context(), j, c)
			if err != nil || got.Outcome != run.Done {
				q.t.Fatalf("the commit has got %+v, %v", got, err)
			}
		},
		"a record": func(q *flowQueue, addr string) {
			r := q.record("a", "signal", "paid", "")
			r.Value = large
			produceSync(q.t, newClient(q.t, addr, kgo.ProducerBatchCompression(kgo.NoCompression())), r)
		},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			s := harness.Start(t, harness.Options{})
			q := newFlowQueue(t, "orders", s)
			newWorkstation(t).expect(0, "quota set --user ANONYMOUS --produce-rate 100 --bootstrap "+s.Addr(), "")
			q.change(startOrder, "a", run.Done)
			write(q, s.Addr())
			refused := startOrder
			refused.ID = new("b")
			q.refuses("POST /queues/{}/runs", httpapi.RunRequests{Requests: []httpapi.RunRequest{refused}}, 429)
			q.refuses("POST /shares/{}/commit", httpapi.RunCommits{}, 429)
			q.refuses("GET /queues/{}/run?id=b", nil, 404)
		})
	}
}

func TestWorkflowQueueRefusesKafkaWorkersAndCompaction(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	q, admin := newFlowQueue(t, "orders", s), kadm.NewClient(newClient(t, s.Addr()))
	q.change(startEcho, "a", run.Done)
	topics, err := admin.ListTopics(testContext(t), q.name)
	if err != nil {
		t.Fatal(err)
	}
	fetched := requestAt[*kmsg.ShareFetchResponse](t, s, &kmsg.ShareFetchRequest{
		Version: 1, GroupID: &q.name, MemberID: new("AAAAAAAAAAAAAAAAAAAAAQ"), MaxBytes: 1 << 20, MaxRecords: 9, BatchSize: 9,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    topics[q.name].ID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}, {Partition: 1}, {Partition: 2}},
		}},
	})
	if err := checkResult(fetched.ErrorCode, fetched.ErrorMessage, kerr.InvalidRequest, "workflow queue"); err != nil {
		t.Errorf("ShareFetch: %v", err)
	}
	q.receive("30s", 1)

	// Without the wait for shares, only the queue's kind forbids compaction.
	got, err := admin.AlterTopicConfigs(testContext(t), []kadm.AlterConfig{
		{Name: "chronos.share.retention.wait", Value: new("false")}, {Name: "cleanup.policy", Value: new("compact")},
	}, q.name)
	if err != nil || !errors.Is(got[0].Err, kerr.InvalidConfig) {
		t.Errorf("compaction has got %+v, %v", got, err)
	}
	configs := map[string]*string{"chronos.workflow.enable": new("true"), "cleanup.policy": new("compact")}
	if _, err := admin.CreateTopic(testContext(t), 1, 1, configs, "compacted"); !errors.Is(err, kerr.InvalidConfig) {
		t.Errorf("a compacted workflow queue has got %v", err)
	}
}

func TestASkipOfOverdueRecordsSparesRuns(t *testing.T) {
	harness.Parallel(t)
	w, backup := newWorkstation(t), t.TempDir()
	s := harness.Start(t, harness.Options{})
	q := newFlowQueue(t, "orders", s)
	q.suspend("waiting", run.Commit{Suspend: &run.Suspension{}})
	// A pause keeps the records pending, so that they are overdue without a wait.
	plain := createTopic(t, s.Addr(), 1)
	for _, topic := range []string{q.name, plain} {
		q.must("POST /topics/"+topic+"/pause", nil, nil)
	}
	q.must("POST /topics/"+plain+"/records", map[string]any{"value": 1, "schedule": map[string]any{"in": "1ms"}}, nil)
	q.change(startOrder, "due", run.Done)
	q.change(signalPaid, "due", run.Done)
	w.expect(0, "backup create "+backup+" --http "+s.HTTPAddr(), "")
	s.Kill()

	s = harness.Prepare(t, harness.Options{})
	w.expect(0, "restore "+backup+" --data-dir "+s.DataDir(), "")
	s.Up()
	q.addrs = []string{s.HTTPAddr()}
	for _, topic := range []string{q.name, plain} {
		q.must("POST /topics/"+topic+"/resume", nil, nil)
	}
	q.receive("100ms", 0)
	w.expect(0, "restore finish --overdue skip --http "+s.HTTPAddr(), "skipped 1 one-off")
	j := q.receive("5s", 1)[0] // The sweep would take longer to repair a skipped wake-up.
	w.check(q.takeTurn(t.Context(), j))
	q.work()
	q.change(signalPaid, "waiting", run.Done)
	q.checkOrder("due")
	q.checkOrder("waiting")
}

func TestAnUnfinishedRestoreHandsOutNoTurn(t *testing.T) {
	harness.Parallel(t)
	w, backup := newWorkstation(t), t.TempDir()
	s := harness.Start(t, harness.Options{})
	q := newFlowQueue(t, "orders", s)
	q.change(startOrder, "cancelled", run.Done)
	q.change(startOrder, "terminated", run.Done)
	w.expect(0, "backup create "+backup+" --http "+s.HTTPAddr(), "")
	s.Kill()

	s = harness.Prepare(t, harness.Options{})
	w.expect(0, "restore "+backup+" --data-dir "+s.DataDir(), "")
	s.Up()
	q.addrs = []string{s.HTTPAddr()}
	q.receive("100ms", 0)
	q.change(httpapi.RunRequest{Op: run.OpCancel}, "cancelled", run.Done)
	q.change(httpapi.RunRequest{Op: run.OpTerminate}, "terminated", run.Done)
	q.receive("100ms", 0)
	w.expect(0, "restore finish --overdue deliver --http "+s.HTTPAddr(), "")
	if j := q.receive("30s", 1)[0]; j.Run.ID != "cancelled" || !j.Run.IsCancelled || j.Attempt != 1 {
		t.Errorf("the first turn is attempt %d of %+v", j.Attempt, j.Run)
	}
}

func TestManualKcatStartsAndSignalsARun(t *testing.T) {
	harness.Parallel(t)
	requireManualPrograms(t)
	s := harness.Start(t, harness.Options{})
	runCommands(t, s, harness.Snippet(t, "queues/workflows.md", "```sh",
		"127.0.0.1:9092", s.Addr(), "127.0.0.1:8080", s.HTTPAddr()))
	r := (&flowQueue{t: t, name: "billing", addrs: []string{s.HTTPAddr()}}).get("invoice-8", "0s")
	got := fmt.Sprint(r.Workflow, dataOf(&r, run.KindData), dataOf(&r, run.KindSignal))
	if got != `dunning[{"contacts":["ann"]}] [{"cents":900}]` || r.Values[1].Name != "paid" {
		t.Errorf("the run has %s in %+v", got, r.Values)
	}
}
