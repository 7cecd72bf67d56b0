package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// variableRunText matches what differs between two executions of a test.
var variableRunText = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]{12}Z`), "YYYY-MM-DDThh:mm:ss.sssZ"},
	{regexp.MustCompile(`_ms":\d{13}`), `_ms":TIME`},
	{regexp.MustCompile(`"revision":"[^"]*"`), `"revision":"REVISION"`},
	{regexp.MustCompile(`~0\.[0-9a-f]{32}`), "~0." + strings.Repeat("x", 32)},
}

func (s queueSession) goldenRuns(name string) {
	s.T.Helper()
	text := s.Text.String()
	for _, v := range variableRunText {
		text = v.pattern.ReplaceAllString(text, v.with)
	}
	s.Text.Reset()
	s.Text.WriteString(text)
	s.golden(name)
}

// receiveTurn acts as a worker of the queue billing, whose next job must be that of a run.
func (s queueSession) receiveTurn(id string) (receipt string, r *httpapi.Run) {
	s.T.Helper()
	response := s.call(`POST /v1/shares/billing/receive {"runs":true,"max":1,"wait":"20s"}`)
	var got httpapi.Received
	if json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &got) != nil || len(got.Jobs) != 1 ||
		!strings.HasPrefix(got.Jobs[0].Run.ID, id) {
		s.T.Fatalf("want a job of %s, got %s", id, response)
	}
	return got.Jobs[0].Receipt, got.Jobs[0].Run
}

// takeTurn commits the given fields for the next job.
func (s queueSession) takeTurn(id, fields string) {
	s.T.Helper()
	receipt, r := s.receiveTurn(id)
	revision, _ := r.Revision.MarshalText()
	response := s.call(fmt.Sprintf(
		`POST /v1/shares/billing/commit {"commits":[{"receipt":%q,"id":%q,"revision":%q,"inputs":%d,%s}]}`,
		receipt, r.ID, revision, r.Inputs, fields))
	if !strings.Contains(response, `"result":"done"`) {
		s.T.Fatal(response)
	}
}

// stall fails the only attempt of the next job.
func (s queueSession) stall(id string) {
	s.T.Helper()
	receipt, r := s.receiveTurn(id)
	response := s.call(fmt.Sprintf(
		`POST /v1/shares/billing/fail {"receipts":[%q],"reason":"KeyError:\n\u001b[31mcents"}`, receipt))
	if !strings.HasPrefix(response, "200") {
		s.T.Fatal(response)
	}
	s.await("GET /v1/queues/billing/run?id="+r.ID, `"stalled"`)
}

func newWorkflowSession(t *testing.T) queueSession {
	t.Helper()
	s := newQueueSession(t)
	s.expect("queue create billing --workflows --partitions 1 --attempts 1")
	s.Text.Reset()
	return s
}

func TestRunRequests(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	s.expect("run list billing",
		`run start billing dunning --id a --data {"cents":900}`, "run start billing dunning --id a",
		"run start billing notify --id b --in 1h -o json", "run start billing notify --id c&d --in 2h",
		"run signal billing a paid --idempotency-key k", "run signal billing a paid --idempotency-key k",
		"run signal billing early paid --data 1", "run show billing early",
		"run list billing --state unstarted", "run list billing --workflow dunning", "run list billing --version 2",
		"run list billing --id-prefix b -o json", "run list billing -n 1", "run list billing -n 1 --cursor AAAAAGhi",
		"!run delete billing a", "!run retry billing a", "!run cancel billing none",
		"run cancel billing a --dry-run", "run cancel billing a --reason withdrawn", "run cancel billing a",
		"!run result billing a --timeout 0", "!run result billing none --timeout 0",
		"run terminate billing a --reason mistake", "run show billing a", "!run result billing a",
		"!run result billing a -o json", "!run signal billing a paid", "!run terminate billing a", "!run retry billing a",
		"run delete billing a --yes", "!run delete billing a", "!run show billing a", "run delete billing c&d --dry-run -o json",
		"!run start billing dunning --id ~a", "!run start billing dunning --id \xff", "!run start billing dunning --data text",
		"!run start billing dunning --in 1h --at 1", "!run start billing dunning --in 5", "!run start billing dunning --at soon",
		"!run start billing", "!run retry billing", "!run retry billing a --stalled", "!run retry billing a --workflow x",
		"!run list billing --state stale", "!run list billing -n 0", "!run list missing", "!run result missing a")
	s.goldenRuns("run_requests.txt")
}

