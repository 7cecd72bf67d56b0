package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// clientBuffered bounds what a producing client holds: enough for several full requests in flight.
const (
	clientBufferedBytes = 64 << 20
	clientBatchBytes    = 1_000_000
	// clientRequestBytes bounds a request for many partitions, so that several are in flight.
	clientRequestBytes = 16 << 20
	configSchedules    = "chronos.schedule.enable"
	configDedup        = "chronos.dedup.enable"
	configRetention    = "retention.ms"
	configMinInSync    = "min.insync.replicas"
)

// target is a running server: either one process, or a cluster with no process of its own.
type target struct {
	*harness.Process
	server
	launch  harness.Launch
	addr    string    // address for clients
	web     string    // HTTP address
	dir     string    // data directory
	brokers []*target // a cluster's brokers, indexed by node ID minus 1

	topic     int    // number of topics created so far
	longTopic string // the topic that the long log rows keep growing
}

// start starts or restarts the process and waits until it is ready.
func (t *target) start() error {
	p, err := t.launch.Start()
	if err == nil {
		t.Process = p
	}
	return err
}

// nodes are the brokers of a cluster, or the one server.
func (t *target) nodes() []*target {
	if t.brokers == nil {
		return []*target{t}
	}
	return t.brokers
}

// killAndRemove ends a server that would take long to stop, and deletes its data.
func killAndRemove(t *target) (err error) {
	for _, n := range t.nodes() {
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
	all := []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.ProducerBatchMaxBytes(clientBatchBytes),
		kgo.ProducerLinger(0),
		kgo.MaxBufferedBytes(clientBufferedBytes),
		kgo.BrokerMaxWriteBytes(clientRequestBytes),
		kgo.MaxBufferedRecords(1 << 20), // the bound in bytes counts
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.FetchMaxBytes(64 << 20),
		kgo.FetchMaxPartitionBytes(8 << 20),
	}
	cl, err := kgo.NewClient(append(all, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("make a client: %w", err)
	}
	return cl, nil
}

// topicSpec says what a topic is like.
type topicSpec struct {
	partitions int
	schedules  bool
	forever    bool // nothing is deleted by age
}

// newTopic creates a topic. The reference has every topic already, and knows the number of its
// partitions from the name.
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
	if spec.forever {
		configs[configRetention] = &never
	}
	if t.kind == kindChronos {
		configs[configSchedules], configs[configDedup] = &enabled, &enabled
	}
	if t.brokers != nil {
		configs[configMinInSync] = new("2")
	}
	copies := int16(len(t.nodes()))
	_, err = kadm.NewClient(cl).CreateTopic(ctx, int32(spec.partitions), copies, configs, topic)
	if err != nil {
		return "", fmt.Errorf("create %s: %w", topic, err)
	}
	if t.brokers != nil {
		_, err = t.awaitSettled(ctx, topic)
	}
	return topic, err
}

// topicName is that of the topic made last.
func (t *target) topicName(partitions int) string {
	return fmt.Sprintf("bench-%d%s%d", t.topic, partitionsMark, partitions)
}

// dropTopic deletes a topic, so that the next run finds the disk as this one did.
func (t *target) dropTopic(ctx context.Context, topic string) error {
	if t.kind == kindDrop {
		return nil
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	// A busy server may take so long that the client asks again, for a topic that is gone.
	_, err = kadm.NewClient(cl).DeleteTopic(ctx, topic)
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete %s: %w", topic, err)
	}
	return nil
}

// usage is what a server has used up to now.
type usage struct {
	cpu     time.Duration // of the server
	client  time.Duration // CPU of this process
	idle    time.Duration // of all processors
	wall    time.Duration
	fsyncs  float64
	written int64 // bytes that it caused to be written to the disk
}

// usage reads what the server and this process used. The reference has no metrics.
func (t *target) usage() (usage, error) {
	u, err := t.usageFromOutside()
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

// usageFromOutside is usage without the syncs. It asks the kernel alone: the metrics of thousands
// of partitions keep a server busy for long enough to show in its latency.
func (t *target) usageFromOutside() (usage, error) {
	u := usage{wall: time.Duration(time.Now().UnixNano())}
	var err error
	if _, u.idle, err = harness.MachineCPU(); err != nil {
		return u, err
	}
	if u.client, err = harness.CPU(os.Getpid()); err != nil {
		return u, err
	}
	for _, n := range t.nodes() {
		if err := u.add(n); err != nil {
			return u, err
		}
	}
	return u, nil
}

// add counts one more process in.
func (u *usage) add(t *target) error {
	cpu, err := harness.CPU(t.Pid())
	u.cpu += cpu
	if err != nil || t.kind != kindChronos {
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

// diskBytes adds up the files of the data directory.
func (t *target) diskBytes() (int64, error) { return folderBytes(t.dir) }

// folderBytes adds up the files below a folder.
func folderBytes(dir string) (int64, error) {
	if _, err := os.Stat(dir); err != nil {
		return 0, err
	}
	var sum int64
	err := filepath.Walk(dir, func(_ string, info os.FileInfo, err error) error {
		if os.IsNotExist(err) {
			return nil // deleted meanwhile, such as a compacted table
		}
		if err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("add up %s: %w", dir, err)
	}
	return sum, nil
}
