package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// The turns of -cluster, unless flags say otherwise.
const (
	clusterRuns    = 3
	clusterSeconds = 2
)

// singleName is the racer that three brokers of ours are compared with.
const singleName = "one node"

// clusterSizes are the flags of -cluster.
type clusterSizes struct {
	on, kafka  bool
	partitions int // busy ones, and those of a cluster that loses a broker
	beside     int // idle partitions beside steady traffic
	idle       int
	pending    int
	missedMiB  int // by a follower that is stopped
	tmpfs      string
}

func (s *clusterSizes) register() {
	flag.BoolVar(&s.on, "cluster", false, "measure three brokers")
	flag.BoolVar(&s.kafka, "kafka", true, "with -cluster: compare with three brokers of Kafka")
	flag.IntVar(&s.partitions, "partitions", 1000, "with -cluster: partitions, busy or at a death")
	flag.IntVar(&s.beside, "beside-partitions", 3000, "with -cluster: idle ones beside traffic")
	flag.IntVar(&s.idle, "idle-partitions", 10_000, "with -cluster: partitions of idle brokers")
	flag.IntVar(&s.pending, "cluster-pending", 200_000, "with -cluster: records pending at a death")
	flag.IntVar(&s.missedMiB, "missed-mib", 1024, "with -cluster: what a follower has to catch up on")
	flag.StringVar(&s.tmpfs, "tmpfs", "/dev/shm", "with -cluster: a folder that is in memory")
}

// shorten makes the sizes those of a quick run.
func (s *clusterSizes) shorten() {
	s.partitions, s.beside, s.idle = min(s.partitions, 60), min(s.beside, 100), min(s.idle, 100)
	s.missedMiB = min(s.missedMiB, 16)
	s.pending = min(s.pending, 10_000)
}

func (s *clusterSizes) check() error {
	if s.partitions < spreadPartitions {
		return fmt.Errorf("-partitions must be %d at least, so that each broker leads some",
			spreadPartitions)
	}
	if min(s.beside, s.idle, s.pending, s.missedMiB) < 1 {
		return errors.New("-beside-partitions, -idle-partitions, -cluster-pending and -missed-mib must" +
			" be above 0")
	}
	return nil
}

// clusterRacers are in the order in which they are shown.
var clusterRacers = []racer{
	{name: chronosName, start: (*bench).startBrokers},
	{name: kafkaSyncName, warms: true, start: func(b *bench) (*target, error) {
		return b.startKafkaBrokers(kafkaSyncName, kafkaSync)
	}},
	{name: kafkaName, warms: true, start: func(b *bench) (*target, error) {
		return b.startKafkaBrokers(kafkaName, "")
	}},
	{name: singleName, start: func(b *bench) (*target, error) { return b.startChronos() }},
}

// runCluster runs the chosen rows and prints their results. After one that fails the others go on.
func (b *bench) runCluster(ctx context.Context) (err error) {
	rows := b.clusterRows()
	var all []heat
	for _, row := range rows {
		h := row.heat
		h.run = b.bounded(h.run)
		all = append(all, h)
	}
	chosen, err := chooseHeats(all, b.only)
	if err != nil {
		return err
	}
	r := &race{bench: b, racers: clusterRacers, servers: map[string]*target{}}
	var ran []clusterRow
	for _, h := range chosen {
		row := rows[slices.IndexFunc(rows, func(row clusterRow) bool { return row.name == h.name })]
		if b.profile != "" {
			return b.onDiskOf(row, func() error { return b.runProfile(ctx, chosen, clusterRacers[0]) })
		}
		if h.fresh { // Kafka's rows are over, and its idle brokers would take CPU
			err = errors.Join(err, r.endServers())
		}
		begun := time.Now()
		if failure := b.onDiskOf(row, func() error { return r.runHeat(ctx, h) }); failure != nil {
			row.failed = true
			err = errors.Join(err, fmt.Errorf("%s: %w", h.name, failure), r.endServers())
		}
		fmt.Fprintf(os.Stderr, "%s: took %s\n", h.name, time.Since(begun).Round(time.Second))
		if ran = append(ran, row); ctx.Err() != nil {
			break
		}
	}
	err = errors.Join(err, r.endServers())
	b.print(r.results.clusterTable(ran))
	if bounds := r.results.boundTable(); len(bounds.rows) > 1 {
		b.print(bounds)
	}
	return err
}

// onDiskOf calls a function during which new servers have their data where a row wants it.
func (b *bench) onDiskOf(row clusterRow, do func() error) error {
	if !row.tmpfs {
		return do()
	}
	dir, err := os.MkdirTemp(b.cluster.tmpfs, "chronos-bench-")
	if err != nil {
		return fmt.Errorf("make a folder in memory; name another place with -tmpfs: %w", err)
	}
	defer func(disk string) { b.dir = disk }(b.dir)
	b.dir = dir
	return errors.Join(do(), os.RemoveAll(dir))
}

// bounded ends a turn that hangs, as clients would retry for ever, and adds to any failure what the
// servers wrote last.
func (b *bench) bounded(
	run func(context.Context, entrant) error,
) func(context.Context, entrant) error {
	const turnMax, perPending, linesMax = 3 * time.Minute, 50 * time.Microsecond, 15
	most := turnMax + 10*b.length() + time.Duration(b.cluster.pending)*perPending
	return func(ctx context.Context, e entrant) error {
		ctx, cancel := context.WithTimeout(ctx, most)
		defer cancel()
		err := run(ctx, e)
		if err == nil || errors.Is(err, context.Canceled) {
			return err
		}
		for i, n := range e.server.nodes() {
			lines := slices.Collect(strings.Lines(n.Logs()))
			last := strings.Join(lines[max(0, len(lines)-linesMax):], "")
			err = fmt.Errorf("%w\nnode %d wrote:\n%s", err, i+1, last)
		}
		return err
	}
}
