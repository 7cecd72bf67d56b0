package process

import (
	"os"
	"runtime"
)

// processorsSpare is the amount by which GOMAXPROCS exceeds the number of CPUs.
//
// The Go scheduler lets a CPU-bound goroutine run for 10 ms, and polls the network promptly only
// when a processor (P) is idle. With one P per CPU, a burst of deliveries or a compaction adds that
// delay to each step of an ordinary request. With two spare Ps, the kernel shares out the CPUs
// instead, and it favors threads that have just woken up.
const processorsSpare = 2

// SpareProcessors raises GOMAXPROCS by processorsSpare, unless the environment sets GOMAXPROCS. It
// also does nothing if the runtime has detected a container CPU quota. More threads would exhaust
// the quota sooner, and the kernel would then throttle all of them.
func SpareProcessors() {
	if n := runtime.GOMAXPROCS(0); os.Getenv("GOMAXPROCS") == "" && n >= runtime.NumCPU() {
		runtime.GOMAXPROCS(n + processorsSpare)
	}
}
