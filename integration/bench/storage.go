package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	metricSyncs      = "syncs per partition and minute"
	metricSpace      = "disk use to live bytes, highest"
	metricStart      = "serving after a stop"
	metricUncached   = "memory outside the cache"
	metricAfterStart = "memory after a start"

	timeoutPerMB = 20 * time.Millisecond
)

// storageOptions holds the sizes of the rows that work on a backlog or on stored data.
type storageOptions struct {
	behindMB, coldMB int
	storedMB         intList
	slowFor          time.Duration
}

func (o *storageOptions) register(f *flag.FlagSet) {
	f.IntVar(&o.behindMB, "behind-mb", 300, "MB by which a lagging consumer is behind")
	f.IntVar(&o.coldMB, "cold-mb", 1000, "MB in the storage/cold reads row")
	o.storedMB = intList{2000, 20_000}
	f.Var(&o.storedMB, "stored-mb", "comma-separated sizes in MB of the storage/start rows")
	f.DurationVar(&o.slowFor, "slow-for", 2*time.Minute, "length of the storage/slow partitions row")
}

// shrink applies -quick.
func (o *storageOptions) shrink() {
	o.behindMB, o.coldMB = min(o.behindMB, 50), min(o.coldMB, 100)
	o.storedMB, o.slowFor = intList{min(o.storedMB[0], 100)}, min(o.slowFor, 2*time.Second)
}

func (o *storageOptions) isValid() bool { return min(o.behindMB, o.coldMB) > 0 && o.slowFor > 0 }

// backlogVolume returns the size of a volume with room for two copies of a backlog.
func backlogVolume(mb int) int64 { return volumeSpareBytes + 2*int64(mb)*1e6 }

func (b *bench) storageRows() []row {
	o := b.storage
	rows := []row{
		{
			name: "consumer behind", run: b.runBehind, with: []string{kafkaName}, fresh: true,
			volumeBytes: backlogVolume(2 * o.behindMB),
			goals:       []goal{relative(metricRate, 0.9, kafkaName)},
		},
		{
			name: "cold reads", run: b.runColdReads, fresh: true, once: true,
			volumeBytes: backlogVolume(o.coldMB), goals: []goal{
				absolute(metricShared, 0.8), // Otherwise the row measures ordinary segments.
			},
		},
		{
			name: "slow partitions", run: b.runSlowPartitions, fresh: true, once: true,
			extraTime: o.slowFor, goals: []goal{absolute(metricSyncs, 1)},
		},
		{
			name: "mixed retentions", run: b.runMixedRetentions, fresh: true, once: true,
			args: []string{"--retention-check-interval", "1s"}, volumeBytes: b.sustainedVolume(),
			extraTime: b.sustained, goals: []goal{absolute(metricSpace, 1.3)},
		},
	}
	name := func(mb int) string { return fmt.Sprintf("start with %d MB", mb) }
	for i, mb := range o.storedMB {
		r := row{
			name: name(mb), run: bind(b.runStored, int64(mb)*1e6), fresh: true, once: true,
			extraTime: time.Duration(mb) * timeoutPerMB,
		}
		for _, metric := range []string{metricRecovery, metricStart, metricUncached, metricAfterStart} {
			if i > 0 {
				r.goals = append(r.goals, goal{
					metric: metric, value: 1.5, server: chronosName, row: suiteStorage + name(o.storedMB[0]),
				})
			}
		}
		rows = append(rows, r)
	}
	return rows
}

// runSlowPartitions counts the syncs of partitions that each get a record every few seconds. It
// uses strace, because the server's metric leaves out the syncs of directories and small files.
func (b *bench) runSlowPartitions(ctx context.Context, t *target) error {
	const partitions, every = 500, 5 * time.Second
	if _, err := exec.LookPath("strace"); err != nil {
		return fmt.Errorf("%w: it needs strace", errSkipped)
	}
	f, err := b.newFlood(ctx, t, floodCase{partitions, 1, 2 * liveBytes}, nil)
	if err != nil {
		return err
	}
	defer f.close()
	var complaints bytes.Buffer
	path := filepath.Join(b.dir, "syncs")
	trace := exec.CommandContext(ctx, "strace", "--follow-forks", "--output", path,
		"--trace", "fsync,fdatasync,syncfs", "--attach", strconv.Itoa(t.Pid()))
	trace.Stderr = &complaints
	if err := trace.Start(); err != nil {
		return err
	}
	end := time.Now().Add(b.storage.slowFor)
	for err == nil && time.Now().Before(end) {
		if err = wait(ctx, min(every, time.Until(end))); err == nil {
			_, err = f.run(ctx, every, 1) // one request for all partitions
		}
	}
	err = cmp.Or(err, b.checkCounts(ctx, t, f.topic, int(f.acked.Load()), 0))
	t.Kill()
	_ = trace.Wait() // It ends with the server. If it has failed, it saw no sync.
	calls, readErr := os.ReadFile(path)
	syncs := len(regexp.MustCompile(`sync(fs)?\(`).FindAll(calls, -1))
	if err == nil && syncs == 0 {
		err = errors.Join(fmt.Errorf("strace saw no sync:\n%s", &complaints), readErr)
	}
	b.record(metricSyncs, float64(syncs)/partitions/b.storage.slowFor.Minutes(), unitRatio)
	return err
}

