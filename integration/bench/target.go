package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Topic configuration keys.
const (
	configSchedules = "chronos.schedule.enable"
	configDedup     = "chronos.dedup.enable"
	configRetention = "retention.ms"
	configMinInSync = "min.insync.replicas"
)

// topicPrefix starts the names of the topics that newTopic creates.
const topicPrefix = "bench-"

// target is a running server: either one process, or a cluster with no process of its own.
type target struct {
	*harness.Process
	server
	launch  harness.Launch
	addr    string    // address for clients
	web     string    // HTTP address
	peer    string    // a cluster's address for brokers that join it
	dir     string    // data directory
	brokers []*target // a cluster's brokers, indexed by node ID minus 1

	security  *security                    // nil for plaintext
	restarted func(nodes ...*target) error // if set, start calls it with the new process

	topic    int  // number of topics created so far
	onVolume bool // whether dir is on the emulated volume
}

// start starts or restarts the process and waits until it is ready.
func (t *target) start() error {
	p, err := t.launch.Start()
	if err != nil {
		return err
	}
	t.Process = p
	if t.restarted != nil {
		return t.restarted(t)
	}
	return nil
}

// nodes returns the brokers of a cluster, or the single server itself.
func (t *target) nodes() []*target {
	if t.brokers == nil {
		return []*target{t}
	}
	return t.brokers
}

// killAndRemove kills all nodes, because a clean shutdown can be slow, and deletes their data.
func killAndRemove(t *target) (err error) {
	for _, n := range t.nodes() {
		if n.kind == kindPostgres { // SIGKILL would leave its shared memory behind.
			err = errors.Join(err, n.Stop())
		}
		n.Kill()
	}
	for _, n := range t.nodes() {
		err = errors.Join(err, os.RemoveAll(n.dir))
	}
	return err
}

