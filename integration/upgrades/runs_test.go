package upgrades

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/timer/run"
)

// largeOutcome is too large for a copy in the index.
var largeOutcome = fmt.Sprintf(`{"value":%q}`, strings.Repeat("large", 100))

func (d site) wantDone(path, body string) {
	d.Helper()
	var got httpapi.RunResults
	d.Must(json.Unmarshal(d.post(path, body), &got))
	if got.Results[0].Outcome != run.Done {
		d.T.Fatalf("%s has got %+v", body, got)
	}
}

func (d site) changeRun(queue, fields string) {
	d.Helper()
	d.wantDone("/v1/queues/"+queue+"/runs", `{"requests":[{`+fields+`}]}`)
}

// receiveTurn returns the receipt and the run of the next job.
func (d site) receiveTurn(queue string) (string, *httpapi.Run) {
	d.Helper()
	var got httpapi.Received
	d.Must(json.Unmarshal(d.post("/v1/shares/"+queue+"/receive", `{"runs":true,"wait":"45s"}`), &got))
	if len(got.Jobs) != 1 {
		d.T.Fatalf("got the jobs %+v, want one", got.Jobs)
	}
	return got.Jobs[0].Receipt, got.Jobs[0].Run
}

// takeTurn commits some fields for the next job, and returns its run.
func (d site) takeTurn(queue, fields string) *httpapi.Run {
	d.Helper()
	receipt, r := d.receiveTurn(queue)
	revision, _ := r.Revision.MarshalText()
	d.wantDone("/v1/shares/"+queue+"/commit", fmt.Sprintf(
		`{"commits":[{"receipt":%q,"id":%q,"revision":%q,"inputs":%d,%s}]}`, receipt, r.ID, revision, r.Inputs, fields))
	return r
}

// openRuns leaves a parent that waits for its sleeping child, and a signal for a run that has not started.
func (d site) openRuns() {
	d.Helper()
	d.Do("queue create flows --workflows --partitions 3 --retention 3650d")
	d.changeRun("flows", `"op":"start","id":"parent","workflow":"order","data":7`)
	d.takeTurn("flows", `"values":[{"kind":"outcome","call":"step","name":"charge","data":`+largeOutcome+`}],`+
		`"children":[{"name":"ship","workflow":"parcel","data":["box"]}],"suspend":{}`)
	d.takeTurn("flows", `"suspend":{"timers":[{"call":"wait","name":"sent","after_ms":300000000000}]}`)
	d.changeRun("flows", `"op":"signal","id":"early","name":"paid","data":900`)
}

// finishRuns requires all that openRuns has stored.
func (d site) finishRuns() {
	d.Helper()
	finish := func(want ...string) {
		d.Helper()
		r := d.takeTurn("flows", `"end":{"state":"completed","data":"sent"}`)
		for i, v := range r.Values {
			if got := fmt.Sprint(v.Kind, " ", string(v.Data)); len(r.Values) != len(want) || !strings.HasPrefix(got, want[i]) {
				d.T.Fatalf("value %d of the %d of run %s is %s, want %q", i, len(r.Values), r.ID, got, want)
			}
		}
	}
	var children httpapi.RunList
	d.Must(json.Unmarshal(d.Get(d.Server, "/v1/queues/flows/runs?parent=parent"), &children))
	if len(children.Runs) != 1 || children.Runs[0].State != run.Waiting {
		d.T.Fatalf("the children are %+v, want one that waits", children)
	}
	d.changeRun("flows", fmt.Sprintf(`"op":"signal","id":%q,"name":"sent"`, children.Runs[0].ID))
	finish(`data "box"`, "deadline 2", "signal null")
	finish("data 7", "outcome "+largeOutcome, "children 1", `child "sent"`)
	d.changeRun("flows", `"op":"start","id":"early","workflow":"order"`)
	finish("signal 900", "data null")
}

func TestRunsSurviveARollingUpgrade(t *testing.T) {
	harness.Parallel(t)
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit070, c)
	restart := func(s *harness.Server, binary string) {
		d.on(s).restartAs(binary)
		c.AwaitPreferred()
		d.Do("cluster wait")
	}
	restart(c.Broker(1), d.current)
	d.openRuns()
	restart(c.Broker(2), d.current)
	restart(c.Broker(1), d.released)
	restart(c.Broker(3), d.current)
	d.finishRuns()
}

// TestRestartsNeedTheUpgrade sends each restart to a new broker. The other commit of its request must not suffer.
func TestRestartsNeedTheUpgrade(t *testing.T) {
	harness.Parallel(t)
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit070, c)
	upgrade := func(node int32) {
		d.on(c.Broker(node)).restartAs(d.current)
		c.AwaitPreferred()
		d.Do("cluster wait")
	}
	commitOf := func(id, fields string) string {
		d.changeRun("flows", fmt.Sprintf(`"op":"start","id":%q,"workflow":"account"`, id))
		receipt, r := d.receiveTurn("flows")
		revision, _ := r.Revision.MarshalText()
		return fmt.Sprintf(`{"receipt":%q,"id":%q,"revision":%q,"inputs":0,%s}`, receipt, id, revision, fields)
	}
	// restart returns the result of a restart, and the run's round afterwards.
	restart := func(id string) (run.Result, int64) {
		commits := commitOf(id, `"restart":{"data":1}`) + "," + commitOf(id+"-other", `"end":{"state":"completed"}`)
		var got httpapi.RunResults
		d.Must(json.Unmarshal(d.post("/v1/shares/flows/commit", `{"commits":[`+commits+`]}`), &got))
		if got.Results[1].Outcome != run.Done {
			t.Fatalf("the commits have got %+v", got)
		}
		var r httpapi.Run
		d.Must(json.Unmarshal(d.Get(c.Broker(3), "/v1/queues/flows/run?id="+id), &r))
		d.changeRun("flows", fmt.Sprintf(`"op":"terminate","id":%q`, id))
		return got.Results[0].Result, r.Round
	}
	wantRefused := func(id string) {
		got, round := restart(id)
		if got.Outcome != run.Invalid || round != 0 || !strings.Contains(got.Detail, id) ||
			!strings.Contains(got.Detail, "chronos cluster upgrade") {
			t.Errorf("%s: got %+v, and round %d", id, got, round)
		}
	}
	upgrade(1)
	d.Do("queue create flows --workflows --partitions 3 --lock 60s")
	wantRefused("mixed")
	upgrade(2)
	upgrade(3)
	wantRefused("rolled")
	d.Do("cluster upgrade")
	if got, round := restart("raised"); got.Outcome != run.Done || round != 1 {
		t.Errorf("got %+v, and round %d", got, round)
	}
	d.Server.Stop()
	d.wantRefused("feature level 8")
}
