package chronostest_test

import (
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/chronostest"
)

// fakeT stands in for a *testing.T. It records the log, and Fatalf panics with its message.
type fakeT struct {
	mu       sync.Mutex
	log      string
	failed   bool
	cleanups []func()
}

func (*fakeT) Helper() {}

func (t *fakeT) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

func (t *fakeT) Failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

func (t *fakeT) Logf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.log += fmt.Sprintf(format+"\n", args...)
}

func (t *fakeT) Errorf(format string, args ...any) {
	t.Logf(format, args...)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed = true
}

func (t *fakeT) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	panic(fmt.Sprintf(format, args...))
}

// end runs the cleanups, as the end of a test does.
func (t *fakeT) end() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
	t.cleanups = nil
}

// wantFatal checks that f fails a fakeT with a message that contains want.
func wantFatal(t *testing.T, want string, f func()) {
	t.Helper()
	defer func() {
		t.Helper()
		if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
			t.Errorf("the failure is %q, want %q", got, want)
		}
	}()
	f()
}

func TestStartRefusesBadFlags(t *testing.T) {
	for flag, want := range map[string]string{
		"--num-partition=4":         "--num-partitions",
		"--num-partitions=many":     "whole number",
		"num-partitions=4":          "is not a flag",
		"--data-dir=" + t.TempDir(): "--data-dir",
		"--peer-addr=127.0.0.1:0":   "single node",
		"--rack=north":              "--rack",
		"--max-clock-jump=1m":       "--max-clock-jump",
		"--dev=false":               "always runs with --dev",
	} {
		fake := new(fakeT)
		wantFatal(t, want, func() { chronostest.Start(fake, flag) })
		fake.end()
	}
}

func TestAdvanceRefusesBadDurations(t *testing.T) {
	t.Parallel()
	fake := new(fakeT)
	defer fake.end()
	s := chronostest.Start(fake)
	wantFatal(t, "-1h is negative", func() { s.Advance(-time.Hour) })
	wantFatal(t, "more than 36500d ahead", func() { s.Advance(math.MaxInt64) })
	if ahead := time.Until(s.Now()); ahead.Abs() > time.Minute {
		t.Errorf("refused advances have moved the clock by %v", ahead)
	}
	s.Advance(30_000 * day)
	wantFatal(t, "more than 36500d ahead", func() { s.Advance(30_000 * day) })
	fake.end()
	wantFatal(t, "has stopped", func() { s.Advance(day) })
}

func TestNothingRemainsAfterTheTest(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Setenv("CHRONOS_NUM_PARTITIONS", "ignored")
	fake := new(fakeT)
	defer fake.end()
	chronostest.Start(fake)
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Fatalf("want one data directory, found %v, %v", entries, err)
	}
	fake.end()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("found %v, %v after the test", entries, err)
	}
}

func TestStartReportsABusyPort(t *testing.T) {
	t.Parallel()
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	fake := new(fakeT)
	defer fake.end()
	wantFatal(t, "--kafka-addr", func() { chronostest.Start(fake, "--kafka-addr", busy.Addr().String()) })
}

func TestOnlyAFailingTestGetsTheInfoLog(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		fake := new(fakeT)
		chronostest.Start(fake).Advance(14 * day)
		if fails {
			fake.Errorf("an assertion fails")
		}
		fake.end()
		if strings.Contains(fake.log, "INFO\tserving") != fails {
			t.Errorf("failed: %v, and the log is:\n%s", fails, fake.log)
		}
	}
}
