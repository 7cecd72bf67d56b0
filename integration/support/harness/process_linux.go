package harness

import "syscall"

// NewGroup gives a program its own process group, so that nothing it started outlives it, and lets
// the kernel kill it should the test binary die without running its cleanups.
func NewGroup() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
