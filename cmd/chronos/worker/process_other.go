//go:build !linux

package worker

import "syscall"

// apart is as on Linux, but here a job outlives a worker that is killed.
func apart() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
