package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricBackupSpeed     = "backup / cp"
	metricRestoreSpeed    = "restore / cp"
	metricIncremental     = "incremental: stored / new"
	metricCompressedSpeed = "speed: zstd / none"
	metricCompressedSize  = "size: zstd / none"

	// A compression row takes compressionPairs pairs of backups of at most compressionMB of values.
	compressionPairs, compressionMB = 4, 1000
	// compressionValues is so many that no value repeats within a chunk.
	compressionValues = 100_000
	// The pause row takes pauseBackups backups of pausePartitions partitions.
	pauseBackups, pausePartitions = 10, 100
	// peakPollEvery is the interval at which the memory of a command is read.
	peakPollEvery = 20 * time.Millisecond
)

func (b *bench) backupRows() (rows []row) {
	copyRow := func(megabytes int) row {
		return row{
			name: fmt.Sprintf("copy of %d MB", megabytes), run: bind(b.runBackupCopy, megabytes),
			extraTime: time.Duration(megabytes) * time.Second / 20,
			goals:     []goal{absolute(metricBackupSpeed, 0.7), absolute(metricRestoreSpeed, 0.7)},
		}
	}
	rows = []row{
		{name: "producer", run: b.runBesideBackup, goals: []goal{absolute(metricKept, 0.9)}},
		{name: "pause", run: b.runBackupPause, goals: []goal{inEveryRun(metricPause, 0.25)}},
		copyRow(b.backedUpMB[0]),
	}
	for _, r := range slices.Clone(rows) {
		r.name, r.brokers = "three brokers, "+r.name, clusterSize
		rows = append(rows, r)
	}
	rows = append(rows, row{
		name: "compression of compressed records", run: b.runBackupCompression,
		extraTime: time.Minute, goals: []goal{absolute(metricCompressedSpeed, 0.9)},
	})
	for _, megabytes := range b.backedUpMB[1:] {
		r := copyRow(megabytes)
		r.once = true
		rows = append(rows, r)
	}
	for i := range rows {
		rows[i].fresh = true
	}
	return append(rows, b.topicRestoreRows()...)
}

// otherStorage returns a location whose writes do not compete with those of the server, as those to
// another machine would not.
func (b *bench) otherStorage() string {
	return filepath.Join(b.tmpfs, filepath.Base(b.dir)+"-backups")
}

// backUp runs chronos backup create, and returns its peak memory.
func (b *bench) backUp(ctx context.Context, t *target, dir string, args ...string) (int64, error) {
	all := append([]string{"backup", "create", dir, "--bootstrap", t.nodes()[0].addr}, args...)
	return runCommand(ctx, b.bin, all...)
}

// runCommand runs a program until it exits or ctx ends, and returns its peak memory. The kernel's
// own figure for an exited process would include the memory of this one.
func runCommand(ctx context.Context, program string, args ...string) (peak int64, _ error) {
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	exited := make(chan error, 1)
	// The goroutine ends with the process, and the loop below waits for it.
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case err := <-exited:
			if err != nil {
				err = fmt.Errorf("%s: %w: %.400s", cmd, err, out.Bytes())
			}
			return peak, err
		case <-time.After(peakPollEvery):
			if now, err := harness.Peak(cmd.Process.Pid); err == nil { // It may have exited.
				peak = now
			}
		}
	}
}

// runBesideBackup compares the rate of a producer at full speed during a backup at the default rate
// with its rate before and after. The backup has more to copy than it can, and is killed.
func (b *bench) runBesideBackup(ctx context.Context, t *target) error {
	dir := b.otherStorage()
	defer os.RemoveAll(dir)
	topic, err := t.newTopic(ctx, topicSpec{partitions: clusterPartitions})
	if err != nil {
		return err
	}
	return b.produceBeside(ctx, t, topic, func() error {
		limited, cancel := context.WithTimeout(ctx, b.length())
		defer cancel()
		if _, err := b.backUp(limited, t, dir); limited.Err() == nil {
			return err
		}
		return nil
	})
}

