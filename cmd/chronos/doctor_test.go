package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestDoctor runs chronos doctor against healthy and unhealthy servers and data directories.
func TestDoctor(t *testing.T) {
	t.Parallel()
	dir, r := startWithRecords(t)
	doctor := func(args ...string) (code int, stdout, stderr string) {
		t.Helper()
		return run(t, command(t, append([]string{"doctor"}, args...)...))
	}
	if code, out, errs := doctor("--http", r.http); code != 0 || out != "all is well\n" || errs != "" {
		t.Errorf("healthy server: exit %d\n%s%s", code, out, errs)
	}
	if code, out, errs := doctor("--data-dir", dir); code != 0 || !strings.Contains(errs, "note: process ") {
		t.Errorf("files in use: exit %d\n%s%s", code, out, errs)
	}
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit %d\n%s", code, r.stderr.String())
	}
	if code, _, errs := doctor("--http", r.http); code != exitFailed || !strings.Contains(errs, "doctor --data-dir") {
		t.Errorf("no server: exit %d\n%s", code, errs)
	}
	if code, out, errs := doctor("--data-dir", dir); code != 0 || out != "all is well\n" || errs != "" {
		t.Errorf("intact files: exit %d\n%s%s", code, out, errs)
	}
	if err := os.WriteFile(filepath.Join(dir, "index", "999999.sst"), make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := doctor("--data-dir", dir); code != 0 || !strings.Contains(out, "999999.sst: the file is unfinished") {
		t.Errorf("after a power cut: exit %d\n%s%s", code, out, errs)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "topics", "*", "*.log"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("no segments: %v", err)
	}
	data, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	data[70] ^= 1
	if err := os.WriteFile(segments[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errs := doctor("--data-dir", dir)
	if code != exitFailed || !strings.HasPrefix(out, "failing: damage: "+segments[0]) ||
		errs != "chronos: problems were found\n" {
		t.Errorf("corrupt file: exit %d\n%s%s", code, out, errs)
	}
	code, _, errs = doctor("--data-dir", dir, "--http", r.http)
	if code != exitUsage {
		t.Errorf("--data-dir with --http: exit %d\n%s", code, errs)
	}
	if code, _, errs := doctor("--data-dir", filepath.Join(dir, "nowhere")); code != exitFailed {
		t.Errorf("no such directory: exit %d\n%s", code, errs)
	}
}

// TestDoctorReportsServerConditions runs chronos doctor against a server that has too little
// memory.
func TestDoctorReportsServerConditions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cmd := command(t, serveArgs(t.TempDir())...)
	cmd.Env = append(cmd.Env, "GOMEMLIMIT=4MiB")
	r := startCommand(t, cmd)
	defer r.stop(t, syscall.SIGTERM)
	code, out, _ := run(t, command(t, "doctor", "--http", r.http))
	if code != exitFailed || !strings.HasPrefix(out, "failing: go_memory: ") ||
		!strings.Contains(out, "raise GOMEMLIMIT") {
		t.Errorf("exit %d\n%s", code, out)
	}
	code, out, _ = run(t, command(t, "doctor", "--http", r.http, "-o", "json"))
	var details health.Details
	if err := json.Unmarshal([]byte(out), &details); err != nil || code != exitFailed ||
		details.Status != health.StatusDegraded || details.Conditions[0].Name != "go_memory" {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
}

// TestLowGOMEMLIMITIsReported gives a server less memory than it needs when idle. The server runs,
// but garbage collection uses much of the CPU, so the log and /health must give the reason.
func TestLowGOMEMLIMITIsReported(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cmd := command(t, serveArgs(t.TempDir())...)
	cmd.Env = append(cmd.Env, "GOMEMLIMIT=4MiB")
	r := startCommand(t, cmd)
	code, body := get(t, "http://"+r.http+"/health")
	r.stop(t, syscall.SIGTERM)
	if want := "of GOMEMLIMIT are in use"; code != 200 || !strings.Contains(body, want) ||
		!strings.Contains(r.stderr.String(), want) {
		t.Errorf("/health: %d %q\n%s", code, body, r.stderr.String())
	}
}
