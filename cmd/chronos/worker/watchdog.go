package worker

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// WatchdogName is the name under which a worker starts its own program a second time. The main
// function must call RunWatchdog if os.Args[0] is this name.
const WatchdogName = "chronos-job-watchdog"

// watchdog is a process that kills the running command when the worker cannot, because the worker
// was killed or is suspended. The zero value starts the process on first use.
type watchdog struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
}

// watchRequest is one line on the watchdog's standard input. It replaces the previous request.
type watchRequest struct {
	group   processGroup
	timeout time.Duration
}

// processGroup is the ID of a command's process group, or 0 for none.
type processGroup int

func (g processGroup) kill() {
	if g > 1 { // kill(2) treats 0 and -1 as the caller's group and as all processes.
		_ = syscall.Kill(-int(g), syscall.SIGKILL) // The group may just have ended.
	}
}

// watch makes the watchdog kill a process group after the timeout, or when the worker dies. It
// restarts the watchdog process if that has died.
func (d *watchdog) watch(group processGroup, timeout time.Duration) error {
	line := fmt.Appendf(nil, "%d %d\n", group, timeout)
	if d.cmd != nil {
		if _, err := d.pipe.Write(line); err == nil {
			return nil
		}
		d.stop()
	}
	err := d.start()
	if err == nil {
		_, err = d.pipe.Write(line)
	}
	if err != nil {
		return fmt.Errorf("starting the process %s: %w", WatchdogName, err)
	}
	return nil
}

// idle tells the watchdog that no command runs.
func (d *watchdog) idle() error { return d.watch(0, 0) }

func (d *watchdog) start() error {
	path, err := executablePath()
	if err != nil {
		return err
	}
	// In a session of its own, it survives signals to the worker's process group.
	cmd := &exec.Cmd{
		Path: path, Args: []string{WatchdogName}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if d.pipe, err = cmd.StdinPipe(); err != nil {
		return err
	}
	if err = cmd.Start(); err == nil {
		d.cmd = cmd
	}
	return err
}

// stop ends the watchdog process without killing the watched process group.
func (d *watchdog) stop() {
	if d.cmd != nil {
		_ = d.cmd.Process.Kill() // It may have died already.
		_ = d.cmd.Wait()         // This closes the pipe.
		d.cmd = nil
	}
}

// RunWatchdog is the main function of the watchdog process. It returns at the end of standard
// input, which the kernel closes however the worker dies.
func RunWatchdog() {
	// A service manager signals all processes, and the worker then still finishes its job.
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	requests := make(chan watchRequest)
	// The end of standard input stops this goroutine.
	go func() {
		defer close(requests)
		for in := bufio.NewReader(os.Stdin); ; {
			var o watchRequest
			if _, err := fmt.Fscanln(in, &o.group, &o.timeout); err != nil {
				return
			}
			requests <- o
		}
	}()
	for o := range requests {
		for o.group != 0 {
			o = o.enforce(requests)
		}
	}
}

// enforce returns the next request if it arrives before the timeout. Otherwise it kills the process
// group.
func (o watchRequest) enforce(requests <-chan watchRequest) watchRequest {
	timer := clock.Real().NewTimer(o.timeout)
	defer timer.Stop()
	select {
	case next, ok := <-requests:
		if ok {
			return next
		}
	case <-timer.C():
	}
	o.group.kill()
	return watchRequest{}
}
