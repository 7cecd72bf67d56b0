package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A released recurring record comes back with its next run, which a later page of the same bulk move finds.
func TestBulkMoveReleasesOneRunOfEachRecurringRecord(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	var records []httpRecord
	var want []string
	for i, schedule := range slices.Repeat([]map[string]string{
		{"in": "1h", "every": "24h"},
		{"in": "50d"},
		{"every": "7d", "jitter": "1h"},
		{"in": "2h", "every": "1d", "tz": "Europe/Berlin"},
		{"cron": "0 0 29 2 *"},
		{"cron": "0 0 29 2 *", "jitter": "1h"},
	}, 3) {
		want = append(want, strconv.Itoa(i))
		records = append(records, httpRecord{Value: want[i], Partition: new(int), Schedule: schedule})
	}
	post(s, "jobs", batchBody(records...)).want(t, http.StatusOK, "receipts")

	released := 0
	for body := `{"topic":"jobs","limit":2,"in":"0s"}`; ; {
		response, err := http.Post("http://"+s.HTTPAddr()+"/v1/schedules/move", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		var page httpapi.BulkResponse
		err = json.NewDecoder(response.Body).Decode(&page)
		response.Body.Close()
		released += page.Done
		if err != nil || response.StatusCode != http.StatusOK || released > len(records) {
			t.Fatalf("status %d, %v, after %d of %d records", response.StatusCode, err, released, len(records))
		}
		consume(t, s.Addr(), "jobs", released) // The next runs are now pending.
		if page.NextCursor == "" {
			break
		}
		body = fmt.Sprintf(`{"topic":"jobs","limit":2,"due":%d,"cursor":%q}`, page.DueMs, page.NextCursor)
	}
	got := slices.Sorted(maps.Values(storedValues(t, s.Addr(), "jobs")))
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q, want each record once", got)
	}
}
