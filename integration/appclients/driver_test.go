package appclients

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A driver is a program in testdata that makes one call of its library. It has these commands:
//
//	declare ATTEMPTS
//	add KEY [ID DELAY_SECONDS]        adds {"to": KEY}
//	cron ID EXPRESSION
//	cancel ID
//	get ID                            prints the state, or none
//	drain                             prints the count
//	work CONCURRENCY GRACE_SECONDS    works until SIGTERM
//
// Its settings are DRIVER_URLS, DRIVER_QUEUE, DRIVER_TIMEOUT in seconds, DRIVER_USER, DRIVER_PASSWORD and DRIVER_CA.
// It prints an error of the library as "Class: message" to standard error, and exits with 1.
//
// The handler of work connects to DRIVER_HANDLER, and sends "KEY ATTEMPT\n". It then reads one of the verdicts
// complete, fail, final and defer. If its job is told to stop, it closes the connection and returns normally.

// subject is a kind of worker.
type subject struct {
	name   string
	client *Client // nil for chronos queue work
	driver string
	env    []string
}

var subjects = []subject{
	{name: "node", client: Node, driver: "testdata/driver.mjs"},
	{name: "python", client: Python, driver: "testdata/driver.py"},
	{name: "python-async", client: Python, driver: "testdata/driver.py", env: []string{"DRIVER_ASYNC=1"}},
	{name: "command"},
}

// shellHandler is the handler of chronos queue work, which kills it to stop its job.
const shellHandler = `exec 3<>"/dev/tcp/${DRIVER_HANDLER/://}"
echo "$CHRONOS_JOB_KEY $CHRONOS_JOB_DELIVERY" >&3
read -r verdict <&3
case $verdict in
fail) echo the mailbox is full; exit 1 ;;
final) echo the mailbox is full; exit 65 ;;
defer) exit 75 ;;
esac`

func (s *stage) driverCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := s.client.Command(ctx, s.t, s.driver, args...)
	cmd.Env = append(cmd.Env, s.env...)
	return cmd
}

// try runs the driver with more settings.
func (s *stage) try(env []string, args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitMax)
	defer cancel()
	var warnings bytes.Buffer
	cmd := s.driverCommand(ctx, args...)
	cmd.Env, cmd.Stderr = append(cmd.Env, env...), &warnings
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), strings.TrimSpace(warnings.String()), err
}

// call runs the driver, which must succeed and print want.
func (s *stage) call(want string, args ...string) {
	s.t.Helper()
	if got, stderr, err := s.try(nil, args...); err != nil || got != want {
		s.t.Fatalf("%q printed %q, want %q: %v\n%s", args, got, want, err, stderr)
	}
}

type worker struct {
	*stage
	cmd  *exec.Cmd
	exit chan error
	log  string // the file with its output
}

// work starts the subject's worker. Only a library has a grace period.
func (s *stage) work(concurrency int, grace time.Duration) worker {
	s.t.Helper()
	var cmd *exec.Cmd
	if s.client != nil {
		cmd = s.driverCommand(s.t.Context(), "work", strconv.Itoa(concurrency), fmt.Sprint(grace.Seconds()))
	} else {
		cmd = s.chronosCommand("queue", "work", queue, "--concurrency", strconv.Itoa(concurrency),
			"--defer-exit-code", "75", "--defer-for", "100ms", "--", "bash", "-c", shellHandler)
	}
	w := worker{stage: s, cmd: cmd, exit: make(chan error, 1), log: filepath.Join(s.t.TempDir(), "log")}
	log, err := os.Create(w.log)
	s.must(err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	s.must(cmd.Start())
	go func() { w.exit <- cmd.Wait(); close(w.exit) }() // The end of the test kills the worker.
	s.t.Cleanup(func() {
		<-w.exit
		s.t.Logf("the worker printed:\n%s", w.output())
	})
	return w
}

func (w worker) output() string {
	text, err := os.ReadFile(w.log)
	w.must(err)
	return string(text)
}

// awaitOutput waits for a warning.
func (w worker) awaitOutput(part string) {
	w.t.Helper()
	w.must(harness.Eventually(waitMax, func() error {
		if !strings.Contains(w.output(), part) {
			return fmt.Errorf("the worker has not printed %q", part)
		}
		return nil
	}))
}

func (w worker) signal(signal syscall.Signal) { w.must(w.cmd.Process.Signal(signal)) }

// awaitExit requires exit code 0.
func (w worker) awaitExit() {
	w.t.Helper()
	select {
	case err := <-w.exit:
		w.must(err)
	case <-time.After(waitMax):
		w.t.Fatal("the worker has not exited")
	}
}

// run is a running handler.
type run struct {
	*stage
	conn net.Conn
	key  string
}

// next waits for the start of a handler.
func (s *stage) next() (r run, attempt int) {
	s.t.Helper()
	s.must(s.handlers.SetDeadline(time.Now().Add(waitMax)))
	conn, err := s.handlers.Accept()
	if err != nil {
		s.t.Fatalf("no job has started: %v", err)
	}
	s.t.Cleanup(func() { conn.Close() })
	r = run{stage: s, conn: conn}
	s.must(conn.SetReadDeadline(time.Now().Add(waitMax)))
	_, err = fmt.Fscanln(bufio.NewReader(conn), &r.key, &attempt)
	s.must(err)
	return r, attempt
}

// expect waits for the start of a handler, which must have this attempt of this job.
func (s *stage) expect(key string, attempt int) run {
	s.t.Helper()
	r, got := s.next()
	if r.key != key || got != attempt {
		s.t.Fatalf("attempt %d of %s has started, want attempt %d of %s", got, r.key, attempt, key)
	}
	return r
}

func (r run) end(verdict string) {
	r.t.Helper()
	_, err := fmt.Fprintln(r.conn, verdict)
	r.must(err)
}

func (r run) awaitStop() {
	r.t.Helper()
	r.must(r.conn.SetReadDeadline(time.Now().Add(waitMax)))
	if _, err := r.conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		r.t.Fatalf("the handler of %s was not stopped: %v", r.key, err)
	}
}
