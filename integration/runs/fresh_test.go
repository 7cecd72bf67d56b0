package runs

import (
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

var (
	freshCPU   = flag.Duration("runs.fresh", 0, "the CPU time after which TestFreshSeeds begins no seed")
	freshCount = flag.Uint64("runs.fresh.count", 0, "the number of seeds of TestFreshSeeds, instead of a time")
	lanes      = flag.Int("runs.lanes", 2*runtime.NumCPU(), "how many seeds TestFreshSeeds runs at once")
)

// mix has an odd length, so that each scenario runs on a node and on three brokers in turn.
var mix = []struct {
	test string
	scenario
}{
	{"TestRunsInPython", withPython},
	{"TestRunsUnderFaults", underFaults},
	{"TestRunsInTypeScript", withNode},
	{"TestRunsUnderPowerCuts", underPowerCuts},
	{"TestRunsInBothLibraries", withBoth},
	{"TestRunsAfterARestoreAndAPurge", underRepairs},
	{"TestRunsInPython", withPython},
	{"TestRunsWithoutFaults", scenario{}},
	{"TestRunsInTypeScript", withNode},
}

// TestFreshSeeds begins no seed after a failure. It prints the effects of the seeds that have passed.
func TestFreshSeeds(t *testing.T) {
	if *freshCPU == 0 && *freshCount == 0 {
		t.Skip("it needs -runs.fresh or -runs.fresh.count")
	}
	began := time.Now()
	var count atomic.Uint64
	var running sync.WaitGroup
	var mu sync.Mutex
	sums := map[string][2]int{}
	for range *lanes {
		running.Go(func() {
			for !t.Failed() {
				n := count.Add(1) - 1
				if n >= *freshCount && cpuOf(t, syscall.RUSAGE_CHILDREN)+cpuOf(t, syscall.RUSAGE_SELF) >= *freshCPU {
					return
				}
				seed, brokers, s := uint64(began.UnixMicro())+n, int(1+n%2*2), mix[n%uint64(len(mix))]
				name := fmt.Sprintf("%s/seed=%d/brokers=%d", s.test, seed, brokers)
				fmt.Printf("-run %s -random.seed %d -runs.for %s\n", name, seed, *faultSpan)
				t.Run(name, func(t *testing.T) {
					effects, column := s.play(t, seed, brokers), min(len(s.programs), 1)
					effects[fmt.Sprint("seed with brokers=", brokers)] = 1
					mu.Lock()
					defer mu.Unlock()
					for effect, n := range effects {
						sum := sums[effect]
						sum[column] += n
						sums[effect] = sum
					}
				})
			}
		})
	}
	running.Wait()
	fmt.Printf("%-36s %12s %12s\n", "effect", "own workers", "libraries")
	for _, effect := range slices.Sorted(maps.Keys(sums)) {
		fmt.Printf("%-36s %12d %12d\n", effect, sums[effect][0], sums[effect][1])
	}
	others, own := cpuOf(t, syscall.RUSAGE_CHILDREN), cpuOf(t, syscall.RUSAGE_SELF)
	fmt.Printf("after %s, CPU time: %s for servers, workers and commands, %s for the test, %s in all\n",
		time.Since(began).Round(time.Second), others, own, others+own)
}

// cpuOf counts only the children that have exited.
func cpuOf(t *testing.T, who int) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(who, &usage); err != nil {
		t.Error(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Round(time.Second)
}
