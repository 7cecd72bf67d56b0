package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// The disk alone gets 256 MiB, in commits as large as the client's requests.
const diskCommits = 16

// diskAlone measures the bytes a second that the disk takes without a server, past the page cache
// and with a sync for each commit: into new blocks, and into the same ones again.
func (b *bench) diskAlone() (fresh, again float64, err error) {
	path := filepath.Join(b.dir, "disk-alone")
	file, err := vfs.OS().OpenLog(path)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(path)) }()
	memory := vfs.NewHugeBuffer()
	defer runtime.KeepAlive(memory)
	// A virtual disk need not store zeros.
	for rest, all := memory.Bytes(), slices.Concat(b.contents(1024)...); len(rest) > 0; {
		rest = rest[copy(rest, all):]
	}
	commit := slices.Repeat([][]byte{memory.Bytes()}, clientRequestBytes/vfs.HugeBytes)
	if err := file.Allocate(0, diskCommits*clientRequestBytes); err != nil {
		return 0, 0, err
	}
	for _, rate := range []*float64{&fresh, &again} {
		begun := time.Now()
		for i := range int64(diskCommits) {
			err := errors.Join(file.WriteDirectAll(commit, i*clientRequestBytes), file.SyncData())
			if err != nil {
				return 0, 0, fmt.Errorf("measure the disk: %w", err)
			}
		}
		*rate = diskCommits * clientRequestBytes / time.Since(begun).Seconds()
	}
	return fresh, again, nil
}

// standstillMin is a longer gap than sharing a processor with a busy neighbour makes.
const standstillMin = 10 * time.Millisecond

// standstill spins on every processor and returns for what share of the time they did not run.
// Under a quota of CPU time all stand still for the rest of each period once it is used up.
func standstill(length time.Duration) float64 {
	var stood atomic.Int64
	var spinners sync.WaitGroup
	threads := runtime.NumCPU()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(threads)) // Go itself heeds a quota
	for range threads {
		spinners.Go(func() {
			for begun, last := time.Now(), time.Duration(0); last < length; {
				now := time.Since(begun)
				if now-last > standstillMin {
					stood.Add(int64(now - last))
				}
				last = now
			}
		})
	}
	spinners.Wait()
	return float64(stood.Load()) / float64(length) / float64(threads)
}

// awaitQuiet waits for the end of what the last run has left to do, such as deleting its files. It
// reports false of a machine that has other work.
func awaitQuiet(ctx context.Context, most time.Duration) (bool, error) {
	const window, busyCoresMax = 200 * time.Millisecond, 0.25
	runtime.GC()
	for end := time.Now().Add(most); time.Now().Before(end); {
		flushDisk()
		before, _, err := harness.MachineCPU()
		if err = errors.Join(err, wait(ctx, window)); err != nil {
			return false, err
		}
		after, _, err := harness.MachineCPU()
		if err != nil || (after-before).Seconds() < busyCoresMax*window.Seconds() {
			return true, err
		}
	}
	return false, nil
}
