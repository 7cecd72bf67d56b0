package shell

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// exitBySignal plus a signal's number is a shell's exit code for a process that the signal killed.
	exitBySignal = 128
	// signalsMax is how many signals may wait to be forwarded.
	signalsMax = 16
)

// RunAsInit runs this program's command line again in a child, and returns the child's exit code.
// Meanwhile it forwards signals, and collects the orphans that pass to process 1. The worker cannot
// collect them itself, because that would take the jobs' exit codes away from exec.Cmd.
func RunAsInit() (int, error) {
	signals, changes := make(chan os.Signal, signalsMax), make(chan os.Signal, 1)
	signal.Notify(changes, syscall.SIGCHLD)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT)
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, the child must inherit that it is ignored.
		signal.Notify(signals, syscall.SIGHUP)
	}
	worker, err := startSelf()
	if err != nil {
		return 0, fmt.Errorf("start the worker as a child of process 1: %w", err)
	}
	for {
		select {
		case s := <-signals:
			_ = syscall.Kill(worker, s.(syscall.Signal)) // It may just have ended.
		case <-changes:
			if code, hasEnded := collect(worker); hasEnded {
				return code, nil
			}
		}
	}
}

// startSelf gives the child a process group of its own. Otherwise Ctrl-C would reach it both
// directly and forwarded, and the second signal would abort its jobs.
func startSelf() (pid int, _ error) {
	path, err := executablePath()
	if err != nil {
		return 0, err
	}
	attr := &syscall.SysProcAttr{Setsid: true}
	if tty, err := os.Open("/dev/tty"); err == nil {
		defer func() { _ = tty.Close() }() // It was only queried.
		fd := int(tty.Fd())
		if group, _ := unix.IoctlGetInt(fd, unix.TIOCGPGRP); group == os.Getpid() {
			attr = &syscall.SysProcAttr{Foreground: true, Ctty: fd} // It may ask for a password.
		}
	}
	return syscall.ForkExec(path, os.Args,
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attr})
}

// collect waits for all children that have ended, up to the worker.
func collect(worker int) (code int, hasEnded bool) {
	for {
		var status syscall.WaitStatus
		pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case pid <= 0:
			return 0, false
		case pid != worker:
		case status.Exited():
			return status.ExitStatus(), true
		case status.Signaled():
			return exitBySignal + int(status.Signal()), true
		case status.StopSignal() == syscall.SIGTSTP: // No shell would resume it after Ctrl-Z.
			_ = syscall.Kill(worker, syscall.SIGCONT) // It may just have been killed.
		}
	}
}