// runMixedRetentions writes to two topics at full speed, of which one keeps its records only
// briefly. It samples the disk use during the second half of the run.
func (b *bench) runMixedRetentions(ctx context.Context, t *target) error {
	const samples = 10
	brief := map[string]*string{configRetention: new("2000"), "segment.bytes": new("2097152")}
	var floods []*flood
	for _, configs := range []map[string]*string{nil, brief} {
		f, err := b.newFlood(ctx, t, floodCase{50, 8, smallBatchBytes}, configs)
		if err != nil {
			return err
		}
		defer f.close()
		floods = append(floods, f)
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	empty, err := t.freeWithJournal()
	all, running := errgroup.WithContext(ctx)
	for _, f := range floods {
		// The goroutine ends with the load, and all.Wait waits for it.
		all.Go(func() error {
			_, err := f.run(running, b.sustained, math.MaxInt64)
			return err
		})
	}
	var highest, last float64
	var live int64
	err = errors.Join(err, wait(running, b.sustained/2))
	for i := 0; i < samples && err == nil; i++ {
		err, live = wait(running, b.sustained/2/samples), 0
		for _, f := range floods {
			start, startErr := sumOffsets(ctx, cl, f.topic, earliest)
			live, err = live+(f.acked.Load()-start)*liveBytes, errors.Join(err, startErr)
		}
		free, freeErr := t.freeWithJournal()
		last, err = float64(empty-free)/float64(live), errors.Join(err, freeErr)
		highest = max(highest, last)
	}
	b.record(metricSpace, highest, unitRatio)
	b.record("disk use to live bytes, last", last, unitRatio)
	b.recordSize("live bytes", live)
	b.recordSize("written", (floods[0].acked.Load()+floods[1].acked.Load())*liveBytes)
	return errors.Join(all.Wait(), err)
}

// freeWithJournal returns the free space of the disk plus that of the commit journal, whose size is
// bounded and would dominate a short run.
func (t *target) freeWithJournal() (int64, error) {
	m, err := harness.Scrape(t.web)
	journal, sumErr := m.Sum("chronos_journal_bytes")
	free, freeErr := freeBytes(t.dir)
	return free + int64(journal), cmp.Or(err, sumErr, freeErr)
}

// runStored writes values of the given total size at full speed, and measures the server's memory
// and its starts from a cold page cache.
func (b *bench) runStored(ctx context.Context, t *target, size int64) error {
	if free, err := freeBytes(t.dir); err != nil || float64(size) > diskShareMax*float64(free) {
		return cmp.Or(err,
			fmt.Errorf("%w: it needs %.0f GB of free space", errSkipped, float64(size)/diskShareMax/1e9))
	}
	f, err := b.newBacklog(ctx, t, size)
	if err != nil {
		return err
	}
	m, err := harness.Scrape(t.web)
	resident, residentErr := harness.Resident(t.Pid())
	if err = errors.Join(err, residentErr); err != nil {
		return err
	}
	cache := m[`chronos_buffer_bytes{state="recent"}`] + m[`chronos_buffer_bytes{state="dirty"}`]
	b.recordSize("cache", int64(cache))
	b.recordSize(metricUncached, resident-int64(cache))
	restart := func(metric string) error {
		if err := t.startCold(); err != nil {
			return err
		}
		began := time.Now()
		err := b.checkCounts(ctx, t, f.topic, int(f.acked.Load()), 0)
		b.recordTime(metric, t.ReadyAfter()+time.Since(began))
		return err
	}
	t.Kill()
	if err := restart(metricRecovery); err != nil {
		return err
	}
	if err := t.Stop(); err != nil {
		return err
	}
	err = restart(metricStart)
	resident, residentErr = harness.Resident(t.Pid())
	b.recordSize(metricAfterStart, resident)
	return errors.Join(err, residentErr)
}