func TestRunCalls(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	s.expect("run start billing dunning --id a", `run signal billing a paid --data {"cents":900}`,
		`run signal billing a note --data "\u009b31m"`)
	s.takeTurn("a", `"progress":"reminding","values":[
		{"kind":"failure","call":"step","name":"charge","index":1,"data":{"error":"Timeout"}},
		{"kind":"failure","call":"step","name":"charge","index":2,"data":{"deferred":true}},
		{"kind":"outcome","call":"step","name":"charge","data":{"value":{"id":"`+"\u009b"+strings.Repeat("x", 80)+`"}}},
		{"kind":"outcome","call":"step","name":"\u001b[31m","data":{"error":"Refused:\n\u001b[31m"}},
		{"kind":"outcome","call":"sleep","name":"term","data":{}},
		{"kind":"outcome","call":"wait","name":"grace","data":{"signal":1}},
		{"kind":"outcome","call":"wait","name":"more","data":{}},
		{"kind":"failure","call":"step","name":"mail","index":1,"data":{"error":"OSError: down"}}],
		"children":[{"name":"remind","workflow":"notify","data":["ann"]}],
		"suspend":{"timers":[{"call":"step","name":"mail","index":1,"after_ms":3600000},
		{"call":"wait","name":"last","after_ms":3600000}]}`)
	s.expect("run show billing a", "run list billing --parent a")
	s.takeTurn("~", `"end":{"state":"failed","data":{"error":"StepError: mail"}}`)
	s.takeTurn("a", `"values":[{"kind":"outcome","call":"map","name":"remind","data":{}},
		{"kind":"outcome","call":"wait","name":"last","data":{"cancelled":true}}],
		"end":{"state":"completed","data":{"paid": "`+"\u009b"+`<ä>"}}`)
	s.expect("run show billing a", "run result billing a", "run start billing dunning --id b")
	s.takeTurn("b", `"end":{"state":"failed","data":{"error":"FinalError: no account"}}`)
	s.expect("!run result billing b", "run show billing b -o json")
	s.goldenRuns("run_calls.txt")
}

func TestRunUndosAndRounds(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	const declared = `{"kind":"waiting","call":"step","name":"undo charge"},
		{"kind":"outcome","call":"step","name":"charge","data":{"value":7}},
		{"kind":"waiting","call":"step","name":"undo ship"}`
	const failure = `{"error":"FinalError: no\nstock","traceback":"in pick\nFinalError: no stock"}`
	s.expect("run start billing order --id a", "run signal billing a paid --idempotency-key k")
	receipt, r := s.receiveTurn("a")
	revision, _ := r.Revision.MarshalText()
	s.call(fmt.Sprintf(`POST /v1/shares/billing/commit {"commits":[{"receipt":%q,"id":"a","revision":%q,"inputs":1,
		"restart":{"data":2,"consumed":[{"name":"paid","key":"k"}]}}]}`, receipt, revision))
	s.call(fmt.Sprintf(`POST /v1/shares/billing/defer {"receipt":%q}`, receipt))
	s.takeTurn("a", `"values":[`+declared+`,
		{"kind":"waiting","call":"step","name":"~end","data":{"state":"failed","data":`+failure+`}},
		{"kind":"outcome","call":"step","name":"undo ship","data":{"cancelled":true}},
		{"kind":"failure","call":"step","name":"undo charge","index":1,"data":{"error":"down","traceback":"in refund"}}],
		"suspend":{"timers":[{"call":"step","name":"undo charge","index":1,"after_ms":3600000}]}`)
	s.expect("run signal billing a paid --idempotency-key k", "run show billing a", "run signal billing a wake")
	s.takeTurn("a", `"values":[{"kind":"outcome","call":"step","name":"undo charge","data":{"value":null}}],
		"end":{"state":"failed","data":`+failure+`}`)
	s.expect("run show billing a", "run list billing", "run start billing order --id b")
	s.takeTurn("b", `"values":[`+declared+`],"end":{"state":"completed"}`)
	s.expect("run show billing b", "run start billing order --id c")
	s.takeTurn("c", `"values":[`+declared+`],"children":[{"name":"m","workflow":"parcel","data":[1]}],"suspend":{}`)
	s.stall("~")
	s.expect("run show billing c", "!run retry billing c", "run terminate billing c", "run show billing c")
	s.goldenRuns("run_undos.txt")
}

