package shell

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

// processGroup is the ID of a command's process group.
type processGroup int

func (g processGroup) kill() {
	if g > 1 { // kill(2) treats 0 and -1 as the caller's group and as all processes.
		_ = syscall.Kill(-int(g), syscall.SIGKILL) // The group may just have ended.
	}
}

// unwatch is the timeout that makes the watchdog forget a process group.
const unwatch time.Duration = -1

// watchdog is a process that kills the running commands when the worker cannot, because the worker
// was killed or is suspended. Each line of its input has a process group and a timeout, and
// replaces the previous line for that group.
type watchdog struct {
	clock clock.Clock

	mu        lockorder.Mutex[lockorder.Leaf]
	deadlines map[processGroup]time.Duration // on the Clock.Elapsed scale
	cmd       *exec.Cmd                      // nil if the process is not running
	pipe      io.WriteCloser
}

func startWatchdog(c clock.Clock) (*watchdog, error) {
	d := &watchdog{clock: c, deadlines: map[processGroup]time.Duration{}}
	return d, d.restartLocked()
}

// watch makes the watchdog kill a process group at the deadline, or when the worker dies. It
// restarts the watchdog process if that has died.
func (d *watchdog) watch(group processGroup, deadline time.Duration) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deadlines[group] = deadline
	if d.cmd != nil && d.sendLocked(group) == nil {
		return nil
	}
	return d.restartLocked()
}

// forget tells the watchdog that a command has ended.
func (d *watchdog) forget(group processGroup) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.deadlines, group)
	if d.cmd != nil {
		_ = d.sendLocked(group) // A dead watchdog kills nothing, and the next watch replaces it.
	}
}

func (d *watchdog) sendLocked(group processGroup) error {
	timeout := unwatch
	if deadline, ok := d.deadlines[group]; ok {
		timeout = max(deadline-d.clock.Elapsed(), 0)
	}
	_, err := fmt.Fprintf(d.pipe, "%d %d\n", group, timeout)
	return err
}

func (d *watchdog) restartLocked() error {
	d.stopLocked()
	cmd, err := helperCommand(watchdogName)
	if err == nil {
		d.pipe, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		d.cmd = cmd
	}
	for group := range d.deadlines {
		if err == nil {
			err = d.sendLocked(group)
		}
	}
	if err != nil {
		return fmt.Errorf("starting the process %s: %w", watchdogName, err)
	}
	return nil
}

// stop ends the watchdog process without killing the watched process groups.
func (d *watchdog) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopLocked()
}

func (d *watchdog) stopLocked() {
	if d.cmd != nil {
		_ = d.cmd.Process.Kill() // It may have died already.
		_ = d.cmd.Wait()         // This closes the pipe.
		d.cmd = nil
	}
}

// runWatchdog is the main function of the watchdog process. It returns at the end of its input,
// which the kernel closes however the worker dies.
func runWatchdog(input io.Reader) {
	timers := map[processGroup]clock.Timer{}
	for in := bufio.NewReader(input); ; {
		var group processGroup
		var timeout time.Duration
		if _, err := fmt.Fscanln(in, &group, &timeout); err != nil {
			break
		}
		if old := timers[group]; old != nil {
			old.Stop()
		}
		delete(timers, group)
		if timeout != unwatch {
			timers[group] = clock.Real().AfterFunc(timeout, group.kill)
		}
	}
	for group, timer := range timers {
		if timer.Stop() { // Otherwise the group is dead, and its ID may be in use again.
			group.kill()
		}
	}
}
