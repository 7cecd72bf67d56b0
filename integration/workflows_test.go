package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/timer/run"
)

const flowPartitions = 3

// flowLock outlasts a turn on a busy machine. It also expires within the 30 s of a wait, in case a response is lost.
const flowLock = "20s"

// shortFlowLocks allows the locks of newKilledFlowQueue.
var shortFlowLocks = []string{"--group-share-min-record-lock-duration", "1s"}

// flowQueue is a client of a workflow queue. It sends each request to the next broker.
type flowQueue struct {
	t             *testing.T
	name          string
	addrs         []string // for HTTP
	sent, commits atomic.Int64
}

func newFlowQueue(t *testing.T, name string, brokers ...*harness.Server) *flowQueue {
	return (&flowQueue{t: t, name: name, addrs: httpAddrsOf(brokers)}).create(flowLock)
}

// newKilledFlowQueue returns a queue whose jobs return soon if a kill has cut off a response. Its workers must expect
// to lose locks.
func newKilledFlowQueue(t *testing.T, brokers ...*harness.Server) *flowQueue {
	return (&flowQueue{t: t, name: "orders", addrs: httpAddrsOf(brokers)}).create("2s")
}

func httpAddrsOf(brokers []*harness.Server) (addrs []string) {
	for _, s := range brokers {
		addrs = append(addrs, s.HTTPAddr())
	}
	return addrs
}

func (q *flowQueue) create(lock string) *flowQueue {
	q.must("POST /queues", map[string]any{
		"name": q.name, "workflows": true, "partitions": flowPartitions, "lock": lock, "backoff": "1ms",
	}, nil)
	return q
}

// send returns the status 0 if there was no response. In the route, {} stands for the queue.
func (q *flowQueue) send(ctx context.Context, route string, body any) (status int, response []byte) {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "{}", q.name), " ")
	var encoded []byte
	if body != nil {
		encoded, _ = json.Marshal(body)
	}
	addr := q.addrs[int(q.sent.Add(1))%len(q.addrs)]
	r, _ := http.NewRequestWithContext(ctx, method, "http://"+addr+"/v1"+path, bytes.NewReader(encoded))
	r.Header.Set("Content-Type", "application/json")
	r.Close = true // The brokers restart.
	got, err := (&http.Client{Timeout: testenv.Patience}).Do(r)
	if err == nil {
		defer got.Body.Close()
		response, err = io.ReadAll(got.Body)
	}
	if err != nil {
		return 0, []byte(err.Error())
	}
	return got.StatusCode, response
}

// call repeats a request for as long as the brokers are unavailable.
func (q *flowQueue) call(ctx context.Context, route string, body, into any) error {
	_, err := q.countTries(ctx, route, body, into)
	return err
}

func (q *flowQueue) countTries(ctx context.Context, route string, body, into any) (tries int, err error) {
	_ = harness.Eventually(testenv.Patience, func() error {
		tries++
		status, response := q.send(ctx, route, body)
		err = fmt.Errorf("%s: %d %s", route, status, response)
		switch {
		case (status == 0 || status == 503) && ctx.Err() == nil:
			return err
		case status == 200 && into != nil:
			err = json.Unmarshal(response, into)
		case status == 200:
			err = nil
		}
		return nil
	})
	return tries, err
}

func (q *flowQueue) must(route string, body, into any) {
	q.t.Helper()
	if err := q.call(q.t.Context(), route, body, into); err != nil {
		q.t.Fatal(err)
	}
}

func (q *flowQueue) refuses(route string, body any, want int) {
	q.t.Helper()
	status, response := q.send(q.t.Context(), route, body)
	if status != want {
		q.t.Errorf("%s: got %d %s, want %d", route, status, response, want)
	}
}

// change sends a request, which must have one of the outcomes. Any goroutine may call it.
func (q *flowQueue) change(r httpapi.RunRequest, id string, want ...run.Outcome) {
	q.t.Helper()
	r.ID = &id
	var got httpapi.RunResults
	body := httpapi.RunRequests{Requests: []httpapi.RunRequest{r}}
	tries, err := q.countTries(q.t.Context(), "POST /queues/{}/runs", body, &got)
	if tries > 1 && slices.Contains(want, run.Done) { // A try without a result may have been carried out.
		want = append(want, run.Duplicate)
	}
	if err != nil || !slices.Contains(want, got.Results[0].Outcome) {
		q.t.Errorf("%s %s: got %+v, %v; want %v", r.Op, id, got, err, want)
	}
}

