package runs

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/timer/run"
)

// These benchmarks report the CPU time that a real server spends on one long run. Run them with -benchtime 1x, and a
// CHRONOS_BIN without assertions.

// costBaseline is version 0.7.0.
const costBaseline = "6dbec8c"

// costedRun is the only run of a server, and its worker.
type costedRun struct {
	b      *testing.B
	server *harness.Server
	turn   httpapi.RunCommit // has what each commit repeats
}

// startCostedRun uses this version unless binary is set.
func startCostedRun(b *testing.B, binary string) *costedRun {
	c := &costedRun{b: b, server: harness.Prepare(b, harness.Options{})}
	if binary != "" {
		c.server.UseBinary(binary)
	}
	c.server.Up()
	c.post("/queues", map[string]any{"name": "long", "workflows": true, "partitions": 1, "lock": "60s"}, nil)
	c.change(httpapi.RunRequest{Op: run.OpStart, ID: new("run"), Workflow: "loop"})
	return c
}

func (c *costedRun) must(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *costedRun) post(path string, body, into any) {
	c.b.Helper()
	text, err := json.Marshal(body)
	c.must(err)
	response, err := http.Post("http://"+c.server.HTTPAddr()+"/v1"+path, "application/json",
		strings.NewReader(string(text)))
	c.must(err)
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		c.b.Fatalf("%s: %s, %v: %s", path, response.Status, err, text)
	}
	if into != nil {
		c.must(json.Unmarshal(text, into))
	}
}

func (c *costedRun) wantDone(path string, body any) run.Result {
	c.b.Helper()
	var got httpapi.RunResults
	c.post(path, body, &got)
	for _, r := range got.Results {
		if r.Outcome != run.Done {
			c.b.Fatalf("%s has got %+v", path, r)
		}
	}
	return got.Results[0].Result
}

func (c *costedRun) change(requests ...httpapi.RunRequest) {
	c.b.Helper()
	c.wantDone("/queues/long/runs", httpapi.RunRequests{Requests: requests})
}

// signal sends a signal for each key in [from, to).
func (c *costedRun) signal(name string, from, to int) {
	for from < to {
		var requests []httpapi.RunRequest
		for ; from < to && len(requests) < run.EntriesMax; from++ {
			requests = append(requests,
				httpapi.RunRequest{Op: run.OpSignal, ID: new("run"), Name: name, Key: strconv.Itoa(from)})
		}
		c.change(requests...)
	}
}

// receive begins a turn, and returns the number of its values.
func (c *costedRun) receive() int {
	var got struct {
		Jobs []struct {
			Receipt string `json:"receipt"`
			Run     struct {
				Revision run.Stamp  `json:"revision"`
				Inputs   int64      `json:"inputs"`
				Values   []struct{} `json:"values"`
			} `json:"run"`
		} `json:"jobs"`
	}
	c.post("/shares/long/receive", map[string]any{"runs": true, "wait": "30s"}, &got)
	if len(got.Jobs) != 1 {
		c.b.Fatalf("got %d jobs, want one", len(got.Jobs))
	}
	j := got.Jobs[0]
	c.turn = httpapi.RunCommit{Receipt: j.Receipt, ID: "run", Revision: j.Run.Revision, Inputs: j.Run.Inputs}
	return len(j.Run.Values)
}

func (c *costedRun) commit(fields run.Commit) {
	c.b.Helper()
	fields.Revision, fields.Inputs = c.turn.Revision, c.turn.Inputs
	c.turn.Commit = fields
	c.turn.Revision = c.wantDone("/shares/long/commit", httpapi.RunCommits{Commits: []httpapi.RunCommit{c.turn}}).Revision
}

// cpuOf returns the server's CPU time during work, in seconds.
func (c *costedRun) cpuOf(work func()) float64 {
	before, err := harness.CPU(c.server.Process().Pid())
	c.must(err)
	work()
	after, err := harness.CPU(c.server.Process().Pid())
	c.must(err)
	return (after - before).Seconds()
}

