package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestRejectedRecordsAreLogged checks that a server with default flags logs the topic, the error
// code and the reason when it rejects a record. Most clients show their users only the code.
func TestRejectedRecordsAreLogged(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Options{})
	topic := createTopic(t, server.Addr(), 1)
	p := produceRaw(t, dial(t, server.Addr()), topic, encode(t, harness.PlainBatch(
		time.Now().UnixMilli(), harness.Record("good"), harness.Record("bad", headerDelay, "whenever"),
	)))
	checkRecordError(t, p, 1, headerDelay)
	server.Stop()
	for line := range strings.Lines(server.Logs()) {
		if strings.Contains(line, "refused") && strings.Contains(line, topic) &&
			strings.Contains(line, "INVALID_RECORD") && strings.Contains(line, "whenever") {
			return
		}
	}
	t.Errorf("the rejection is not in the log:\n%s", server.Logs())
}
