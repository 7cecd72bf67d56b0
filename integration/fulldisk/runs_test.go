package fulldisk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

type object = map[string]any

// post repeats a request until it succeeds, and returns the response.
func (w *smallDisks) post(path string, body object) (response string) {
	w.Helper()
	encoded, err := json.Marshal(body)
	w.Must(err)
	w.Await(func() error {
		got, err := http.Post("http://"+w.Broker(1).HTTPAddr()+"/v1"+path, "application/json", bytes.NewReader(encoded))
		if err != nil {
			return err
		}
		defer got.Body.Close()
		text, err := io.ReadAll(got.Body)
		response = string(text)
		if got.StatusCode != http.StatusOK {
			return fmt.Errorf("POST %s: %s %s", path, got.Status, text)
		}
		return err
	})
	return response
}

func (w *smallDisks) changeRuns(requests ...object) {
	w.Helper()
	got := w.post("/queues/billing/runs", object{"requests": requests})
	if strings.Count(got, `"done"`) != len(requests) {
		w.Fatalf("the requests have got %s", got)
	}
}

func (w *smallDisks) receiveTurns(wait string) string {
	return w.post("/shares/billing/receive", object{"runs": true, "wait": wait})
}

// The runs are in the last segment of their staging log, and far below the usual threshold of a cleaning.
func TestDeletedRunsFreeFullDisks(t *testing.T) {
	harness.Parallel(t)
	w := newSmallDisks(t)
	defer w.freeIfFailed()
	w.Create("probe")
	w.post("/queues", object{"name": "billing", "workflows": true, "partitions": 1})
	w.changeRuns(object{"op": "start", "id": "open", "workflow": "order"},
		object{"op": "start", "id": "asleep", "workflow": "order", "delay": "14d"})
	var removals []object
	for i := range 30 {
		id := fmt.Sprint("export-", i)
		w.changeRuns(object{"op": "start", "id": id, "workflow": "export", "delay": "1d", "data": strings.Repeat("x", 1e6)})
		removals = append(removals, object{"op": "terminate", "id": id}, object{"op": "delete", "id": id})
	}
	w.fillAll()
	if got := w.receiveTurns("1s"); strings.Contains(got, "receipt") {
		t.Fatalf("a worker has got a turn that it cannot commit: %s", got)
	}
	w.changeRuns(object{"op": "cancel", "id": "asleep"})
	w.changeRuns(removals...)
	w.awaitFull(false, 1, 2, 3)
	for range 2 {
		if got := w.receiveTurns("30s"); !strings.Contains(got, `"attempt":1,`) {
			t.Fatalf("a worker has got %s, want a first attempt", got)
		}
	}
}
