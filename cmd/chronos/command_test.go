package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker/shell"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// asCommand is the environment variable that makes the test binary run as the chronos command.
// Tests can then check exit codes and signal handling without building a second binary.
const asCommand = "CHRONOS_TEST_AS_COMMAND"

func TestMain(m *testing.M) {
	if shell.RunHelper() { // share work starts its helper processes without the variable.
		return
	}
	switch os.Getenv(asCommand) {
	case "":
		testenv.Main(m)
	case "storage-failure":
		log, _ := newLog("info", "json")
		log.fail(fmt.Errorf("data directory ./data: fdatasync of segment 7:\n%w", syscall.EIO))
	case "in-the-past":
		fmt.Fprintln(os.Stderr, serveInThePast(os.Args[1], os.Args[2:]))
		os.Exit(exitFailed)
	default:
		main()
	}
}

// isSlowStop reports whether a stop has run into its timeout. Only a measured test can tell.
func isSlowStop(t *testing.T, took time.Duration) bool {
	return took > testenv.Limit(t, server.DrainTimeout)
}

// TestMeasuredStops requires that a server stops without waiting for its timeout, also after it had clients.
func TestMeasuredStops(t *testing.T) {
	seeds.Long(t)
	t.Run("idle", serveAndStop)
	t.Run("with records", runLogCommands)
}

// command prepares a chronos process that runs in its own empty directory and inherits no CHRONOS_
// variables.
func command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Cancel = func() error {
		if t.Context().Err() != nil { // The test has ended, and not hung.
			return cmd.Process.Kill()
		}
		return quit(cmd)
	}
	cmd.Dir = t.TempDir()
	cmd.Env = []string{asCommand + "=yes", "HOME=" + cmd.Dir, "PATH=" + os.Getenv("PATH")}
	if name := os.Getenv("CHRONOS_MUTANT"); name != "" { // See package mutants.
		cmd.Env = append(cmd.Env, "CHRONOS_MUTANT="+name)
	}
	return cmd
}

// quit ends a command, which prints its goroutines to its standard error.
func quit(cmd *exec.Cmd) error { return cmd.Process.Signal(syscall.SIGQUIT) }

// run runs cmd to completion and returns its exit code and output.
func run(t *testing.T, cmd *exec.Cmd) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errOut.String()
}

func TestUsageErrorsExitWithOneLine(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		args []string
		env  string
		want string
	}{
		"other tool":  {args: []string{"serve", "--port=x"}, want: "use --kafka-addr instead"},
		"flag":        {args: []string{"serve", "--datadir=x"}, want: "did you mean --data-dir?"},
		"value":       {args: []string{"serve", "--tick-ms=no"}, want: "want a whole number"},
		"environment": {args: []string{"serve"}, env: "CHRONOS_TICK=1", want: "did you mean CHRONOS_TICK_MS?"},
		"file":        {args: []string{"serve", "--config=no.yaml"}, want: "no.yaml"},
		"together": {
			args: []string{"serve", "--group-consumer-session-timeout=30s"},
			want: "--group-consumer-min-session-timeout (45s) must not exceed --group-consumer-session-timeout (30s)",
		},
		"command":   {args: []string{"server"}, want: `did you mean "serve"?`},
		"argument":  {args: []string{"serve", "9092"}, want: "takes no argument"},
		"root flag": {args: []string{"--hepl"}, want: "did you mean --help?"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := command(t, test.args...)
			if test.env != "" {
				cmd.Env = append(cmd.Env, test.env)
			}
			code, stdout, stderr := run(t, cmd)
			if code != exitUsage || stdout != "" || strings.Count(stderr, "\n") != 1 ||
				!strings.HasPrefix(stderr, "chronos: ") || !strings.Contains(stderr, test.want) {
				t.Errorf("exit %d, want %d and one line with %q\nstdout: %s\nstderr: %s",
					code, exitUsage, test.want, stdout, stderr)
			}
		})
	}
}

func TestHelpVersionCompletion(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ args, want string }{
		{"", "serve"},
		{"--help", "chronos-schedule-delay"},
		{"serve --help", "--fsync-mode batch|every_event|periodic"},
		{"version", "chronos " + version + ", "},
		{"completion bash", "bash completion"},
		{"completion fish", "fish completion"},
		{"__complete serve --fs", "--fsync-mode"},
		{"__complete backup p", "prune"},
		{"__complete restore /mn", ":0\n"}, // The shell completes the path.
	} {
		code, stdout, stderr := run(t, command(t, strings.Fields(test.args)...))
		if code != 0 || !strings.Contains(stdout, test.want) {
			t.Errorf("chronos %s: exit %d, no %q in\n%s%s", test.args, code, test.want, stdout, stderr)
		}
	}
}

