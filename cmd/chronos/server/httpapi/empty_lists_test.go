package httpapi_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

// Generated clients send an empty list for each list that was never set.
func TestEmptyListsAreAbsent(t *testing.T) {
	for _, c := range []struct {
		start, list string
		status      int
	}{
		{`complete {"receipt":"RECEIPT"`, "receipts", 200},
		{`fail {"receipt":"RECEIPT"`, "receipts", 200},
		{`extend {"receipt":"RECEIPT"`, "receipts", 200},
		{`defer {"receipt":"RECEIPT"`, "receipts", 200},
		{`redrive {"limit":1`, "until", 200},
		{`jobs/retry {"all":true`, "state", 200},
		{`jobs/drop {"all":true`, "state", 200},
		{`jobs/retry {"all":false`, "state", 400}, // An empty list is no filter.
	} {
		x, _ := newWorkersNode(t, authz.Off, apitest.NoQuota)
		without := x.expect(x.pull("", c.start+"}"), c.status).Body.String()
		x, _ = newWorkersNode(t, authz.Off, apitest.NoQuota)
		x.expect(x.pull("", c.start+`,"`+c.list+`":[]}`), c.status, without)
	}
	x, _ := newWorkersNode(t, authz.Off, apitest.NoQuota)
	x.expect(x.pull("", `complete {"receipt":"RECEIPT","receipts":["RECEIPT"]}`), 400, "either")
	x.expect(x.pull("", `jobs/drop {"all":false,"state":[]}`), 400, "state is empty")
	x.expect(x.pull("", `jobs/drop {"topic":"a","state":[]}`), 400, "state is empty")
	x.expect(x.pull("", `limits {"priorities":[{"topic":"a"}]}`), 200)
	x.expect(x.pull("", `limits {"concurrency_limit":1,"priorities":null}`), 200, `"priorities":[{"topic":"a"}]`)
	x.expect(x.pull("", `limits {"priorities":[]}`), 200, `"priorities":[]`)
}