// BenchmarkSleeps compares a loop without a restart with version 0.7.0. The goal is a ratio of at most 0.5.
func BenchmarkSleeps(b *testing.B) {
	const sleeps = 1000
	cpuOf := func(binary string) float64 {
		c := startCostedRun(b, binary)
		defer c.server.Stop()
		return c.cpuOf(func() {
			var slept []run.NewValue
			for i := range sleeps {
				if got, want := c.receive(), max(1, 2*i); got != want {
					b.Fatalf("turn %d has %d values, want %d", i, got, want)
				}
				nap := run.Timer{Call: run.CallSleep, Name: fmt.Sprint("nap ", i), AfterMs: 1}
				c.commit(run.Commit{Values: slept, Suspend: &run.Suspension{Timers: []run.Timer{nap}}})
				slept = []run.NewValue{{Kind: run.KindOutcome, Call: run.CallSleep, Name: nap.Name, Data: []byte("{}")}}
			}
		})
	}
	released, current := cpuOf(harness.BuildReleased(b, costBaseline)), cpuOf("")
	b.ReportMetric(current, "cpu-s")
	b.ReportMetric(released, "0.7.0-cpu-s")
	b.ReportMetric(current/released, "ratio")
}

// book is a round that consumes the signal with its number. Its names are its own, as those of many users are.
func (c *costedRun) book(round int) {
	key := strconv.Itoa(round)
	c.commit(run.Commit{Values: []run.NewValue{
		{Kind: run.KindOutcome, Call: run.CallWait, Name: "entry " + key, Data: []byte(`{"signal":1}`)},
	}})
	c.commit(run.Commit{Restart: &run.Restart{Data: []byte(key), Consumed: []run.SignalLabel{{Name: "entry", Key: key}}}})
}

// BenchmarkRounds compares the first tenth of a run's rounds with all of them. The goal is a ratio of at most 12.
func BenchmarkRounds(b *testing.B) {
	const waiting, perTurn = 10_000, 1000
	// Each turn books one signal, and then waits for the next.
	oneByOne := func(c *costedRun, from, to int) {
		for round := from; round < to; round++ {
			c.signal("entry", round, round+1)
			c.receive()
			c.book(round)
			c.commit(run.Commit{Suspend: &run.Suspension{}})
		}
	}
	// Each turn ends one round, and sleeps in the next.
	sleeping := func(c *costedRun, from, to int) {
		nap := []run.Timer{{Call: run.CallSleep, Name: "nap", AfterMs: 1}}
		for range to - from {
			c.receive()
			c.commit(run.Commit{Restart: &run.Restart{}})
			c.commit(run.Commit{Suspend: &run.Suspension{Timers: nap}})
		}
	}
	// Each turn books many signals, which were sent ahead rounds earlier.
	inTurns := func(ahead int) func(c *costedRun, from, to int) {
		return func(c *costedRun, from, to int) {
			for ; from < to; from += perTurn {
				c.signal("entry", from+ahead, from+ahead+perTurn)
				c.receive()
				for round := from; round < from+perTurn; round++ {
					c.book(round)
				}
				c.commit(run.Commit{Suspend: &run.Suspension{}})
			}
		}
	}
	for _, one := range []struct {
		name    string
		prepare func(c *costedRun)
		work    func(c *costedRun, from, to int)
	}{
		{"one-by-one", func(*costedRun) {}, oneByOne},
		{"sleeping", func(*costedRun) {}, sleeping},
		{"backlog", func(c *costedRun) { c.signal("entry", 0, waiting) }, inTurns(waiting)},
		{"unwanted", func(c *costedRun) { c.signal("other", 0, waiting) }, inTurns(0)},
	} {
		for _, rounds := range []int{10_000, 100_000} {
			b.Run(fmt.Sprintf("%s/rounds=%d", one.name, rounds), func(b *testing.B) {
				c := startCostedRun(b, "")
				one.prepare(c)
				first := c.cpuOf(func() { one.work(c, 0, rounds/10) })
				all := first + c.cpuOf(func() { one.work(c, rounds/10, rounds) })
				b.ReportMetric(all, "cpu-s")
				b.ReportMetric(all/first, "ratio")
			})
		}
	}
}