// runBackupPause measures the longest round of writes to all partitions during several backups.
func (b *bench) runBackupPause(ctx context.Context, t *target) error {
	dir := b.otherStorage()
	defer os.RemoveAll(dir)
	topic, err := b.newWarmTopic(ctx, t, pausePartitions)
	if err != nil {
		return err
	}
	cl, err := roundRobinClient(t, topic, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	all := make([]int32, pausePartitions)
	for i := range all {
		all[i] = int32(i)
	}
	return b.recordPause(ctx, cl, all, 0, func() (err error) {
		for i := 0; i < pauseBackups && err == nil; i++ {
			_, err = b.backUp(ctx, t, dir)
		}
		return err
	})
}

// runBackupCopy compares a full backup and its restore with cp, and then measures an incremental
// backup after a hundredth of the data has been added.
func (b *bench) runBackupCopy(ctx context.Context, t *target, megabytes int) error {
	dir, restored := filepath.Join(b.dir, "backups"), filepath.Join(b.dir, "restored")
	defer os.RemoveAll(dir)
	defer os.RemoveAll(restored)
	topic, err := t.newTopic(ctx, topicSpec{partitions: clusterPartitions})
	if err == nil {
		err = b.fill(ctx, t, topic, movedFill(megabytes))
	}
	if err != nil {
		return err
	}
	var sources []string
	for _, n := range t.nodes() {
		sources = append(sources, filepath.Join(n.dir, "topics"))
	}
	err = b.compareWithCopy(ctx, "backup", metricBackupSpeed, sources, func() (int64, error) {
		return b.backUp(ctx, t, dir, "--rate", "0", "--compression", "none")
	})
	if err = errors.Join(err, b.recordPeak(t.nodes()[0], " of the server")); err != nil {
		return err
	}
	if err := b.measureIncremental(ctx, t, topic, dir, max(megabytes/100, 1)); err != nil {
		return err
	}
	if err := killAndRemove(t); err != nil { // The restore needs its disk space.
		return err
	}
	return b.compareWithCopy(ctx, "restore", metricRestoreSpeed, []string{dir}, func() (int64, error) {
		return runCommand(ctx, b.bin, "restore", dir, "--data-dir", restored)
	})
}

// runBackupCompression compares full backups with and without compression, in alternating order.
// They go from the page cache to a tmpfs, so that no disk hides the cost of compressing.
func (b *bench) runBackupCompression(ctx context.Context, t *target) error {
	dir, fill := b.otherStorage(), movedFill(min(b.backedUpMB[0], compressionMB))
	defer os.RemoveAll(dir)
	values := load.Values(fill.size, compressionValues)
	fill.codec, fill.assign = kgo.ZstdCompression(), func(i int, r *kgo.Record) {
		r.Partition, r.Value = int32(i%clusterPartitions), values[i%len(values)]
	}
	topic, err := t.newTopic(ctx, topicSpec{partitions: clusterPartitions})
	if err == nil {
		err = b.fill(ctx, t, topic, fill)
	}
	if err != nil {
		return err
	}
	flushDisk()
	// The first backup warms up the server, and would slow down whichever mode came first.
	_, err = b.backUp(ctx, t, dir, "--rate", "0")
	if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
		return err
	}
	took, size := map[string]time.Duration{}, map[string]int64{}
	for _, mode := range slices.Repeat([]string{"none", "zstd", "zstd", "none"}, compressionPairs/2) {
		began := time.Now()
		if _, err := b.backUp(ctx, t, dir, "--rate", "0", "--compression", mode); err != nil {
			return err
		}
		took[mode] += time.Since(began)
		size[mode], err = dirBytes(dir)
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			return err
		}
	}
	b.recordTime("none", took["none"]/compressionPairs)
	b.recordTime("zstd", took["zstd"]/compressionPairs)
	b.record(metricCompressedSpeed, took["none"].Seconds()/took["zstd"].Seconds(), unitKept)
	b.record(metricCompressedSize, float64(size["zstd"])/float64(size["none"]), unitRatio)
	return nil
}

// compareWithCopy times "cp -r" of the first source, and then run. Each starts with none of the
// sources in the page cache, and ends with a sync.
func (b *bench) compareWithCopy(
	ctx context.Context, name, ratio string, sources []string, run func() (peak int64, _ error),
) error {
	timed := func(do func() (int64, error)) (took time.Duration, peak int64, err error) {
		flushDisk()
		for _, dir := range sources {
			if err := evictFromCache(dir); err != nil {
				return 0, 0, err
			}
		}
		began := time.Now()
		peak, err = do()
		flushDisk()
		return time.Since(began), peak, err
	}
	copied := filepath.Join(b.dir, "copied")
	baseline, _, err := timed(func() (int64, error) {
		return runCommand(ctx, "cp", "-r", "--reflink=never", sources[0], copied)
	})
	if err = errors.Join(err, os.RemoveAll(copied)); err != nil {
		return err
	}
	took, peak, err := timed(run)
	b.recordTime(name+": cp", baseline)
	b.recordTime(name, took)
	b.record(ratio, baseline.Seconds()/took.Seconds(), unitKept)
	b.recordSize(name+": "+metricPeak, peak)
	return err
}

// measureIncremental adds records to a topic that has a backup, and measures the next backup.
func (b *bench) measureIncremental(
	ctx context.Context, t *target, topic, dir string, megabytes int,
) error {
	added := movedFill(megabytes)
	before, err := dirBytes(dir)
	if err = errors.Join(err, b.fill(ctx, t, topic, added)); err != nil {
		return err
	}
	began := time.Now()
	_, err = b.backUp(ctx, t, dir, "--rate", "0", "--compression", "none")
	b.recordTime("incremental", time.Since(began))
	after, sizeErr := dirBytes(dir)
	b.record(metricIncremental, float64(after-before)/float64(added.records*added.size), unitRatio)
	return errors.Join(err, sizeErr)
}