func (q *flowQueue) get(id, wait string) (r httpapi.Run) {
	q.t.Helper()
	q.must("GET /queues/{}/run?values=true&id="+id+"&wait="+wait, nil, &r)
	return r
}

func (q *flowQueue) receive(wait string, want int) []httpapi.ReceivedJob {
	q.t.Helper()
	var got httpapi.Received
	q.must("POST /shares/{}/receive", map[string]any{"runs": true, "wait": wait}, &got)
	if len(got.Jobs) != want {
		q.t.Fatalf("received %+v, want %d jobs", got.Jobs, want)
	}
	return got.Jobs
}

// dataOf returns the strings in a run's values of one kind.
func dataOf(r *httpapi.Run, kind run.Kind) (all []string) {
	values := slices.Clone(r.Values)
	slices.SortStableFunc(values, func(a, b run.Value) int { return int(a.Index - b.Index) })
	for _, v := range values {
		if v.Kind == kind {
			all = append(all, strings.Trim(string(v.Data), `"`))
		}
	}
	return all
}

func jsonText(s string) json.RawMessage { return json.RawMessage(strconv.Quote(s)) }

// largeText is too large for the index to have a copy of it.
func largeText(id string) string { return strings.Repeat(id+".", 300) }

var (
	startOrder = httpapi.RunRequest{Op: run.OpStart, Workflow: "order", Data: jsonText("data")}
	startEcho  = httpapi.RunRequest{Op: run.OpStart, Workflow: "echo", Data: jsonText("data")}
	signalPaid = httpapi.RunRequest{Op: run.OpSignal, Name: "paid", Data: jsonText("paid"), Key: "once"}
)

// nextCommit is the code of two workflows. An echo returns its data. An order has two steps, a sleep
// and two children, awaits a signal, and returns all that the server has stored of them.
func nextCommit(r *httpapi.Run) run.Commit {
	c := run.Commit{Revision: r.Revision, Inputs: r.Inputs}
	data, outcomes := dataOf(r, run.KindData), dataOf(r, run.KindOutcome)
	deadlines := dataOf(r, run.KindDeadline)
	step := func(name, value string) {
		c.Values = []run.NewValue{{Kind: run.KindOutcome, Call: run.CallStep, Name: name, Data: jsonText(value)}}
	}
	hasSlept := func() bool {
		deadline, _ := strconv.ParseInt(deadlines[0], 10, 64)
		return deadline <= int64(r.DueMs)
	}
	switch {
	case r.IsCancelled:
		c.End = &run.End{State: run.Cancelled}
	case r.Workflow == "echo":
		c.End = &run.End{State: run.Completed, Data: jsonText(data[0])}
	case len(outcomes) == 0:
		step("small", r.ID)
	case len(outcomes) == 1:
		step("large", largeText(r.ID))
	case len(deadlines) == 0 || !hasSlept():
		c.Suspend = &run.Suspension{Timers: []run.Timer{{Call: run.CallSleep, Name: "nap", AfterMs: 100}}}
	case dataOf(r, run.KindChildren) == nil:
		both := []json.RawMessage{jsonText("first"), jsonText(largeText("second"))}
		c.Children, c.Suspend = []run.Children{{Name: "both", Workflow: "echo", Data: both}}, &run.Suspension{}
	case len(dataOf(r, run.KindChild)) < 2 || dataOf(r, run.KindSignal) == nil:
		c.Suspend = &run.Suspension{}
	default:
		all := slices.Concat(data, outcomes, dataOf(r, run.KindChild), dataOf(r, run.KindSignal))
		c.End = &run.End{State: run.Completed, Data: jsonText(strings.Join(all, " "))}
	}
	return c
}

// checkOrder awaits the end of an order, and checks its result and its signal.
func (q *flowQueue) checkOrder(id string) {
	q.t.Helper()
	r := q.get(id, "30s")
	want := jsonText(strings.Join([]string{"data", id, largeText(id), "first", largeText("second"), "paid"}, " "))
	if r.State != run.Completed || !bytes.Equal(r.Result, want) || len(dataOf(&r, run.KindSignal)) != 1 {
		encoded, _ := json.Marshal(r)
		q.t.Fatalf("the run is %s", encoded)
	}
}