// client returns a kgo client with settings for throughput.
func (t *target) client(opts ...kgo.Opt) (*kgo.Client, error) {
	var seeds []string
	for _, n := range t.nodes() {
		seeds = append(seeds, n.addr)
	}
	all := append(load.ClientOptions(), kgo.SeedBrokers(seeds...))
	if t.security != nil {
		all = append(all, t.security.clientOptions()...)
	}
	cl, err := kgo.NewClient(append(all, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("create a client: %w", err)
	}
	return cl, nil
}

// topicSpec describes a topic to create.
type topicSpec struct {
	partitions int
	schedules  bool
	forever    bool               // disables time-based retention
	configs    map[string]*string // further topic configs
}

// newTopic creates a topic and returns its name. The drop server needs only the name, which
// includes the partition count.
func (t *target) newTopic(ctx context.Context, spec topicSpec) (string, error) {
	t.topic++
	topic := t.topicName(spec.partitions)
	if t.kind == kindDrop {
		return topic, nil
	}
	cl, err := t.client()
	if err != nil {
		return "", err
	}
	defer cl.Close()
	enabled, never := strconv.FormatBool(spec.schedules), "-1"
	configs := map[string]*string{}
	maps.Copy(configs, spec.configs)
	if spec.forever {
		configs[configRetention] = &never
	}
	if t.kind == kindChronos {
		configs[configSchedules], configs[configDedup] = &enabled, &enabled
	}
	if t.brokers != nil {
		configs[configMinInSync] = new("2")
	}
	replicas := int16(min(len(t.nodes()), clusterSize))
	_, err = kadm.NewClient(cl).CreateTopic(ctx, int32(spec.partitions), replicas, configs, topic)
	if err != nil {
		return "", fmt.Errorf("create %s: %w", topic, err)
	}
	if t.brokers != nil {
		_, err = t.awaitStable(ctx, topic)
	}
	return topic, err
}

// topicName returns the name of the most recently created topic.
func (t *target) topicName(partitions int) string {
	return fmt.Sprintf("%s%d%s%d", topicPrefix, t.topic, partitionsMark, partitions)
}

// deleteTopic deletes a topic, so that every run starts with the same free space.
func (t *target) deleteTopic(ctx context.Context, topic string) error {
	if t.kind == kindDrop {
		return nil
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	// If the server is slow, the client may retry after the topic has been deleted.
	_, err = kadm.NewClient(cl).DeleteTopic(ctx, topic)
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete %s: %w", topic, err)
	}
	return nil
}

// The timestamps that ask for the first offset of a partition, the first local one, and its end.
const earliest, earliestLocal, latest = -2, -4, -1

// sumOffsets returns the sum of one kind of offset of a topic's partitions.
func sumOffsets(ctx context.Context, cl *kgo.Client, topic string, at int) (sum int64, _ error) {
	list := kadm.NewClient(cl).ListEndOffsets
	switch at {
	case earliest:
		list = kadm.NewClient(cl).ListStartOffsets
	case earliestLocal:
		list = kadm.NewClient(cl).ListLocalLogStartOffsets
	}
	offsets, err := list(ctx, topic)
	if err = cmp.Or(err, offsets.Error()); err != nil {
		return 0, fmt.Errorf("list the offsets of %s: %w", topic, err)
	}
	offsets.Each(func(o kadm.ListedOffset) { sum += o.Offset })
	return sum, nil
}

// usage holds cumulative resource counters, or the difference between two readings.
type usage struct {
	cpu     time.Duration // CPU time of the server
	client  time.Duration // CPU time of the client
	idle    time.Duration // idle time of all CPUs
	wall    time.Duration
	fsyncs  float64
	written int64 // bytes that the server wrote to disk
}

// usage reads the resource counters. Syncs are read only for chronos, and written bytes also for
// Redis.
func (t *target) usage() (usage, error) {
	u, err := t.procUsage()
	if err != nil || t.kind != kindChronos {
		return u, err
	}
	for _, n := range t.nodes() {
		m, err := harness.Scrape(n.web)
		if err != nil {
			return u, err
		}
		fsyncs, err := m.Sum("chronos_fsyncs_total")
		if err != nil {
			return u, err
		}
		u.fsyncs += fsyncs
	}
	return u, nil
}

// procUsage is like usage, but reads only /proc and omits the syncs. Scraping the metrics of
// thousands of partitions would affect the server's latency.
func (t *target) procUsage() (usage, error) {
	u := usage{wall: time.Duration(time.Now().UnixNano())}
	var err error
	_, u.idle, err = harness.MachineCPU()
	if err != nil {
		return u, err
	}
	u.client, err = harness.CPU(os.Getpid())
	if err != nil {
		return u, err
	}
	for _, n := range t.nodes() {
		if err := u.add(n); err != nil {
			return u, err
		}
	}
	return u, nil
}

// add adds the counters of one process.
func (u *usage) add(t *target) error {
	cpu, err := harness.CPU(t.Pid())
	u.cpu += cpu
	if err != nil || t.kind != kindChronos && t.kind != kindRedis {
		return err
	}
	written, err := harness.Written(t.Pid())
	u.written += written
	return err
}

func (u usage) minus(before usage) usage {
	return usage{
		cpu: u.cpu - before.cpu, client: u.client - before.client,
		idle: u.idle - before.idle, wall: u.wall - before.wall,
		fsyncs: u.fsyncs - before.fsyncs, written: u.written - before.written,
	}
}

// diskBytes returns the size of the data directory.
func (t *target) diskBytes() (int64, error) { return dirBytes(t.dir) }

// dirBytes returns the total size of the files under dir.
func dirBytes(dir string) (int64, error) {
	if _, err := os.Stat(dir); err != nil {
		return 0, err
	}
	var sum int64
	err := filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		if os.IsNotExist(err) {
			return nil // The file was deleted during the walk, for example by a compaction.
		}
		if err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measure the size of %s: %w", dir, err)
	}
	return sum, nil
}
