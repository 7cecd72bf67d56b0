package outbox

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func TestRowsStartAndSignalRuns(t *testing.T) {
	s := newShop(t)
	s.chronos("queue", "create", "billing", "--workflows", "--partitions", "3")
	const row = `{"key": "invoice-7", "value": %s, "headers": {"chronos-run-%s": %q}}`
	s.add("billing", fmt.Sprintf(row, `{"to": "ann"}`, "start", "dunning"), `{"key": "plain", "value": 1}`,
		fmt.Sprintf(row, `{"to": "bob"}`, "start", "other"), fmt.Sprintf(row, "900", "signal", "paid"))
	out, code := s.try(nil, "outbox", "--once", s.url)
	if code != 1 || !strings.Contains(out, "refused rows: 1;") {
		t.Errorf("the exit code is %d, after:\n%s", code, out)
	}
	var r httpapi.Run
	s.get("/v1/queues/billing/run?values=true&id=invoice-7", &r)
	got := r.Workflow
	for _, v := range r.Values {
		got += " " + string(v.Data)
	}
	if got != `dunning {"to":"ann"} 900` {
		t.Errorf("the run has %s", got)
	}
	if out := s.chronos("run", "list", "billing"); strings.Contains(out, "plain") {
		t.Errorf("a row without a header has started a run:\n%s", out)
	}
}