func (q *flowQueue) commit(ctx context.Context, j httpapi.ReceivedJob, c run.Commit) (run.Result, error) {
	var got httpapi.RunResults
	body := httpapi.RunCommits{Commits: []httpapi.RunCommit{{Receipt: j.Receipt, ID: j.Run.ID, Commit: c}}}
	if err := q.call(ctx, "POST /shares/{}/commit", body, &got); err != nil {
		return run.Result{}, err
	}
	return got.Results[0].Result, nil
}

func (q *flowQueue) takeTurn(ctx context.Context, j httpapi.ReceivedJob) error {
	for {
		c := nextCommit(j.Run)
		got, err := q.commit(ctx, j, c)
		switch {
		case err != nil:
			return err
		case got.Outcome == run.Lost: // The deferral fails if the lock is lost too.
			q.send(ctx, "POST /shares/{}/defer", map[string]any{"receipt": j.Receipt, "in": "1ms"})
			return nil
		case got.Outcome != run.Done:
			return fmt.Errorf("a commit of %s has got %+v", j.Run.ID, got)
		}
		q.commits.Add(1)
		if got.EndsTurn {
			return nil
		}
		j.Run.Revision = got.Revision
		j.Run.Values = append(j.Run.Values, run.Value{Kind: run.KindOutcome, Data: c.Values[0].Data})
	}
}

// work runs some workers until the test ends.
func (q *flowQueue) work() {
	ctx := q.t.Context()
	var running sync.WaitGroup
	q.t.Cleanup(running.Wait)
	for range 4 {
		running.Go(func() {
			var err error
			for err == nil {
				var got httpapi.Received
				err = q.call(ctx, "POST /shares/{}/receive", map[string]any{"runs": true, "wait": "1s"}, &got)
				if err == nil && len(got.Jobs) > 0 {
					err = q.takeTurn(ctx, got.Jobs[0])
				}
			}
			if ctx.Err() == nil {
				q.t.Error(err)
			}
		})
	}
}

// survive causes each fault while runs start and work. Half of them get their signals only at the end.
func (q *flowQueue) survive(faults ...func()) {
	const perFault = 12
	var running sync.WaitGroup
	defer running.Wait()
	q.work()
	for i, fault := range faults {
		before := q.commits.Load()
		running.Go(func() {
			for n := i * perFault; n < (i+1)*perFault; n++ {
				q.change(startOrder, fmt.Sprint("run-", n), run.Done, run.Duplicate)
				if n%2 == 0 {
					q.change(signalPaid, fmt.Sprint("run-", n), run.Done, run.Duplicate)
				}
			}
		})
		await(q.t, "commits", func() (string, bool) { return "too few", q.commits.Load() >= before+perFault })
		fault()
		running.Wait()
	}
	total := len(faults) * perFault
	for n := range total {
		q.change(startOrder, fmt.Sprint("run-", n), run.Duplicate)
		if n%2 == 0 {
			q.change(signalPaid, fmt.Sprint("run-", n), run.Duplicate)
		} else {
			q.change(signalPaid, fmt.Sprint("run-", n), run.Done, run.Duplicate)
		}
	}
	for n := range total {
		q.checkOrder(fmt.Sprint("run-", n))
	}
	var got httpapi.RunCounts
	q.must("GET /queues/{}/runs/count", nil, &got)
	if got.Counts[run.Completed] != int64(3*total) || got.Counts[run.Open] != 0 {
		q.t.Errorf("the counts are %v, want %d completed runs", got.Counts, 3*total)
	}
}

func TestRunsSurviveKills(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{Args: shortFlowLocks})
	newKilledFlowQueue(t, s).survive(s.Restart, s.Restart, func() {
		s.Kill()
		index := filepath.Join(s.DataDir(), "index")
		if err := os.Rename(index, filepath.Join(t.TempDir(), "index")); err != nil {
			t.Error(err)
		}
		s.Up()
	})
}

func TestRunsSurviveKilledLeaders(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, shortFlowLocks...)
	q := newKilledFlowQueue(t, c.Brokers...)
	killLeader := func(partition int32) func() {
		return func() {
			leader := c.Broker(c.Leader(q.name, partition))
			leader.Kill()
			id := fmt.Sprint("run-", 1+12*partition) // This run has no signal yet.
			q.change(signalPaid, id, run.Done, run.Duplicate)
			q.checkOrder(id)
			leader.Up()
			c.AwaitInSync()
		}
	}
	q.survive(killLeader(0), killLeader(1))
	t.Run("Kafka", func(t *testing.T) { newFlowQueue(t, "kafka", c.Brokers...).testKafka(c.Brokers[0].Addr()) })
	t.Run("wait", func(t *testing.T) { newFlowQueue(t, "wait", c.Brokers...).testWait() })
}

