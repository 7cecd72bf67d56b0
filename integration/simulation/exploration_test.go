package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"
)

// historyMax is far longer than any history takes.
const historyMax = 2 * time.Minute

// exploration is a kind of random history, and how to run many of them.
type exploration struct {
	test    string // name of the test that runs given seeds
	flags   string // prefix of that test's flags
	history func(seed uint64, ops int) (totals, error)
	// chunk is the number of histories that one process runs. A crashed index cannot be closed, so its
	// memory is freed only when the process exits.
	chunk     int
	fullOps   int // history length that the minima assume; they are scaled for other lengths
	minima    []minimum
	meanSeeds int64 // number of seeds needed for stable means
}

// minimum is the required count of one kind of event. Without it, a change that stops the histories
// from reaching that event would go unnoticed.
type minimum struct {
	of      counter
	mean    float64 // mean per seed; about half of the typical value
	atLeast int64   // in every seed; far below the typical value, or 0 for rare events
}

func randomSeeds(n int) []uint64 {
	all := make([]uint64, n)
	for i := range all {
		all[i] = rand.Uint64()
	}
	return all
}

// firstSeeds returns the same n seeds every time.
func firstSeeds(n int) []uint64 {
	all := make([]uint64, n)
	for i := range all {
		all[i] = uint64(i + 1)
	}
	return all
}

// explore runs many histories, in as many processes at a time as there are processors.
func (e *exploration) explore(t *testing.T, all []uint64, ops int) {
	t.Helper()
	began := time.Now()
	var mu sync.Mutex
	sum := totals{}
	var wg sync.WaitGroup
	chunks := make(chan []uint64)
	processes := runtime.GOMAXPROCS(0)
	for range processes {
		// Each ends when the chunks are used up; Wait below waits for it.
		wg.Go(func() {
			for chunk := range chunks {
				if t.Failed() {
					continue
				}
				one, err := e.runChunk(t.Context(), chunk, ops)
				if err != nil {
					t.Error(err)
				}
				mu.Lock()
				sum.add(one)
				mu.Unlock()
			}
		})
	}
	for chunk := range slices.Chunk(all, min(e.chunk, len(all)/processes+1)) {
		chunks <- chunk
	}
	close(chunks)
	wg.Wait()
	t.Logf("%v: %s", time.Since(began).Round(time.Second), sum)
	if !t.Failed() {
		e.checkMeans(t, sum, ops)
	}
}

// runChunk runs histories in a process of their own. Its timeout only ends a hang: the gate runs simulations at a
// low priority, so they may get almost no CPU time for many minutes.
func (e *exploration) runChunk(ctx context.Context, chunk []uint64, ops int) (totals, error) {
	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(chunk), " ", ","), "[]")
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+e.test+"$", "-test.v", "-test.timeout=25m",
		fmt.Sprintf("-%s.seed=%s", e.flags, list), fmt.Sprintf("-%s.ops=%d", e.flags, ops))
	cmd.Args = append(cmd.Args, "-wholecluster.faults="+*fleetFaults, fmt.Sprint("-wholecluster.trace=", *fleetTrace))
	out, err := cmd.CombinedOutput()
	sum, decodeErr := decodeTotals(string(out))
	if err := errors.Join(err, decodeErr); err != nil {
		return sum, fmt.Errorf("seeds %s: %w\n%s", list, err, out)
	}
	return sum, nil
}

// runHere runs the histories of seeds that are separated by commas, one after the other.
func (e *exploration) runHere(t *testing.T, list string, ops int) {
	t.Helper()
	sum := totals{}
	for text := range strings.SplitSeq(list, ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("-%s.seed: %v", e.flags, err)
		}
		cryptotest.SetGlobalRandom(t, seed) // Raft draws its election timeouts from crypto/rand.
		one, err := e.runOne(seed, ops)
		sum.add(totals{sortedWrites: sortedFiles.writes.Swap(0), sortedReads: sortedFiles.reads.Swap(0)})
		sum.add(totals{sharedWrites: sharedFiles.opened.Swap(0), sharedTails: sharedFiles.cutTails.Swap(0)})
		sum.add(totals{rests: schedulePaths.Rests.Swap(0), takeovers: schedulePaths.Takeovers.Swap(0)})
		sum.add(one)
		if err != nil {
			t.Error(err)
			break
		}
		for _, m := range e.minima {
			if want := m.atLeast * int64(ops) / int64(e.fullOps); one[m.of] < want {
				t.Errorf("seed %d had %d %s, want at least %d", seed, one[m.of], m.of, want)
			}
		}
	}
	t.Log(sum.encode())
}

// runOne runs one history. Its error says how to run it again.
func (e *exploration) runOne(seed uint64, ops int) (totals, error) {
	// The test timeout ends a hung history, but does not report its seed.
	late := time.AfterFunc(historyMax, func() {
		stacks := make([]byte, 1<<20)
		fmt.Fprintf(os.Stderr, "seed %d is still running after %v\n%s\n", seed, historyMax,
			stacks[:runtime.Stack(stacks, true)])
	})
	defer late.Stop()
	one, err := e.history(seed, ops)
	if err != nil {
		err = fmt.Errorf("seed %d: %w\nagain: go test -tags assertions ./integration/simulation -run '^%s$' -%s.seed=%d -%s.ops=%d",
			seed, err, e.test, e.flags, seed, e.flags, ops)
	}
	return one, err
}

// checkMeans fails the test if the histories together fall below a minimum.
func (e *exploration) checkMeans(t *testing.T, sum totals, ops int) {
	t.Helper()
	n := sum[seedsRun]
	if n < e.meanSeeds {
		t.Logf("%d seeds are too few to check the minimum means", n)
		return
	}
	for _, m := range e.minima {
		if want := int64(m.mean * float64(n) * float64(ops) / float64(e.fullOps)); sum[m.of] < want {
			t.Errorf("%d seeds had %d %s, want at least %d", n, sum[m.of], m.of, want)
		}
	}
}
