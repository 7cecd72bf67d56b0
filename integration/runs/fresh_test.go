package runs

import (
	"flag"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

var (
	freshSpan = flag.Duration("runs.fresh", 0, "how long TestFreshSeeds begins new seeds")
	lanes     = flag.Int("runs.lanes", 3*runtime.NumCPU(), "how many seeds TestFreshSeeds runs at once")
)

// TestFreshSeeds begins no seed after a failure.
func TestFreshSeeds(t *testing.T) {
	if *freshSpan == 0 {
		t.Skip("it needs -runs.fresh")
	}
	type named struct {
		test string
		scenario
	}
	faults := named{"TestRunsUnderFaults", underFaults}
	mix := []named{
		faults, {"TestRunsAfterARestoreAndAPurge", underRepairs}, faults, {"TestRunsWithoutFaults", scenario{}}, faults,
	}
	began := time.Now()
	var count atomic.Uint64
	var running sync.WaitGroup
	for range *lanes {
		running.Go(func() {
			for time.Since(began) < *freshSpan && !t.Failed() {
				n := count.Add(1)
				seed, brokers, s := uint64(began.UnixMicro())+n, int(1+n%2*2), mix[n%uint64(len(mix))]
				name := fmt.Sprintf("%s/seed=%d/brokers=%d", s.test, seed, brokers)
				fmt.Printf("-run %s -random.seed %d -runs.for %s\n", name, seed, *faultSpan)
				t.Run(name, func(t *testing.T) { s.play(t, seed, brokers) })
			}
		})
	}
	running.Wait()
	servers, own := cpuOf(t, syscall.RUSAGE_CHILDREN), cpuOf(t, syscall.RUSAGE_SELF)
	fmt.Printf("%d seeds in %s; CPU time: %s for servers and commands, %s for the test, %s in all\n",
		count.Load(), time.Since(began).Round(time.Second), servers, own, servers+own)
}

// cpuOf counts only the children that have exited.
func cpuOf(t *testing.T, who int) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(who, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Round(time.Second)
}