func TestWorkflowQueue(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	t.Run("Kafka", func(t *testing.T) { newFlowQueue(t, "kafka", s).testKafka(s.Addr()) })
	t.Run("refusals", func(t *testing.T) { newFlowQueue(t, "refusals", s).testRefusals(s.Addr()) })
	t.Run("stall", func(t *testing.T) { newFlowQueue(t, "stall", s).testStall() })
	t.Run("wait", func(t *testing.T) { newFlowQueue(t, "wait", s).testWait() })
	t.Run("another's group", func(t *testing.T) { testGroupKeepsItsJobs(t, s) })
}

// The creator of a topic needs no permission on the group of that name.
func testGroupKeepsItsJobs(t *testing.T, s *harness.Server) {
	q := &flowQueue{t: t, name: "mailers", addrs: []string{s.HTTPAddr()}}
	q.must("POST /queues", map[string]any{"name": "mails", "group": q.name}, nil)
	q.must("POST /queues/mails/records", map[string]any{"value": "x"}, nil)
	configs := map[string]*string{"chronos.workflow.enable": new("true")}
	if _, err := kadm.NewClient(newClient(t, s.Addr())).CreateTopic(testContext(t), 1, 1, configs, q.name); err != nil {
		t.Fatal(err)
	}
	var got httpapi.Received
	q.must("POST /shares/{}/receive", map[string]any{"wait": "30s"}, &got)
	if len(got.Jobs) != 1 {
		t.Errorf("got the jobs %+v, want one", got.Jobs)
	}
	q.refuses("POST /queues", map[string]any{"name": q.name, "workflows": true}, 409)
}

// record returns a request for a partition that is not the run's home.
func (q *flowQueue) record(id, op, name, data string) *kgo.Record {
	r := &kgo.Record{Topic: q.name, Key: []byte(id), Value: jsonText(data)}
	r.Headers = []kgo.RecordHeader{{Key: "chronos-run-" + op, Value: []byte(name)}}
	r.Partition = int32(kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(r, flowPartitions)+1) % flowPartitions
	return r
}

func (q *flowQueue) testKafka(addr string) {
	t, ctx, manual := q.t, testContext(q.t), kgo.RecordPartitioner(kgo.ManualPartitioner())
	q.work()
	start := func(id string) *kgo.Record { return q.record(id, "start", "order", "data") }
	signal := func(id string) *kgo.Record { return q.record(id, "signal", "paid", "paid") }
	cl := newClient(t, addr, manual)
	produceSync(t, cl, start("plain"), signal("plain"), signal("early"), start("cancelled"), start("waiting"))
	if r := q.get("early", "0s"); r.State != run.Unstarted {
		t.Errorf("a run with only a signal is %s", r.State)
	}
	produceSync(t, cl, start("early"), start("plain"), q.record("cancelled", "cancel", "too late", ""))

	txn := newClient(t, addr, manual, kgo.TransactionalID(q.name))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		id := fmt.Sprint("commits-", end)
		if err := txn.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produceSync(t, txn, start(id), signal(id), signal("waiting"))
		q.refuses("GET /queues/{}/run?id="+id, nil, 404)
		if err := txn.EndTransaction(ctx, end); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []string{"plain", "early", "waiting", "commits-true"} {
		q.checkOrder(id)
	}
	q.refuses("GET /queues/{}/run?id=commits-false", nil, 404)
	r := q.get("cancelled", "30s")
	if r.State != run.Cancelled || !slices.Equal(dataOf(&r, run.KindCancellation), []string{"too late"}) {
		t.Errorf("the cancelled run is %+v", r)
	}
}

