package main

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// deadBroker returns the address of a listener that closes every connection.
func deadBroker(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	// The goroutine ends when the cleanup closes the listener.
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_ = conn.Close()
		}
	}()
	return listener.Addr().String()
}

// expect runs a command line with additional environment variables, and checks its exit code and
// that its output contains want.
func expect(t *testing.T, env []string, line string, code int, want string) {
	t.Helper()
	cmd := command(t, strings.Fields(line)...)
	cmd.Env, cmd.Stdin = append(cmd.Env, env...), strings.NewReader("hello\n")
	if got, stdout, stderr := run(t, cmd); got != code || !strings.Contains(stdout+stderr, want) {
		t.Errorf("%v chronos %s: exit %d, want %d and %q\n%s%s", env, line, got, code, want, stdout, stderr)
	}
}

func TestOneAddressForAllCommands(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	serve := command(t, serveArgs(t.TempDir())...)
	serve.Env = append(serve.Env, "CHRONOS_BOOTSTRAP="+deadBroker(t), "CHRONOS_PROFILE=missing")
	r := startCommand(t, serve)
	defer r.stop(t, syscall.SIGTERM)
	list := deadBroker(t) + ",PLAINTEXT://" + r.kafka + ","
	env := []string{"CHRONOS_BOOTSTRAP=" + list}
	for _, c := range [][2]string{
		{"produce t", ""},
		{"consume t --until end", "hello"},
		{"topic list", "t"},
		{"group list", ""},
		{"txn list", ""},
		{"schedule put --topic t --id reminder --in 1h", "t-0"},
		{"schedule list", "reminder"},
		{"schedule cancel --topic t --id reminder", ""},
		{"share config g --config share.auto.offset.reset=earliest", ""},
		{"share list", ""},
		{"clock", ""},
		{"cluster status", "single node"},
	} {
		expect(t, nil, c[0]+" --bootstrap "+list, 0, c[1])
	}
	expect(t, env, "share work g t --count 1 -- printenv CHRONOS_BOOTSTRAP", 0, list)
	expect(t, env, "schedule put --topic t --id by-variable --in 1h", 0, "t-0")
	expect(t, nil, "schedule list --http http://"+r.http, 0, "by-variable")

	home := []string{"HOME=" + t.TempDir()}
	expect(t, home, "profile set up --bootstrap "+list, 0, "saved")
	expect(t, home, "profile set down --bootstrap "+deadBroker(t), 0, "saved")
	expect(t, home, "profile use down", 0, "down")
	expect(t, home, "schedule list --profile up", 0, "by-variable")
	expect(t, append(home, "CHRONOS_PROFILE=up"), "consume t --until end", 0, "hello")
	expect(t, home, "bench produce -n 10 --profile up", 0, "0 lost")
	expect(t, home, "profile delete down --dry-run -y", 0, "nothing was changed: --dry-run")
	expect(t, home, "profile delete down --dry-run -o json", 0, `"dry_run":true`)
	expect(t, home, "topic list", exitFailed, "(the address comes from profile down)")
	expect(t, home, "cluster recover", exitFailed, "found a quorum; give the HTTP address with --http")
	expect(t, home, "doctor", exitFailed, "give the HTTP address with --http")
}

func TestClockConcernsOneBroker(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	defer r.stop(t, syscall.SIGTERM)
	list := deadBroker(t) + "," + r.kafka
	for addrs, want := range map[string]string{
		list: "note: this is the clock of the broker at " + r.kafka + "\n", r.kafka: "",
	} {
		if code, _, stderr := run(t, command(t, "clock", "--bootstrap", addrs)); code != 0 || stderr != want {
			t.Errorf("clock --bootstrap %s: exit %d, %q; want %q", addrs, code, stderr, want)
		}
	}
	env := []string{"CHRONOS_BOOTSTRAP=" + list}
	expect(t, nil, "clock accept --bootstrap "+list, exitUsage, "name the broker")
	expect(t, env, "clock accept", exitUsage, "comes from CHRONOS_BOOTSTRAP")
	expect(t, env, "clock accept --bootstrap "+r.kafka, 0, "already trusted")
	expect(t, env, "clock accept --http "+r.http, 0, "already trusted")
	home := []string{"HOME=" + t.TempDir()}
	expect(t, home, "profile set one --bootstrap "+list+" --http "+r.http, 0, "saved")
	expect(t, home, "clock accept --profile one", 0, "already trusted")
}

func TestDoctorOnFilesIgnoresAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start(t, dir).stop(t, syscall.SIGTERM)
	cmd := command(t, "doctor", "--data-dir", dir)
	cmd.Env = append(cmd.Env, "CHRONOS_PROFILE=missing")
	if _, stdout, stderr := run(t, cmd); stdout == "" || strings.Contains(stderr, "profile") {
		t.Errorf("doctor printed no report:\n%s%s", stdout, stderr)
	}
	expect(t, nil, "doctor --data-dir "+dir+" --profile a", exitUsage, "cannot be used together")
}

func TestEveryRemoteCommandHasTheAddressFlags(t *testing.T) {
	t.Parallel()
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		has := func(name string) bool { return cmd.Flags().Lookup(name) != nil }
		// The relay has two clusters, and each of its flags takes addresses or a profile.
		if !has("chronos") && (has("http") || has("kafka") || has("bootstrap")) &&
			cmd.Parent().Name() != "profile" && (!has("bootstrap") || !has("profile")) {
			t.Errorf("%s lacks --bootstrap or --profile", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(newRoot())
}

// lateBroker returns the address of a listener that closes every connection until backend is set,
// and then forwards connections to that address.
func lateBroker(t *testing.T, backend *atomic.Pointer[string]) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	// The goroutine ends when the cleanup closes the listener, and each forward when a peer exits.
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if addr := backend.Load(); addr != nil {
				if server, err := net.Dial("tcp", *addr); err == nil {
					go forward(server, conn)
					go forward(conn, server)
					continue
				}
			}
			_ = conn.Close()
		}
	}()
	return listener.Addr().String()
}

// follow starts a command. The function await reads its standard output and error up to a line that
// contains want.
func follow(t *testing.T, args ...string) (await func(want string), cmd *exec.Cmd) {
	t.Helper()
	cmd = command(t, args...)
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(pipe)
	return func(want string) {
		t.Helper()
		var seen []string
		for lines.Scan() {
			if seen = append(seen, lines.Text()); strings.Contains(lines.Text(), want) {
				return
			}
		}
		t.Fatalf("%q ended without printing %q: %q", args, want, seen)
	}, cmd
}

func TestWaitAndWatchRetryDiscovery(t *testing.T) {
	t.Parallel()
	var backend atomic.Pointer[string]
	addr := lateBroker(t, &backend)
	awaitWait, wait := follow(t, "cluster", "wait", "--bootstrap", addr)
	awaitWatch, watch := follow(t, "cluster", "status", "--watch", "--bootstrap", addr)
	awaitWait("waiting: the server is not reachable yet at " + addr + "; the command waits up to 5m")
	awaitWatch("cannot find the HTTP API")

	r := start(t, t.TempDir())
	defer r.stop(t, syscall.SIGTERM)
	backend.Store(&r.kafka)
	awaitWait("the server is ready")
	awaitWatch("single node")
	if err := errors.Join(wait.Wait(), watch.Process.Signal(syscall.SIGTERM), watch.Wait()); err != nil {
		t.Error(err)
	}
}

func TestWaitAndWatchStopOnAUsageError(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"cluster wait", "cluster status --watch"} {
		expect(t, nil, line+" --profile missing", exitUsage, `there is no profile "missing"`)
		expect(t, []string{"CHRONOS_BOOTSTRAP=SSL://127.0.0.1:1"}, line, exitUsage, "CHRONOS_BOOTSTRAP")
	}
}
