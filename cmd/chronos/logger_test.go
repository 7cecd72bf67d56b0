package main

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// fullPipe returns the writing end of a pipe that is full, and that nothing reads.
func fullPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	raw, err := w.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			for _, size := range []int{4096, 1} {
				for n := size; n > 0; {
					n, _ = syscall.Write(int(fd), make([]byte, size)) // The end is EAGAIN.
				}
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestABlockedLogStopsNoServer(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cmd := command(t, serveArgs(t.TempDir(), "--log-level=debug")...)
	cmd.Stderr = fullPipe(t)
	r := startCommand(t, cmd)
	s := queueSessionOf(t, r)
	s.expect("queue create mails --partitions 1")
	s.enqueue("mails", []string{"job"})
	s.await("GET /health/details", "log_output")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit %d", code)
	}
}

func TestABlockedLogStopsNoWorker(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	r := start(t, t.TempDir())
	defer r.stop(t, syscall.SIGTERM)
	s := queueSessionOf(t, r)
	s.expect("queue create mails --partitions 1")
	s.enqueue("mails", []string{"first", "second"})
	cmd := command(t, "queue", "work", "mails", "--bootstrap", r.kafka, "--count", "2", "--", "false")
	cmd.Stderr = fullPipe(t)
	if err := cmd.Run(); err != nil {
		t.Errorf("a worker that logs its failed jobs: %v", err)
	}
}

func TestABlockedLogStopsNoExit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	failedStart := command(t, serveArgs(t.TempDir(), "--http-addr", taken.Addr().String())...)
	failedDisk := command(t)
	failedDisk.Env = append(failedDisk.Env, asCommand+"=storage-failure")
	failedStart.Stderr, failedDisk.Stderr = fullPipe(t), fullPipe(t)
	_, _ = failedStart.Run(), failedDisk.Run()
	if a, b := failedStart.ProcessState.ExitCode(), failedDisk.ProcessState.ExitCode(); a != exitFailed || b != a {
		t.Errorf("exit %d after a failed start, and %d after a storage failure", a, b)
	}
}

func TestLogLevelCommand(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	r := start(t, t.TempDir(), "--log-level=error")
	for _, step := range []struct {
		args string
		code int
		want string
	}{
		{"", 0, "1       error  -"},
		{"Debug --logger API,groups", 0, "1       error  api=debug,groups=debug"},
		{"-o json", 0, `"groups":"debug"`},
		{"debug --logger kafka.server", exitFailed, "the loggers are root, api"},
		{"debug --broker 2", exitFailed, "there is no broker 2; the brokers are 1"},
		{"loud", exitUsage, "want debug, info, warn or error"},
		{"--logger api", exitUsage, "needs a level"},
		{"error --broker 1", 0, "1       error  -"},
	} {
		args := strings.Fields("cluster log-level --bootstrap " + r.kafka + " " + step.args)
		code, stdout, stderr := run(t, command(t, args...))
		if code != step.code || !strings.Contains(stdout+stderr, step.want) {
			t.Errorf("%+v: exit %d\n%s%s", step, code, stdout, stderr)
		}
		if step.args == "-o json" {
			queueSessionOf(t, r).await("GET /health/details", "api=DEBUG")
		}
	}
	r.stop(t, syscall.SIGTERM)
	log := r.stderr.String()
	if strings.Count(log, "log level changed") != 2 || !strings.Contains(log, `"debug"`) || strings.Contains(log, "stopped") {
		t.Errorf("the log is:\n%s", log)
	}
}
