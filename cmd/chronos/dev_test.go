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
	for _, flag := range []string{"--data-dir=data", "--peer-addr=127.0.0.1:0", "--join=127.0.0.1:1", "--weight=5"} {
		name, _, _ := strings.Cut(flag, "=")
		wantOutput(t, exitUsage, "remove either --dev or "+name, "serve", "--dev", flag)
	}
}

func TestAdvanceIsRefusedWithoutDev(t *testing.T) {
	s := start(t, t.TempDir())
	defer s.stop(t, syscall.SIGTERM)
	wantOutput(t, exitFailed, "chronos serve --dev", "clock", "advance", "14d", "--http", s.http)
}
