package upgrades

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/archivetest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/timer/run"
)

var oldRunsCommit = flag.String("oldruns.commit", "", "the commit whose server TestWriteOldRuns runs")

const (
	// firstRuns is a bare data directory with only the runs of openRuns.
	firstRuns = "testdata/runs-39cd5ae9.tar.zst"
	// states is the queue that has a run in each state.
	states     = "states"
	statesPath = "/v1/queues/" + states
	// waitsForGo ends a turn in a wait without a deadline.
	waitsForGo = `"values":[{"kind":"waiting","call":"wait","name":"go"}],"suspend":{}`
)

// startNode trusts the clock however old the directory is.
func startNode(t *testing.T, dataDir string) site {
	c := harness.PrepareSingle(t)
	args := []string{"--journal-size", "64MiB", "--max-downtime", "0"}
	c.Brokers[0] = harness.Prepare(t, harness.Options{DataDir: dataDir, Args: args})
	return site{Cold: operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}}
}

// TestWriteOldRuns writes an archive for TestOldRuns. The index has the queue states, and a start must replay the
// other one. The file written.json has the server's responses about states, by their paths.
func TestWriteOldRuns(t *testing.T) {
	if *oldRunsCommit == "" {
		t.Skip("it is run for each format that is to be kept, with CHRONOS_BIN and -oldruns.commit")
	}
	dir := t.TempDir()
	d := startNode(t, filepath.Join(dir, "data"))
	d.Do("queue create " + states + " --workflows --partitions 2 --retention 3650d")
	d.endRuns()
	d.holdRuns()
	d.Server.Stop()
	d.Server.Up()
	d.openRuns()

	var list httpapi.RunList
	d.Must(json.Unmarshal(d.Get(d.Server, statesPath+"/runs"), &list))
	written := map[string]json.RawMessage{}
	for _, path := range []string{statesPath + "/runs", statesPath + "/runs/count"} {
		written[path] = d.Get(d.Server, path)
	}
	for _, r := range list.Runs {
		path := statesPath + "/run?values=true&id=" + url.QueryEscape(r.ID)
		written[path] = d.Get(d.Server, path)
	}
	d.Server.Kill()
	text, err := json.MarshalIndent(written, "", "\t")
	d.Must(errors.Join(err, os.WriteFile(filepath.Join(dir, "written.json"), text, 0o600)))
	archivetest.Pack(t, "testdata/runs-"+*oldRunsCommit+".tar.zst", dir)
}

func (d site) startRun(id string) {
	d.Helper()
	d.changeRun(states, fmt.Sprintf(`"op":"start","id":%q,"workflow":"order","data":{"of":%[1]q}`, id))
}

// endRuns ends a run in each way. Their IDs are their states.
func (d site) endRuns() {
	d.startRun("completed")
	d.takeTurn(states, `"version":3,"progress":{"done":1},"end":{"state":"completed","data":[1,"two"]},"values":[`+
		`{"kind":"failure","call":"step","name":"charge","index":1,"data":{"error":"declined"}},`+
		`{"kind":"outcome","call":"step","name":"charge","data":`+largeOutcome+`}]`)
	d.startRun("failed")
	d.takeTurn(states, `"end":{"state":"failed","data":{"error":"no stock"}}`)
	d.startRun("cancelled")
	d.changeRun(states, `"op":"cancel","id":"cancelled","reason":"too late"`)
	d.takeTurn(states, `"end":{"state":"cancelled"}`)
	d.startRun("terminated")
	d.takeTurn(states, waitsForGo)
	d.changeRun(states, `"op":"terminate","id":"terminated","reason":"written off"`)
}

// holdRuns leaves a run in each state that can go on. Only the last one has a job.
func (d site) holdRuns() {
	d.changeRun(states, `"op":"signal","id":"unstarted","name":"paid","data":1,"idempotency_key":"once"`)
	d.changeRun(states, `"op":"start","id":"delayed","workflow":"order","delay":"3000d"`)

	d.startRun("stalled")
	receipt, _ := d.receiveTurn(states)
	d.post("/v1/shares/"+states+"/fail", fmt.Sprintf(`{"receipt":%q,"final":true,"reason":"a bug"}`, receipt))
	d.awaitState("stalled", run.Stalled)

	// One of the two partitions forwards its request, so the run's home stores a mark.
	for partition, header := range []string{"chronos-run-signal=paid", "chronos-run-start=order"} {
		r := record(states, int32(partition), `"from Kafka"`, header)
		r.Key = []byte("waiting")
		d.send(r)
	}
	d.takeTurn(states, waitsForGo)

	d.startRun("parent")
	d.takeTurn(states, `"children":[{"name":"ship","workflow":"parcel","data":["box"]}],"suspend":{}`)
	d.takeTurn(states, `"end":{"state":"failed","data":{"error":"lost"}}`)
	d.takeTurn(states, `"children":[{"name":"resend","workflow":"parcel","data":["crate"]}],"suspend":{}`)
	d.takeTurn(states, `"suspend":{"timers":[{"call":"sleep","name":"pack","after_ms":300000000000}]}`)

	d.startRun("active")
	d.changeRun(states, `"op":"cancel","id":"active","reason":"not wanted"`)
}