func (q *flowQueue) testRefusals(addr string) {
	t, ctx := q.t, testContext(q.t)
	cl, other := newClient(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner())), createTopic(t, addr, 3)
	produceSync(t, cl, &kgo.Record{Topic: other, Partition: q.record("refused", "", "", "").Partition})
	signal := q.record("", "signal", "paid", "").Headers
	for name, spoil := range map[string]func(r *kgo.Record){
		"no header":    func(r *kgo.Record) { r.Headers = nil },
		"no key":       func(r *kgo.Record) { r.Key = nil },
		"a child's ID": func(r *kgo.Record) { r.Key = []byte("~0.1") },
		"no JSON":      func(r *kgo.Record) { r.Value = []byte("text") },
		"two requests": func(r *kgo.Record) { r.Headers = append(r.Headers, signal...) },
		"other topic":  func(r *kgo.Record) { r.Topic = other },
	} {
		r := q.record("refused", "start", "echo", "data")
		spoil(r)
		err := cl.ProduceSync(ctx, r).FirstErr()
		if !errors.Is(err, kerr.InvalidRecord) {
			t.Errorf("a record with %s has got %v", name, err)
		}
	}
	q.refuses("GET /queues/{}/run?id=refused", nil, 404)
	q.refuses("POST /topics/{}/records", map[string]any{"value": 1}, 400)
	q.refuses("POST /shares/{}/receive", map[string]any{}, 409)
	q.refuses("POST /queues/{}/runs", json.RawMessage(
		`{"requests":[{"op":"delete","id":"a"},{"op":"start","id":"a","workflow":"echo"}]}`), 400)
	q.refuses("POST /queues", map[string]any{"name": "jobs", "group": q.name}, 409)

	admin := kadm.NewClient(cl)
	grown, err := admin.CreatePartitions(ctx, 1, q.name)
	if err != nil || !errors.Is(grown[q.name].Err, kerr.InvalidPartitions) {
		t.Errorf("adding a partition has got %+v, %v", grown, err)
	}
	changes := []kadm.AlterConfig{{Value: new("false")}, {Op: kadm.DeleteConfig}, {Value: new("true")}}
	for i, topic := range []string{q.name, q.name, other} {
		change := changes[i]
		change.Name = "chronos.workflow.enable"
		got, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{change}, topic)
		if err != nil || !errors.Is(got[0].Err, kerr.InvalidConfig) {
			t.Errorf("the change %+v of %s has got %+v, %v", change, topic, got, err)
		}
	}
}

func (q *flowQueue) testStall() {
	retry := httpapi.RunRequest{Op: run.OpRetry}
	q.change(startOrder, "a", run.Done)
	q.change(retry, "a", run.Refused)
	j := q.receive("30s", 1)[0]
	q.refuses("POST /shares/{}/complete", map[string]any{"receipt": j.Receipt}, 409)
	q.must("POST /shares/{}/fail", map[string]any{"receipt": j.Receipt, "final": true, "reason": "a bug"}, nil)
	await(q.t, "the stall", func() (string, bool) {
		r := q.get("a", "0s")
		return fmt.Sprint(r.State, " ", r.Reason), r.State == run.Stalled && strings.Contains(r.Reason, "a bug")
	})
	q.change(signalPaid, "a", run.Done)
	q.receive("100ms", 0)
	q.change(retry, "a", run.Done)
	got, err := q.commit(q.t.Context(), j, nextCommit(j.Run))
	if err != nil || got.Outcome != run.Lost {
		q.t.Errorf("a commit of the failed job has got %+v, %v", got, err)
	}
	q.work()
	q.checkOrder("a")
}

func TestSweepRepairsAndForgetsRuns(t *testing.T) {
	harness.Parallel(t)
	w := newWorkstation(t)
	launch, addr, err := harness.ServeLaunch("", "--dev")
	w.check(err)
	launch.Args = slices.DeleteFunc(launch.Args, func(arg string) bool { return arg == "--data-dir" || arg == "" })
	server, err := launch.Start()
	w.check(err)
	t.Cleanup(func() { w.check(server.Stop()) })
	q := (&flowQueue{t: t, name: "orders", addrs: []string{launch.HTTPAddr}}).create(flowLock)
	q.change(startEcho, "old", run.Done)
	w.check(q.takeTurn(t.Context(), q.receive("30s", 1)[0]))
	q.must("POST /clock/advance", map[string]any{"by": "8d"}, nil)
	q.refuses("GET /queues/{}/run?id=old", nil, 404)

	q.change(startEcho, "a", run.Done)
	w.expect(0, "queue purge orders --yes --bootstrap "+addr, "dropped: 1 job")
	q.receive("100ms", 0)
	// The repair takes two sweeps, and advancing the clock does not shorten the pause between them.
	w.check(q.takeTurn(t.Context(), q.receive("1m", 1)[0]))
	var got httpapi.RunCounts
	q.must("GET /queues/{}/runs/count", nil, &got)
	if r := q.get("a", "0s"); r.State != run.Completed || got.Counts[run.Completed] != 1 {
		t.Errorf("the run is %+v, and the counts are %v; want only this run, completed", r, got.Counts)
	}
}