func TestRunShowsTheAttemptsOfAStalledRun(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	stall := func(step string) {
		receipt, _ := s.receiveTurn("a")
		reason := fmt.Sprintf("step %q has failed: still down%s\nin call", step, strings.Repeat(", and down", 12))
		s.call(fmt.Sprintf(`POST /v1/shares/billing/fail {"receipts":[%q],"reason":%q}`, receipt, reason))
		s.await("GET /v1/queues/billing/run?id=a", `"state":"stalled"`)
	}
	s.expect("run start billing order --id a")
	s.takeTurn("a", `"values":[{"kind":"waiting","call":"step","name":"undo ship"},
		{"kind":"failure","call":"step","name":"mail","index":1,"data":{"error":"down","last":true}},
		{"kind":"outcome","call":"step","name":"mail","data":{"error":"down"}},
		{"kind":"failure","call":"step","name":"label","index":1,"data":{"error":"down"}},
		{"kind":"failure","call":"step","name":"ship","index":1,"data":{"error":"down"}},
		{"kind":"failure","call":"step","name":"ship","index":2,"data":{"error":"down","last":true}},
		{"kind":"failure","call":"step","name":"ship","index":3,"data":{"error":"down","stalled":true}}],
		"suspend":{"timers":[{"call":"step","name":"label","index":1,"after_ms":3600000}]}`)
	s.expect("run signal billing a wake")
	stall("ship")
	s.expect("run show billing a", "run list billing", "run cancel billing a")
	s.takeTurn("a", `"values":[{"kind":"waiting","call":"step","name":"~end","data":{"state":"cancelled"}},
		{"kind":"failure","call":"step","name":"undo ship","index":1,"data":{"error":"down"}}],
		"suspend":{"timers":[{"call":"step","name":"undo ship","index":1,"after_ms":1}]}`)
	stall("undo ship")
	s.expect("run show billing a")
	s.goldenRuns("run_stalls.txt")
}

func TestRetryOfStalledRuns(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	for _, id := range []string{"a", "b", "c"} {
		s.expect("run start billing flow-" + id + " --id " + id)
		s.stall(id)
	}
	s.expect("run list billing", "run show billing a", "run retry billing --stalled --dry-run",
		"run retry billing a", "run retry billing --stalled --workflow flow-b",
		"run retry billing --stalled -o json", "run retry billing --stalled")
	s.goldenRuns("run_retry.txt")
}

func TestRunListFollowsPages(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create billing --workflows --partitions 2")
	starts := strings.Repeat(`,{"op":"start","workflow":"w","delay":"1h"}`, 800)[1:]
	for range 3 {
		s.call(`POST /v1/queues/billing/runs {"requests":[` + starts + `]}`)
	}
	for count, want := range map[int]int{1500: 1500, 5000: 2400} {
		s.Text.Reset()
		s.expect(fmt.Sprint("run list billing -o json -n ", count))
		ids := map[string]bool{}
		for _, id := range regexp.MustCompile(`"id":"\w+"`).FindAllString(s.Text.String(), -1) {
			ids[id] = true
		}
		if hasMore := strings.Contains(s.Text.String(), "--cursor"); len(ids) != want || hasMore != (count == want) {
			t.Errorf("--count %d lists %d runs, want %d; cursor: %v", count, len(ids), want, hasMore)
		}
	}
}