func TestStorageFailureExitsAtOnceWithOneLine(t *testing.T) {
	t.Parallel()
	cmd := command(t)
	cmd.Env = append(cmd.Env, asCommand+"=storage-failure")
	code, _, stderr := run(t, cmd)
	if code != exitFailed || strings.Count(stderr, "\n") != 1 ||
		!strings.Contains(stderr, "data directory ./data") || !strings.Contains(stderr, "input/output error") {
		t.Errorf("exit %d, stderr %q", code, stderr)
	}
}

// serverProcess is a server started by a test, with the addresses from its banner.
type serverProcess struct {
	cmd         *exec.Cmd
	kafka, http string
	stdout      *bufio.Reader
	stderr      bytes.Buffer
	rest        chan string // receives the output after the banner's addresses when the server exits
}

var bannerAddresses = regexp.MustCompile(`Kafka clients: (\S+) [\s\S]*http://(\S+)/health`)

// start starts a server and waits for its banner.
func start(t *testing.T, dir string, args ...string) *serverProcess {
	t.Helper()
	return startCommand(t, command(t, serveArgs(dir, args...)...))
}

// serveArgs returns the arguments for a server that listens on free ports.
func serveArgs(dir string, args ...string) []string {
	args = append([]string{"serve", "--data-dir", dir}, args...)
	for _, flag := range []string{"--kafka-addr", "--http-addr"} {
		if !strings.Contains(strings.Join(args, " "), flag) {
			args = append(args, flag, "127.0.0.1:0")
		}
	}
	return args
}

// startCommand starts a prepared server command and waits for its banner.
func startCommand(t *testing.T, cmd *exec.Cmd) *serverProcess {
	t.Helper()
	r := spawnCommand(t, cmd)
	r.awaitBanner(t)
	return r
}

// spawnCommand starts a prepared server command without waiting for its banner.
func spawnCommand(t *testing.T, cmd *exec.Cmd) *serverProcess {
	t.Helper()
	r := &serverProcess{cmd: cmd, rest: make(chan string, 1)}
	if cmd.Stderr == nil {
		cmd.Stderr = &r.stderr
	}
	stdout, err := r.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Cancel = nil // A server lasts as long as its test, which may have many waits.
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	// The wait that has reached its bound may be older than the server.
	hasHung := func() bool { return t.Failed() && time.Since(began) > testenv.Patience/2 }
	context.AfterFunc(t.Context(), func() {
		if hasHung() {
			r.quit()
		} else {
			r.kill()
		}
	})
	t.Cleanup(func() {
		if hasHung() {
			_ = cmd.Wait() // The test may have waited already.
			t.Logf("server %s, run 1 of 1:\n%s", r.kafka, &r.stderr)
		}
	})
	r.stdout = bufio.NewReader(stdout)
	return r
}

func (r *serverProcess) kill() { _ = r.cmd.Process.Kill() } // It may already have exited.

func (r *serverProcess) quit() { _ = quit(r.cmd) } // It may already have exited.

func (r *serverProcess) awaitBanner(t *testing.T) {
	t.Helper()
	defer time.AfterFunc(testenv.Patience, r.quit).Stop()
	var text strings.Builder
	for {
		line, err := r.stdout.ReadString('\n')
		text.WriteString(line)
		if found := bannerAddresses.FindStringSubmatch(text.String()); found != nil {
			r.kafka, r.http = found[1], found[2]
			break
		}
		if err != nil {
			_ = r.cmd.Wait()
			t.Fatalf("no banner: %v\n%s%s", err, text.String(), r.stderr.String())
		}
	}
	// The goroutine ends when the server exits, and stop waits for it.
	go func() {
		rest, _ := io.ReadAll(r.stdout)
		r.rest <- string(rest)
	}()
}

// stop sends a signal and returns the exit code and the time that the server took to exit.
func (r *serverProcess) stop(t *testing.T, signal os.Signal) (code int, took time.Duration) {
	t.Helper()
	defer time.AfterFunc(testenv.Patience, r.quit).Stop()
	began := time.Now()
	if err := r.cmd.Process.Signal(signal); err != nil {
		t.Fatal(err)
	}
	<-r.rest
	_ = r.cmd.Wait() // The caller checks the exit code.
	return r.cmd.ProcessState.ExitCode(), time.Since(began)
}