func (d site) awaitState(id string, want run.State) {
	d.Helper()
	d.Await(func() error {
		var r httpapi.Run
		d.Must(json.Unmarshal(d.Get(d.Server, statesPath+"/run?id="+id), &r))
		if r.State != want {
			return fmt.Errorf("run %s is %s, want %s", id, r.State, want)
		}
		return nil
	})
}

// TestOldRuns opens the runs of earlier servers, and takes each open one to its end.
func TestOldRuns(t *testing.T) {
	harness.Parallel(t)
	files, err := filepath.Glob("testdata/runs-*.tar.zst")
	if err != nil || len(files) == 0 {
		t.Fatal("there is no old data directory: ", err)
	}
	for _, file := range files {
		for _, hasIndex := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/index=%t", filepath.Base(file), hasIndex), func(t *testing.T) {
				checkOldRuns(t, file, hasIndex)
			})
		}
	}
}

func checkOldRuns(t *testing.T, file string, hasIndex bool) {
	dir := archivetest.Unpack(t, file)
	dataDir := filepath.Join(dir, "data")
	if file == firstRuns {
		dataDir = dir
	}
	archivetest.Version{Format: 7, Level: 7}.Expect(t, dataDir)
	if !hasIndex {
		if err := os.RemoveAll(filepath.Join(dataDir, "index")); err != nil {
			t.Fatal(err)
		}
	}
	d := startNode(t, dataDir)
	d.finishRuns()
	if file != firstRuns {
		d.wantWritten(filepath.Join(dir, "written.json"))
		d.continueRuns()
	}
}

// wantWritten compares the server's responses with those of the old one.
func (d site) wantWritten(file string) {
	var written map[string]any
	text, err := os.ReadFile(file)
	d.Must(errors.Join(err, json.Unmarshal(text, &written)))
	d.awaitState("active", run.Active)
	for path, was := range written {
		var is any
		d.Must(json.Unmarshal(d.Get(d.Server, path), &is))
		if !includes(is, was) {
			d.T.Errorf("%s has\n%v, and had\n%v", path, is, was)
		}
	}
}

// includes reports whether two JSON values are equal, except for fields that only the newer one has.
func includes(is, was any) bool {
	switch was := was.(type) {
	case map[string]any:
		fields, _ := is.(map[string]any)
		for name, value := range was {
			if !includes(fields[name], value) {
				return false
			}
		}
		return fields != nil
	case []any:
		elements, _ := is.([]any)
		return slices.EqualFunc(elements, was, includes)
	}
	return is == was
}

// continueRuns ends the runs of holdRuns, one at a time.
func (d site) continueRuns() {
	finish := func(id string, values int) {
		d.Helper()
		r := d.takeTurn(states, `"end":{"state":"completed"}`)
		if r.ID != id && r.Parent != id || len(r.Values) != values {
			d.T.Fatalf("got the run %+v, want %s or its child with %d values", r, id, values)
		}
	}
	finish("active", 2)
	d.changeRun(states, `"op":"retry","id":"stalled"`)
	finish("stalled", 1)
	d.changeRun(states, `"op":"signal","id":"waiting","name":"go"`)
	finish("waiting", 4)
	d.changeRun(states, `"op":"cancel","id":"delayed"`)
	finish("delayed", 2)

	var children httpapi.RunList
	d.Must(json.Unmarshal(d.Get(d.Server, statesPath+"/runs?parent=parent&state=waiting"), &children))
	if len(children.Runs) != 1 {
		d.T.Fatalf("the children that wait are %+v, want one", children)
	}
	d.changeRun(states, fmt.Sprintf(`"op":"cancel","id":%q`, children.Runs[0].ID))
	finish("parent", 3)
	finish("parent", 5)

	var repeated httpapi.RunResults
	d.Must(json.Unmarshal(d.post(statesPath+"/runs", `{"requests":[{"op":"start","id":"failed","workflow":"order"},`+
		`{"op":"signal","id":"unstarted","name":"paid","data":1,"idempotency_key":"once"}]}`), &repeated))
	if repeated.Results[0].Outcome != run.Duplicate || repeated.Results[1].Outcome != run.Duplicate {
		d.T.Errorf("the repeated requests have got %+v", repeated)
	}
	d.startRun("unstarted")
	finish("unstarted", 2)
}
