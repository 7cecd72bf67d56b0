package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestAnIdleServerStopsWithoutItsDirectory(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	noError(t, os.Remove(s.DataDir()+"/LOCK"))
	code, _ := s.AwaitExit(testenv.Patience)
	if logs := s.Logs(); code != 1 || !strings.Contains(logs, "LOCK was removed or replaced") {
		t.Fatalf("the server exits with %d:\n%s", code, logs)
	}
}
