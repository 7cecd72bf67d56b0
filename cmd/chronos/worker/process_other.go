//go:build !linux

package worker

import (
	"os"
	"syscall"
)

// apart is as on Linux, but here only the watchdog ends the job of a worker that is killed.
func apart() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func ownProgram() (string, error) { return os.Executable() }
