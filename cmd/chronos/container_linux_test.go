package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// startAsProcess1 starts a worker for one job of mails in a new PID namespace. It returns the lines of the
// worker and its job.
func (s queueSession) startAsProcess1(script string) (*exec.Cmd, *bufio.Reader) {
	t := s.T
	t.Helper()
	s.enqueue("mails", []string{"job"})
	cmd := command(t, "queue", "work", "mails", "-n", "1", "--bootstrap", s.Addr, "--", "sh", "-c", script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Setpgid: true}
	lines, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); os.IsPermission(err) {
		t.Skip("a PID namespace needs root")
	} else if err != nil {
		t.Fatal(err)
	}
	return cmd, bufio.NewReader(lines)
}

func TestAWorkerAsProcess1CollectsOrphansAndStopsInOrder(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s, gate := newQueueSession(t), filepath.Join(t.TempDir(), "gate")
	s.expect("queue create mails --partitions 1")
	// kill -0 also finds a zombie.
	cmd, lines := s.startAsProcess1(`orphan=$(sleep 1000 >/dev/null 2>&1 & echo $!); kill $orphan
		while kill -0 $orphan 2>/dev/null; do sleep 0.01; done; echo collected
		until [ -e '` + gate + `' ]; do sleep 0.01; done; echo finished`)
	await := func(want string) {
		t.Helper()
		for seen := ""; !strings.Contains(seen, want); {
			line, err := lines.ReadString('\n')
			seen += line
			if err != nil {
				t.Fatalf("no %q in: %s", want, seen)
			}
		}
	}
	await("collected")
	// Like Ctrl-C, this signals the whole group. It must count once.
	if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	await("stopping after this job")
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	await("finished")
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestAWorkerAsProcess1KeepsItsExitCode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for script, want := range map[string]int{"exit 127": exitFailed, "kill -9 $PPID": 128 + 9} {
		s := newQueueSession(t)
		s.expect("queue create mails --partitions 1")
		cmd, lines := s.startAsProcess1(script)
		text, _ := io.ReadAll(lines)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("%s: %v, want exit code %d\n%s", script, err, want, text)
		}
	}
}
