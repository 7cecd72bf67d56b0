package worker

import (
	"os"
	"os/exec"
	"syscall"
)

// apart gives a job a session of its own. The terminal's Ctrl-C spares it there, it cannot wait for
// an answer from the terminal, and its children can be killed with it. It dies with the worker,
// whose record another one gets then. Linux means the thread by that, and the worker ends none.
func apart() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// ownProgram returns a path that stays valid when an upgrade replaces the program's file.
func ownProgram() (string, error) {
	const path = "/proc/self/exe"
	if _, err := os.Stat(path); err != nil { // A chroot may lack /proc.
		return exec.LookPath(os.Args[0])
	}
	return path, nil
}
