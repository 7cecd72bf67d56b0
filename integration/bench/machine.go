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

	"github.com/chronosdb/chronosdb/cmd/chronos/bench/load"
	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// diskCommits is the number of synced writes in measureDisk. Each is as large as a produce request,
// which makes 256 MiB in total.
const diskCommits = 16

// measureDisk returns the bytes per second of synced direct writes without a server, first to newly
// allocated blocks and then to the same blocks again.
func (b *bench) measureDisk() (fresh, overwrite float64, err error) {
	path := filepath.Join(b.dir, "disk-alone")
	file, err := vfs.OS().OpenLog(path)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(path)) }()
	memory := vfs.NewHugeBuffer()
	defer runtime.KeepAlive(memory)
	// Write real data, because a virtual disk may skip zeros.
	for rest, all := memory.Bytes(), slices.Concat(b.contents(1024)...); len(rest) > 0; {
		rest = rest[copy(rest, all):]
	}
	commit := slices.Repeat([][]byte{memory.Bytes()}, load.RequestBytes/vfs.HugeBytes)
	if err := file.Allocate(0, diskCommits*load.RequestBytes); err != nil {
		return 0, 0, err
	}
	for _, rate := range []*float64{&fresh, &overwrite} {
		began := time.Now()
		for i := range int64(diskCommits) {
			err := errors.Join(file.WriteDirectAll(commit, i*load.RequestBytes), file.SyncData())
			if err != nil {
				return 0, 0, fmt.Errorf("measure the disk: %w", err)
			}
		}
		*rate = diskCommits * load.RequestBytes / time.Since(began).Seconds()
	}
	return fresh, overwrite, nil
}

// stallMin is the shortest gap that counts as a stall. Sharing a CPU with a busy process causes
// shorter gaps.
const stallMin = 10 * time.Millisecond

// stallFraction spins a thread on every CPU and returns the fraction of the time in which the
// threads did not run. This detects a CPU quota, which stops all threads until its next period.
func stallFraction(length time.Duration) float64 {
	var stalled atomic.Int64
	var spinners sync.WaitGroup
	threads := runtime.NumCPU()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(threads)) // Go lowers GOMAXPROCS under a quota.
	for range threads {
		spinners.Go(func() {
			for began, last := time.Now(), time.Duration(0); last < length; {
				now := time.Since(began)
				if now-last > stallMin {
					stalled.Add(int64(now - last))
				}
				last = now
			}
		})
	}
	spinners.Wait()
	return float64(stalled.Load()) / float64(length) / float64(threads)
}

// awaitQuiet waits for background work from the previous run to finish, such as file deletion. It
// returns false if the machine is still busy after the timeout.
func awaitQuiet(ctx context.Context, timeout time.Duration) (bool, error) {
	const window, busyCoresMax = 200 * time.Millisecond, 0.25
	runtime.GC()
	for end := time.Now().Add(timeout); time.Now().Before(end); {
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
