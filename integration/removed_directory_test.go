package integration

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestAnIdleServerStopsWithoutItsDirectory(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{})
	noError(t, os.Remove(s.DataDir()+"/LOCK"))
	code, _ := s.AwaitExit(time.Minute)
	if logs := s.Logs(); code != 1 || !strings.Contains(logs, "LOCK was removed or replaced") {
		t.Fatalf("the server exits with %d:\n%s", code, logs)
	}
}
