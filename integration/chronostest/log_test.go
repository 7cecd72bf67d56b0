package chronostest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// failedT is a failed test that records what is logged to it.
type failedT struct {
	TB
	lines []string
}

func (*failedT) Failed() bool { return true }

func (t *failedT) Logf(format string, args ...any) {
	t.lines = append(t.lines, fmt.Sprintf(format, args...))
}

func TestLogPrintsWarningsAtOnceAndNothingAfterTheTest(t *testing.T) {
	fake := new(failedT)
	log := &testLog{t: fake}
	logger, err := log.logger("info")
	if err != nil {
		t.Fatal(err)
	}
	for i := range keptLinesMax + 1 {
		logger.Info(fmt.Sprintf("<%d>", i))
	}
	logger.Debug("too detailed")
	logger.Warn("a warning")
	if len(fake.lines) != 1 || !strings.Contains(fake.lines[0], "a warning") {
		t.Fatalf("logged during the test: %q", fake.lines)
	}
	log.close()
	logger.Error("too late")
	log.fail(errors.New("too late"))
	if len(fake.lines) != 2 {
		t.Fatalf("logged in all: %q", fake.lines)
	}
	if end := fake.lines[1]; strings.Count(end, "\n") != keptLinesMax || strings.Contains(end, "<0>") {
		t.Errorf("want the last %d lines, got %s", keptLinesMax, end)
	}
}
