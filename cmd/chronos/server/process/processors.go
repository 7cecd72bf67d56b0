package process

import (
	"os"
	"runtime"
)

// processorsSpare is how many more goroutines may run at a time than there are processors.
//
// Go lets a goroutine that computes go on for 10 ms, and looks at the network only when one of its
// processors has nothing to run. With as many of them as the machine has, a burst of deliveries or
// a compaction makes each step of an ordinary request wait that long. With two to spare the kernel
// divides the machine, and it runs first who has just been woken.
const processorsSpare = 2

// SpareProcessors sets how many goroutines run at a time, unless the operator has, by GOMAXPROCS.
// It does nothing where a container has a share of the machine only, as far as Go tells: more
// threads would use that up sooner, and the kernel would stop all of them until there is more.
func SpareProcessors() {
	if n := runtime.GOMAXPROCS(0); os.Getenv("GOMAXPROCS") == "" && n >= runtime.NumCPU() {
		runtime.GOMAXPROCS(n + processorsSpare)
	}
}
