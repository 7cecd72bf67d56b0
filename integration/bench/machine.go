package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// The limits of measureDisk, in synced writes. Each write is as large as a produce request, 16 MiB.
const (
	diskCommitsMax    = 512
	diskOverwritesMax = 16
)

// measureDisk returns the bytes per second of synced direct writes without a server, first to newly
// allocated blocks and then to some of the same blocks again. The first part lasts as long as a
// run, because many disks sustain only half the speed of a short burst.
func (b *bench) measureDisk() (fresh, overwrite float64, err error) {
	path := filepath.Join(b.dir, "disk-alone")
	file, err := vfs.OS().OpenLog(path)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(path)) }()
	memory := vfs.NewHugeBuffer()
	defer memory.Free()
	// Write real data, because a virtual disk may skip zeros.
	for rest, all := memory.Bytes(), slices.Concat(b.contents(1024)...); len(rest) > 0; {
		rest = rest[copy(rest, all):]
	}
	commit := slices.Repeat([][]byte{memory.Bytes()}, load.RequestBytes/vfs.HugeBytes)
	commits := int64(diskCommitsMax)
	for _, rate := range []*float64{&fresh, &overwrite} {
		began, done := time.Now(), int64(0)
		for ; done < commits && time.Since(began) < b.length(); done++ {
			at := done * load.RequestBytes
			err := errors.Join(file.Allocate(at, load.RequestBytes), file.WriteDirectAll(commit, at),
				file.SyncData())
			if err != nil {
				return 0, 0, fmt.Errorf("measure the disk: %w", err)
			}
		}
		*rate = float64(done*load.RequestBytes) / time.Since(began).Seconds()
		commits = min(done, diskOverwritesMax)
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

// stealTime returns the time for which the host has withheld the average CPU, or 0 without /proc.
func stealTime() time.Duration {
	const column, tick = 8, 10 * time.Millisecond
	raw, _ := os.ReadFile("/proc/stat")
	fields := strings.Fields(string(raw))
	if len(fields) <= column {
		return 0
	}
	ticks, _ := strconv.Atoi(fields[column])
	return time.Duration(ticks) * tick / time.Duration(runtime.NumCPU())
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
