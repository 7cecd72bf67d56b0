package main

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// exactCPU returns the CPU time of a process. harness.CPU counts only whole ticks of 10 ms.
func exactCPU(pid int) (time.Duration, error) {
	const scheduled = 2 // The clock's ID is that of clock_getcpuclockid(3).
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &ts); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}
