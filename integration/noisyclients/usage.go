package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// usage holds cumulative CPU times.
type usage struct{ server, guard, machine time.Duration }

// usageOf samples the CPU time of the server, of this process and of the machine.
func usageOf(pid int) (u usage, err error) {
	u.server, err = harness.CPU(pid)
	if err != nil {
		return u, err
	}
	u.guard, err = harness.CPU(os.Getpid())
	if err != nil {
		return u, err
	}
	u.machine, err = machineCPU()
	return u, err
}

// cores returns the average number of cores that the server and other programs have used since
// before.
func (u usage) cores(before usage, passed time.Duration) (server, others float64) {
	took := u.server - before.server
	rest := u.machine - before.machine - took - (u.guard - before.guard)
	return took.Seconds() / passed.Seconds(), max(0, rest.Seconds()/passed.Seconds())
}

// machineCPU returns the time that the processors have not been idle.
func machineCPU() (time.Duration, error) {
	const path, tick = "/proc/stat", 10 * time.Millisecond
	raw, err := os.ReadFile(path)
	if err != nil {
		return 0, fmt.Errorf("read the machine's CPU time: %w", err)
	}
	first, _, _ := strings.Cut(string(raw), "\n")
	fields := strings.Fields(first)
	// The name, and then user, nice, system, idle, iowait, irq, softirq, steal.
	const idleAt, waitAt, fieldsMin = 4, 5, 9
	if len(fields) < fieldsMin {
		return 0, fmt.Errorf("%s begins with %q, want %d fields", path, first, fieldsMin)
	}
	busy := time.Duration(0)
	for i := 1; i < fieldsMin; i++ {
		n, err := strconv.ParseInt(fields[i], 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", path, err)
		}
		if i != idleAt && i != waitAt {
			busy += time.Duration(n) * tick
		}
	}
	return busy, nil
}
