package upgrades

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/timer/run"
)

var oldRunsCommit = flag.String("oldruns.commit", "", "the commit whose server TestWriteOldRuns runs")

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

func (d site) changeRun(fields string) {
	d.Helper()
	d.wantDone("/v1/queues/flows/runs", `{"requests":[{`+fields+`}]}`)
}

// takeTurn commits some fields for the next job, and returns its run.
func (d site) takeTurn(fields string) *httpapi.Run {
	d.Helper()
	var got httpapi.Received
	d.Must(json.Unmarshal(d.post("/v1/shares/flows/receive", `{"runs":true,"wait":"45s"}`), &got))
	if len(got.Jobs) != 1 {
		d.T.Fatalf("got the jobs %+v, want one", got.Jobs)
	}
	j := got.Jobs[0]
	revision, _ := j.Run.Revision.MarshalText()
	d.wantDone("/v1/shares/flows/commit", fmt.Sprintf(`{"commits":[{"receipt":%q,"id":%q,"revision":%q,"inputs":%d,%s}]}`,
		j.Receipt, j.Run.ID, revision, j.Run.Inputs, fields))
	return j.Run
}

// openRuns leaves a parent that waits for its sleeping child, and a signal for a run that has not started.
func (d site) openRuns() {
	d.Helper()
	d.Do("queue create flows --workflows --partitions 3 --retention 3650d")
	d.changeRun(`"op":"start","id":"parent","workflow":"order","data":7`)
	d.takeTurn(`"values":[{"kind":"outcome","call":"step","name":"charge","data":` + largeOutcome + `}],` +
		`"children":[{"name":"ship","workflow":"parcel","data":["box"]}],"suspend":{}`)
	d.takeTurn(`"suspend":{"timers":[{"call":"wait","name":"sent","after_ms":300000000000}]}`)
	d.changeRun(`"op":"signal","id":"early","name":"paid","data":900`)
}

// finishRuns requires all that openRuns has stored.
func (d site) finishRuns() {
	d.Helper()
	finish := func(want ...string) {
		d.Helper()
		r := d.takeTurn(`"end":{"state":"completed","data":"sent"}`)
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
	d.changeRun(fmt.Sprintf(`"op":"signal","id":%q,"name":"sent"`, children.Runs[0].ID))
	finish(`data "box"`, "deadline 2", "signal null")
	finish("data 7", "outcome "+largeOutcome, "children 1", `child "sent"`)
	d.changeRun(`"op":"start","id":"early","workflow":"order"`)
	finish("signal 900", "data null")
}

func TestWorkflowsWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit060, c)
	for _, s := range c.Brokers {
		s.Stop()
		d.on(s).startAs(d.current)
		c.AwaitInSync()
		d.Do("cluster wait")
		d.Chronos(1, "queue create flows --workflows --bootstrap "+s.Addr(), "cluster upgrade")
	}
	d.Do("cluster upgrade")
	d.openRuns()
	restartAllAs(c, d.current)
	d.Do("cluster wait")
	d.on(c.Broker(2)).finishRuns()
}

// startNode trusts the clock however old the directory is.
func startNode(t *testing.T, dataDir string) site {
	c := harness.PrepareSingle(t)
	args := []string{"--journal-size", "64MiB", "--max-downtime", "0"}
	c.Brokers[0] = harness.Prepare(t, harness.Options{DataDir: dataDir, Args: args})
	return site{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}
}

// TestWriteOldRuns writes an archive for TestOldRuns.
func TestWriteOldRuns(t *testing.T) {
	if *oldRunsCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldruns.commit")
	}
	dir := t.TempDir()
	d := startNode(t, dir)
	d.openRuns()
	d.Server.Stop()
	archivetest.Pack(t, "testdata/runs-"+*oldRunsCommit+".tar.zst", dir)
}

func TestOldRuns(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/runs-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		startNode(t, archivetest.Unpack(t, file)).finishRuns()
		withoutIndex := archivetest.Unpack(t, file)
		if err := os.RemoveAll(filepath.Join(withoutIndex, "index")); err != nil {
			t.Fatal(err)
		}
		startNode(t, withoutIndex).finishRuns()
	}
}
