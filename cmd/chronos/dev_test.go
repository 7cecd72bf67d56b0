package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// wantOutput runs a command and checks its exit code and that its output matches a pattern.
func wantOutput(t *testing.T, wantCode int, pattern string, args ...string) string {
	t.Helper()
	code, stdout, stderr := run(t, command(t, args...))
	if code != wantCode || !regexp.MustCompile(pattern).MatchString(stdout+stderr) {
		t.Errorf("%q: exit %d, want %d and %q\n%s%s", args, code, wantCode, pattern, stdout, stderr)
	}
	return stdout
}

func TestDevServerAdvancesItsClockAndKeepsNoData(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	cmd := command(t, "serve", "--dev", "--kafka-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0")
	cmd.Env = append(cmd.Env, "TMPDIR="+temp, "CHRONOS_DATA_DIR="+filepath.Join(temp, "overridden"))
	s := startCommand(t, cmd)
	web := "--http=" + s.http

	wantOutput(t, 0, `^advanced the clock by 14d to \S+Z\n$`, "clock", "advance", "14d", web)
	wantOutput(t, exitUsage, `is negative`, "clock", "advance", web, "--", "-1h")
	wantOutput(t, exitUsage, `is not a duration`, "clock", "advance", "soon", web)
	wantOutput(t, exitUsage, `takes one duration`, "clock", "advance", web)
	wantOutput(t, exitFailed, `more than 36500d ahead`, "clock", "advance", "1000000h", web)
	for _, body := range []string{`{}`, `{"by":"-1h"}`, `{"by":14}`, `{"by":"1000000h"}`, `{"to":"1h"}`} {
		response, err := http.Post("http://"+s.http+"/v1/clock/advance", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(response.Body)
		if _ = response.Body.Close(); response.StatusCode != http.StatusBadRequest {
			t.Errorf("%s: %s %s", body, response.Status, text)
		}
	}
	wantOutput(t, 0, `advanced +14d \(--dev\)`, "clock", web)
	var state httpapi.ClockResponse
	err := json.Unmarshal([]byte(wantOutput(t, 0, `"dev"`, "clock", "-o", "json", web)), &state)
	if ahead := time.Until(state.NowMs.Time()).Round(time.Hour); err != nil || ahead != 14*24*time.Hour || state.Held {
		t.Errorf("the clock is %v ahead: %+v, %v", ahead, state, err)
	}

	if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if banner := <-s.rest; !strings.Contains(banner, "data is not kept") {
		t.Errorf("the banner ends with %q", banner)
	}
	if err := s.cmd.Wait(); err != nil {
		t.Errorf("%v\n%s", err, s.stderr.String())
	}
	for _, dir := range []string{temp, cmd.Dir} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s still has %v, %v", dir, left, err)
		}
	}
}

func TestDevIsRefusedWithDataDirOrClusterFlags(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--data-dir=data", "--peer-addr=127.0.0.1:0", "--join=127.0.0.1:1", "--weight=5"} {
		name, _, _ := strings.Cut(flag, "=")
		wantOutput(t, exitUsage, "remove either --dev or "+name, "serve", "--dev", flag)
	}
}

func TestAdvanceIsRefusedWithoutDev(t *testing.T) {
	t.Parallel()
	s := start(t, t.TempDir())
	defer s.stop(t, syscall.SIGTERM)
	wantOutput(t, exitFailed, "chronos serve --dev", "clock", "advance", "14d", "--http", s.http)
}

func TestRelativeTimesFollowAnAdvance(t *testing.T) {
	t.Parallel()
	cmd := command(t, "serve", "--dev", "--kafka-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0")
	cmd.Env = append(cmd.Env, "TMPDIR="+t.TempDir())
	s := startCommand(t, cmd)
	defer s.stop(t, syscall.SIGTERM)
	env := []string{"CHRONOS_BOOTSTRAP=" + s.kafka}
	tomorrow := time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339)
	expect(t, env, "clock advance 14d", 0, "advanced")
	expect(t, env, "produce past --at "+tomorrow, 0, "(13d ago)")
	expect(t, env, "schedule put -t past --at "+tomorrow, 0, ", 13d ago")
	expect(t, env, "produce orders --in 60h10m", 0, "(in 2d12h)")

	var one httpapi.Schedule
	listed := wantOutput(t, 0, "position", "schedule", "list", "-t", "orders", "-o", "json", "--http", s.http)
	if err := json.Unmarshal([]byte(listed), &one); err != nil {
		t.Fatal(err)
	}
	expect(t, env, "schedule list -t orders", 0, "Z  2d12h ")
	expect(t, env, "schedule count -t orders", 0, "Z  2d")
	expect(t, env, "schedule get orders 0 "+one.Position, 0, "Z, in 2d12h\n")
	expect(t, env, "schedule cancel -t orders --dry-run", 0, "Z  2d12h ")
}
