package harness

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Injection is an strace process that injects faults into another process's system calls.
type Injection struct {
	cmd   *exec.Cmd
	trace string        // path of strace's output file
	ended chan struct{} // closed once strace is reaped
}

// NeedStrace skips or fails the test where strace is missing.
func NeedStrace(tb testing.TB) {
	tb.Helper()
	if _, err := exec.LookPath("strace"); err != nil {
		Missing(tb, "strace is not installed; apt-get install strace")
	}
}

// Inject attaches strace to a process and returns once it is attached. expression is an argument
// for strace's -e inject option, such as "fdatasync:error=EIO". A non-empty path restricts the
// faults to that file. The injection lasts until the process exits, End is called, or the test
// ends.
func Inject(tb testing.TB, pid int, path, expression string) *Injection {
	tb.Helper()
	calls, _, _ := strings.Cut(expression, ":")
	in := &Injection{
		trace: filepath.Join(tb.TempDir(), "trace"), ended: make(chan struct{}),
	}
	args := []string{
		"-f", "-ttt", "-o", in.trace, "-p", strconv.Itoa(pid),
		"-e", "trace=" + calls, "-e", "inject=" + expression,
	}
	if path != "" {
		args = append(args, "-P", path)
	}
	in.cmd = exec.Command("strace", args...)
	in.cmd.SysProcAttr = NewGroup()
	stderr, err := in.cmd.StderrPipe()
	if err == nil {
		err = in.cmd.Start()
	}
	if err != nil {
		tb.Fatalf("start strace: %v", err)
	}
	attached := make(chan string, 1)
	// The end of strace ends this goroutine; End waits for it through ended.
	go in.monitor(stderr, attached)
	tb.Cleanup(in.End)
	select {
	case line := <-attached:
		if !strings.Contains(line, " attached") {
			Missing(tb, "strace cannot attach to a process: %s", line)
		}
	case <-time.After(testenv.Patience):
		tb.Fatalf("strace is not attached after %s", testenv.Patience)
	}
	return in
}

// monitor drains strace's stderr, sends the first line to attached, and reaps the process.
func (in *Injection) monitor(stderr io.Reader, attached chan<- string) {
	lines := bufio.NewScanner(stderr)
	for first := true; lines.Scan(); first = false {
		if first {
			attached <- lines.Text()
		}
	}
	_ = in.cmd.Wait() // strace's exit status is irrelevant
	close(in.ended)
}

// End detaches strace and waits until it has exited.
func (in *Injection) End() {
	_ = in.cmd.Process.Signal(syscall.SIGINT) // it may have exited already
	<-in.ended
}

// injectedMark is how strace marks a call with an injected fault.
const injectedMark = "(INJECTED)"

// First returns the time of the first injected fault, and whether the trace has one yet. strace
// records a call when the call returns.
func (in *Injection) First() (time.Time, bool, error) {
	raw, err := os.ReadFile(in.trace)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return time.Time{}, false, fmt.Errorf("read the trace: %w", err)
	}
	for line := range bytes.Lines(raw) {
		fields := strings.Fields(string(line)) // thread, seconds, call
		if !bytes.Contains(line, []byte(injectedMark)) || len(fields) < 3 {
			continue
		}
		seconds, err := strconv.ParseFloat(fields[1], 64)
		if err != nil {
			return time.Time{}, false, fmt.Errorf("trace line %q: %w", line, err)
		}
		return time.UnixMicro(int64(seconds * 1e6)), true, nil
	}
	return time.Time{}, false, nil
}
