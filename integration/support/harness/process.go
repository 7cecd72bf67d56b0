package harness

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// A program that does not respond to one health probe gets another, on a new connection.
const (
	healthEvery   = 5 * time.Millisecond
	healthTimeout = 2 * time.Second
)

// ErrExited means that a server exited unexpectedly.
var ErrExited = errors.New("the server exited")

// Launch describes how to start a process that serves /health.
type Launch struct {
	Binary    string   // path of the program
	Args      []string // all arguments after the program name
	HTTPAddr  string   // host:port that serves /health
	Env       []string // added to the environment of the caller
	AnyHealth bool     // accept any 200, for programs other than chronos
	// Ready, if set, replaces the /health probe.
	Ready    func() error
	StopCode int // expected exit code after SIGTERM

	transport  http.RoundTripper // nil for plain HTTP
	isReleased bool              // Binary is an earlier release
}

// Process is a running program in its own process group. It is not safe for concurrent use.
type Process struct {
	launch  Launch
	cmd     *exec.Cmd
	logs    *logBuffer
	exited  chan struct{} // closed once the process is reaped
	started time.Time
	ready   time.Duration

	isStopping atomic.Bool // Stop has been called
}

// Start runs the program and waits until it is ready. On an error the program is killed.
func (l Launch) Start() (*Process, error) {
	p, err := l.Spawn()
	if err == nil {
		err = p.AwaitReady()
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Spawn starts the program without waiting for it to become ready.
func (l Launch) Spawn() (*Process, error) {
	p := &Process{launch: l, logs: &logBuffer{}, exited: make(chan struct{})}
	p.cmd = exec.Command(l.Binary, withLastFlags(l.Args)...)
	p.cmd.SysProcAttr = NewGroup()
	p.cmd.Env = append(os.Environ(), l.Env...)
	p.cmd.Stdout, p.cmd.Stderr = p.logs, p.logs
	p.started = time.Now()
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", l.Binary, err)
	}
	// The process ends this goroutine by exiting; Kill and Stop wait for it through exited.
	go func() {
		_ = p.cmd.Wait() // the exit state stays in ProcessState
		close(p.exited)
	}()
	return p, nil
}

// AwaitReady waits until the health probe succeeds. On an error the program is killed.
func (p *Process) AwaitReady() error {
	if err := p.awaitHealth(p.started.Add(testenv.Patience)); err != nil {
		return fmt.Errorf("%s %s: %w\n%s%s",
			p.launch.Binary, strings.Join(p.launch.Args, " "), err, p.logs, p.Quit())
	}
	p.ready = time.Since(p.started)
	return nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// ReadyAfter returns the time from the program's start until the health probe succeeded.
func (p *Process) ReadyAfter() time.Duration { return p.ready }

// Logs returns the tail of the program's output.
func (p *Process) Logs() string { return p.logs.String() }

// Exited returns a channel that is closed once the program has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// ExitCode returns the code with which the program has ended; -1 when a signal ended it.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }

// Kill sends SIGKILL to the process group and waits until the program has exited.
func (p *Process) Kill() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // it may have exited already
	<-p.exited
}

// Freeze sends SIGSTOP, and waits until all threads have stopped.
func (p *Process) Freeze() error {
	if err := p.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return fmt.Errorf("send SIGSTOP: %w", err)
	}
	return Eventually(testenv.Patience, func() error { return checkStopped(p.Pid()) })
}

// Stop sends SIGTERM and waits for the program to exit with its StopCode.
func (p *Process) Stop() error {
	select {
	case <-p.exited:
		return fmt.Errorf("%w before it was stopped: %s\n%s", ErrExited, p.cmd.ProcessState, p.logs)
	default:
	}
	p.isStopping.Store(true)
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("send SIGTERM: %w", err)
	}
	select {
	case <-p.exited:
	case <-time.After(testenv.Patience):
		return fmt.Errorf("still running %s after SIGTERM\n%s%s", testenv.Patience, p.logs, p.Quit())
	}
	if code := p.cmd.ProcessState.ExitCode(); code != p.launch.StopCode {
		return fmt.Errorf("exit after SIGTERM: %s, want code %d\n%s", p.cmd.ProcessState,
			p.launch.StopCode, p.logs)
	}
	return nil
}

// awaitHealth polls until the program is healthy or exits, or the deadline passes.
func (p *Process) awaitHealth(deadline time.Time) error {
	client := p.launch.client(healthTimeout)
	defer client.CloseIdleConnections()
	last := errors.New("no health probe was sent")
	for time.Now().Before(deadline) {
		select {
		case <-p.exited:
			return fmt.Errorf("%w before it was ready: %s", ErrExited, p.cmd.ProcessState)
		case <-time.After(healthEvery):
		}
		if last = p.probeHealth(client); last == nil {
			return nil
		}
	}
	return fmt.Errorf("not ready after %s: %w", testenv.Patience, last)
}

func (p *Process) probeHealth(client *http.Client) error {
	if p.launch.Ready != nil {
		return p.launch.Ready()
	}
	code, body, err := get(client, "http://"+p.launch.HTTPAddr+"/health")
	if err != nil {
		return err
	}
	if code != http.StatusOK {
		return fmt.Errorf("/health returned %d %q", code, body)
	}
	// Check only the first line. The server may be degraded on purpose, or by a nearly full disk on
	// the test machine.
	word, _, _ := strings.Cut(body, "\n")
	if !p.launch.AnyHealth && word != "OK" {
		return fmt.Errorf("/health returned 200 with %q, want OK", body)
	}
	return nil
}

// directClient ignores the environment's proxy, which would otherwise be used for the brokers of a
// Network.
func directClient(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{}}
}

// client returns an HTTP client for the program's /health and /metrics.
func (l Launch) client(timeout time.Duration) *http.Client {
	client := directClient(timeout)
	if l.transport != nil {
		client.Transport = l.transport
	}
	return client
}

// get reads one small page.
func get(client *http.Client, url string) (int, string, error) {
	const pageBytesMax = 16 << 20
	resp, err := client.Get(url)
	if err != nil {
		return 0, "", fmt.Errorf("get %s: %w", url, err)
	}
	defer func() { _ = resp.Body.Close() }() // a close error does not affect the result
	body, err := io.ReadAll(io.LimitReader(resp.Body, pageBytesMax))
	if err != nil {
		return 0, "", fmt.Errorf("read %s: %w", url, err)
	}
	return resp.StatusCode, string(body), nil
}
