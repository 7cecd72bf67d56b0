//go:build unix && !linux

package harness

import "syscall"

// NewGroup gives a program its own process group, so that nothing it started outlives it.
func NewGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