func TestRunResultWaits(t *testing.T) {
	t.Parallel()
	s := newWorkflowSession(t)
	impatient := command(t, "run", "result", "billing", "a", "--timeout", "50ms", "--bootstrap", s.Addr)
	if code, _, notices := run(t, impatient); code != exitFailed ||
		!strings.Contains(notices, "timed out after 50ms") {
		t.Errorf("exit %d: %s", code, notices)
	}
	waiter := command(t, "run", "result", "billing", "a", "--bootstrap", s.Addr)
	var out strings.Builder
	waiter.Stdout = &out
	notices, err := waiter.StderrPipe()
	if err = cmp.Or(err, waiter.Start()); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(notices).ReadString('\n'); !strings.Contains(line, "has not started") {
		t.Errorf("the warning is %q", line)
	}
	starter := command(t, "run", "start", "billing", "echo", "--id", "a", "--data", "-", "--bootstrap", s.Addr)
	starter.Stdin = strings.NewReader("[1, 2]\n")
	run(t, starter)
	s.await("GET /v1/queues/billing/run?id=a&values=true", `"data":[1,2]`)
	s.takeTurn("a", `"end":{"state":"completed","data":"paid"}`)
	if err := waiter.Wait(); err != nil || out.String() != `"paid"`+"\n" {
		t.Errorf("%v: %s", err, &out)
	}
}

func TestWorkflowQueueCommands(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create billing --workflows --partitions 1 --dry-run",
		"queue create billing --workflows --partitions 1 --retention 30d", "queue create billing --workflows",
		"!queue create billing", "queue describe billing", "run start billing dunning --id a --in 1h",
		"run signal billing b paid", "queue list", "queue describe billing", "queue config billing --retention 2d",
		"!queue config billing --workflows=false", "!queue config billing --ordered", "queue config billing --attempts 3",
		"queue delete billing --dry-run", "queue delete billing --yes", "queue list",
		"queue create billing --workflows --partitions 1 -o json", "queue create mails --partitions 1", "queue list -o json")
	s.goldenRuns("queue_workflows.txt")
}

func TestDumpShowsFacts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := newQueueSessionIn(t, dir)
	s.expect("queue create billing --workflows --partitions 1")
	start := &kgo.Record{
		Topic: "billing", Key: []byte("a"), Headers: []kgo.RecordHeader{{Key: "chronos-run-start", Value: []byte("dunning")}},
	}
	if err := s.client.ProduceSync(t.Context(), start).FirstErr(); err != nil {
		t.Fatal(err)
	}
	s.expect("run signal billing a paid", "run terminate billing a --reason late", "run delete billing a")
	s.server.stop(t, syscall.SIGTERM)
	code, out, notices := run(t, command(t, "log", "dump", "--records", dir))
	for _, want := range []string{
		`action=request .* key=a .*chronos-run-start=dunning`,
		`action=keep .* fact=ha bytes=\d+ run=a workflow=dunning state=open values=1 `,
		`action=keep .* run=a workflow=dunning state=terminated`, `action=forget .*\n +forgotten fact=`,
		`forgotten fact=ha\n`, ` run=a sequence=1 holds=signal name=paid `, ` run=a sequence=\d holds=result value=.*late`,
		` run=a state=open due_ms=\d{13}\n`, ` fact=c .* open=1 stalled=0 `, ` source_partition=0 source_epoch=\d`,
	} {
		if code != 0 || !regexp.MustCompile(want).MatchString(out) {
			t.Fatalf("exit %d, want %s in\n%s%s", code, want, out, notices)
		}
	}
}
