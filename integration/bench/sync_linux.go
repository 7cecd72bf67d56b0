package main

import (
	"os"
	"syscall"
)

// dataSync calls fdatasync, as the server does.
func dataSync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

// flushDisk writes back all dirty pages, so that one run's writes do not slow down the next run.
func flushDisk() { syscall.Sync() }