func get(t *testing.T, url string) (code int, body string) {
	t.Helper()
	client := http.Client{Timeout: testenv.Patience}
	response, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(data)
}

func TestServeRespondsAndStops(t *testing.T) {
	t.Parallel()
	serveAndStop(t)
}

func serveAndStop(t *testing.T) {
	dir := t.TempDir() + "/made/by/serve"
	for _, signal := range []os.Signal{syscall.SIGTERM, os.Interrupt} { // Both runs use the same data directory.
		r := start(t, dir)
		if code, body := get(t, "http://"+r.http+"/health"); code != 200 || strings.TrimSpace(body) != "OK" {
			t.Errorf("/health: %d %q", code, body)
		}
		code, body := get(t, "http://"+r.http+"/metrics")
		for _, name := range []string{"chronos_partitions 0", "chronos_fsyncs_total", "go_goroutines", "process_open_fds"} {
			if code != 200 || !strings.Contains(body, "\n"+name) {
				t.Errorf("/metrics: %d, no %s", code, name)
			}
		}
		if code, _ := get(t, "http://"+r.http+"/"); code != 200 {
			t.Errorf("/: %d", code)
		}
		if code, body := get(t, "http://"+r.http+"/v1/openapi.yaml"); code != 200 || !strings.HasPrefix(body, "openapi:") {
			t.Errorf("/v1/openapi.yaml: %d", code)
		}
		code, body = get(t, "http://"+r.http+"/v1/schedules/count")
		if code != 200 || body != `{"pending":0,"partitions":[]}`+"\n" {
			t.Errorf("/v1/schedules/count: %d %s", code, body)
		}
		if code, took := r.stop(t, signal); code != 0 || isSlowStop(t, took) {
			t.Errorf("%v: exit %d after %v\n%s", signal, code, took, r.stderr.String())
		}
		if !strings.Contains(r.stderr.String(), `"msg":"stopped"`) {
			t.Errorf("no JSON log line reports that the server stopped:\n%s", r.stderr.String())
		}
	}
}

func TestSecondStartNamesLockHolder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := start(t, dir)
	for name, httpAddr := range map[string]string{
		"other addresses": "127.0.0.1:0",
		"same addresses":  r.http, // The lock holder is more useful to report than the address in use.
	} {
		code, _, stderr := run(t, command(t, "serve", "--data-dir", dir,
			"--kafka-addr", r.kafka, "--http-addr", httpAddr))
		lines := strings.Split(strings.TrimSpace(stderr), "\n")
		last := lines[len(lines)-1]
		if code != exitFailed || !strings.Contains(last, strconv.Itoa(r.cmd.Process.Pid)) ||
			!strings.Contains(last, dir) {
			t.Errorf("%s: exit %d, want process %d named in %q", name, code, r.cmd.Process.Pid, last)
		}
	}
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the first server exited with %d after the second start attempt\n%s", code, r.stderr.String())
	}
}

func TestAddressInUse(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	for flag, args := range map[string][]string{
		"--kafka-addr": {"--kafka-addr", r.kafka, "--http-addr", "127.0.0.1:0"},
		"--http-addr":  {"--kafka-addr", "127.0.0.1:0", "--http-addr", r.http},
	} {
		code, _, stderr := run(t, command(t, append([]string{"serve", "--data-dir", "d"}, args...)...))
		if code != exitFailed || !strings.Contains(stderr, "address already in use; choose another address with "+flag) {
			t.Errorf("%s: exit %d\n%s", flag, code, stderr)
		}
	}
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit %d\n%s", code, r.stderr.String())
	}
}

// TestLogFlags checks that --log-level filters log lines and that --log-format selects their
// encoding.
func TestLogFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--log-level=info --log-format=console": "\tINFO\t",
		"--log-level=info --log-format=json":    `{"level":"info"`,
		"--log-level=warn":                      "",
	} {
		r := start(t, filepath.Join(t.TempDir(), "data"), strings.Fields(args)...)
		code, _ := r.stop(t, syscall.SIGTERM)
		if got := r.stderr.String(); code != 0 || !strings.Contains(got, want) || (want == "") != (got == "") {
			t.Errorf("%s: exit %d, want a log with %q (no log if that is empty), got:\n%s", args, code, want, got)
		}
	}
}
